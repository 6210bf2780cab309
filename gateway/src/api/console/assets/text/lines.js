// Compares and merges texts by their lines.

/**
 * The lines from `start` to before `end` of the first text become `lines`.
 * @typedef {{ start: number, end: number, lines: string[] }} Hunk
 */

/** Time and memory grow with the square of the lines that differ. Beyond so many, the whole text counts as one change. */
const EDITS_MAX = 2000;

/**
 * The fewest changes that make `after` of `before`, by Myers' algorithm.
 * @param {string[]} before
 * @param {string[]} after
 * @returns {Hunk[]}
 */
export function hunks(before, after) {
  // A path has passed `x` lines of `before` and `y` of `after`. Its last edit began where the path `from` ended.
  /** @typedef {{ x: number, y: number, from?: Path, isAdded?: boolean }} Path */
  /** @param {Path} path */
  const slide = (path) => {
    for (; path.x < before.length && before[path.x] === after[path.y]; path.x++) path.y++;
    return path;
  };
  let paths = [slide({ x: 0, y: 0 })];
  /** @type {Path | undefined} */
  let path;
  while (!(path = paths.find(({ x, y }) => x === before.length && y === after.length))) {
    if (paths.length > EDITS_MAX) return [{ start: 0, end: before.length, lines: after }];
    const earlier = paths;
    paths = Array.from({ length: earlier.length + 1 }, (_, at) => {
      const isAdded = at === 0 || (at < earlier.length && earlier[at - 1].x < earlier[at].x);
      const from = earlier[isAdded ? at : at - 1];
      return slide({ x: from.x + (isAdded ? 0 : 1), y: from.y + (isAdded ? 1 : 0), from, isAdded });
    });
  }
  /** @type {Hunk[]} */
  const found = [];
  for (; path.from; path = path.from) {
    const { x, y } = path.from;
    const end = path.isAdded ? x : x + 1;
    if (found[0]?.start !== end) found.unshift({ start: end, end, lines: [] });
    found[0].start = x;
    if (path.isAdded) found[0].lines.unshift(after[y]);
  }
  return found;
}

/**
 * The lines from `start` to before `end`, with these changes.
 * @param {string[]} lines
 * @param {Hunk[]} changes
 */
export function patched(lines, changes, start = 0, end = lines.length) {
  const parts = changes.map((hunk, at) => [...lines.slice(changes[at - 1]?.end ?? start, hunk.start), ...hunk.lines]);
  return [...parts.flat(), ...lines.slice(changes.at(-1)?.end ?? start, end)];
}

/**
 * Puts two edits of one text together. Where both changed the same lines, the result has both versions between marks.
 * @param {string} base
 * @param {string} mine
 * @param {string} theirs
 */
export function merge(base, mine, theirs) {
  const lines = base.split("\n");
  const sides = [mine, theirs].map((text) => hunks(lines, text.split("\n")));
  /** @type {{ start: number, end: number, members: Hunk[] }[]} */
  const groups = [];
  for (const hunk of sides.flat().sort((one, other) => one.start - other.start)) {
    const last = groups.at(-1);
    if (last && (hunk.start < last.end || hunk.start === last.start)) {
      last.end = Math.max(last.end, hunk.end);
      last.members.push(hunk);
    } else {
      groups.push({ start: hunk.start, end: hunk.end, members: [hunk] });
    }
  }
  let conflicts = 0;
  const merged = groups.map(({ start, end, members }) => {
    if (members.length === 1) return members[0];
    const [own, other] = sides.map((side) =>
      patched(
        lines,
        members.filter((hunk) => side.includes(hunk)),
        start,
        end,
      ),
    );
    if (JSON.stringify(own) === JSON.stringify(other)) return { start, end, lines: own };
    conflicts++;
    return { start, end, lines: ["<<<<<<< yours", ...own, "=======", ...other, ">>>>>>> active"] };
  });
  return { text: patched(lines, merged).join("\n"), conflicts };
}
