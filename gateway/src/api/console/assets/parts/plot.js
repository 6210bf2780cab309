// Stacked columns over time. The pointer or the arrow keys show the figures of one column, and a table has them all.

import { h, patch, replace, svg } from "./dom.js";
import { alignMoney } from "./money.js";
import { table } from "./table.js";

/**
 * @typedef {object} Series
 * @property {string} name
 * @property {string} colour A class of figures.css.
 * @property {bigint[]} values One for each column.
 */

/**
 * @typedef {object} Plot
 * @property {string} name
 * @property {{ short: string, long: string }[]} columns
 * @property {Series[]} series
 * @property {(value: bigint) => string} show
 * @property {(value: bigint) => import("./dom.js").Child} [showCell] For figures that stand below each other.
 * @property {(value: number) => string} showShort For the axis.
 * @property {boolean} [isOverlaid] The series have no sum. Each stands in front of the one before.
 */

const MARGIN = { top: 8, bottom: 22 };
const LETTER_PX = 7;
const COLUMN_PX_MAX = 44;

/** @param {bigint[]} values */
export const sum = (values) => values.reduce((all, value) => all + value, 0n);

/**
 * A round step that reaches `most` in at most five steps.
 * @param {number} most
 */
function stepFor(most) {
  const power = 10 ** Math.max(0, Math.floor(Math.log10(most / 5)));
  return power * ([1, 2, 5].find((factor) => factor * power * 5 >= most) ?? 10);
}

/**
 * @param {Plot} plot
 * @param {number} width
 * @param {number} height
 */
function draw({ columns, series, showShort, isOverlaid }, width, height) {
  // A correction can make a value negative. It has no height, and the figures show it.
  const heights = columns.map((_, at) => series.map(({ values }) => Math.max(0, Number(values[at]))));
  const most = Math.max(1, ...heights.map((parts) => (isOverlaid ? Math.max(...parts) : parts.reduce((all, part) => all + part, 0))));
  const step = stepFor(most);
  const ticks = Array.from({ length: Math.ceil(most / step) + 1 }, (_, at) => at * step);
  const left = 10 + LETTER_PX * Math.max(...ticks.map((tick) => showShort(tick).length));
  const floor = height - MARGIN.bottom;
  const scale = (floor - MARGIN.top) / ticks[ticks.length - 1];
  const pitch = (width - left) / columns.length;
  const labelPx = 18 + LETTER_PX * Math.max(...columns.map(({ short }) => short.length));
  const thickness = Math.min(COLUMN_PX_MAX, pitch * 0.72);

  const grid = ticks.map((tick) => {
    const y = floor - tick * scale;
    const label = svg("text", { x: left - 8, y: y + 4, "text-anchor": "end" }, showShort(tick));
    return [svg("line", { x1: left, x2: width, y1: y, y2: y, class: tick === 0 && "zero" }), label];
  });
  const bars = heights.map((parts, at) => {
    const middle = left + (at + 0.5) * pitch;
    let y = floor;
    const rectangles = parts.map((part, of) => {
      y = (isOverlaid ? floor : y) - part * scale;
      const box = { x: middle - thickness / 2, y, width: thickness, height: Math.max(0.75, part * scale - 1) };
      return part > 0 && svg("rect", { ...box, rx: 1.5, class: series[of].colour });
    });
    const hasLabel = at % Math.ceil(labelPx / pitch) === 0 && middle + labelPx / 3 < width;
    return [rectangles, hasLabel && svg("text", { x: middle, y: height - 4, "text-anchor": "middle" }, columns[at].short)];
  });
  const cursor = svg("rect", { class: "cursor", y: 0, height: floor, width: 0, rx: 3 });
  return { picture: svg("svg", { "aria-hidden": "true" }, grid, cursor, bars), cursor, left, pitch };
}

/** @param {Series} series */
const key = ({ name, colour }) => [h("i", { class: `swatch ${colour}` }), h("bdi", {}, name)];

/**
 * @param {Plot} plot
 * @param {number} at
 */
function figuresOf({ columns, series, show, showCell = show, isOverlaid }, at) {
  const parts = series.length > 1 ? series.filter(({ values }) => values[at] !== 0n) : [];
  const lines = [
    h("p", {}, h("b", {}, columns[at].long), h("b", {}, !isOverlaid && showCell(sum(series.map(({ values }) => values[at]))))),
    ...parts.map((part) => h("p", {}, key(part), h("span", {}, showCell(part.values[at])))),
  ];
  alignMoney(lines);
  return lines;
}

/** @param {Plot} plot */
function asTable({ name, columns, series, show, showCell = show, isOverlaid }) {
  /** @type {import("./table.js").Column<number>[]} */
  const figures = series.map((one) => ({
    title: one.name,
    kind: "number",
    cell: (at) => showCell(one.values[at]),
    sum: !isOverlaid && showCell(sum(one.values)),
  }));
  return table(name, [...columns.keys()], [{ title: "Time", cell: (at) => columns[at].long, sum: !isOverlaid && "Total" }, ...figures]);
}

/**
 * @param {Plot} plot
 * @param {{ isLow?: boolean }} [options]
 */
export function columnPlot(plot, options) {
  const { element, update } = updatablePlot(plot.name, options);
  update(plot);
  return element;
}

/**
 * A plot that keeps its focus, its chosen column and its open table when it gets new figures.
 * @param {string} name
 * @param {{ isLow?: boolean }} [options]
 */
export function updatablePlot(name, { isLow = false } = {}) {
  const tip = h("div", { class: "tip", "aria-live": "polite" });
  const label = `${name}. The arrow keys move through the columns.`;
  const area = h("div", { class: isLow ? "plot low" : "plot", tabindex: 0, role: "group", "aria-label": label }, tip);
  const legend = h("ul", { class: "legend late" });
  const rows = h("div");
  const details = h("details", {}, h("summary", {}, "Show as a table"), rows);
  /** @type {Plot | undefined} */
  let plot;
  /** @type {ReturnType<typeof draw> | undefined} */
  let drawn;
  let chosen = Infinity;

  /** @param {number} at */
  const choose = (at) => {
    if (!plot || !drawn) return;
    chosen = Math.max(0, Math.min(plot.columns.length - 1, at));
    const x = drawn.left + chosen * drawn.pitch;
    drawn.cursor.setAttribute("x", String(x));
    drawn.cursor.setAttribute("width", String(drawn.pitch));
    patch(tip, figuresOf(plot, chosen));
    const beside = x > area.clientWidth / 2 ? x - tip.offsetWidth - 6 : x + drawn.pitch + 6;
    tip.style.left = `${Math.max(0, Math.min(area.clientWidth - tip.offsetWidth, beside))}px`;
  };
  const leave = () => {
    replace(tip);
    drawn?.cursor.setAttribute("width", "0");
  };
  area.addEventListener("pointermove", (event) => {
    if (drawn) choose(Math.floor((event.clientX - area.getBoundingClientRect().left - drawn.left) / drawn.pitch));
  });
  area.addEventListener("keydown", (event) => {
    const to = { ArrowLeft: chosen - 1, ArrowRight: chosen + 1, Home: 0, End: Infinity }[event.key];
    if (event.key === "Escape") leave();
    if (to === undefined) return;
    event.preventDefault();
    choose(to);
  });
  area.addEventListener("focus", () => choose(chosen));
  area.addEventListener("pointerleave", leave);
  area.addEventListener("blur", leave);
  // The picture is drawn in pixels, so that its text has the same size on every screen.
  const redraw = () => {
    if (!plot || area.clientWidth === 0) return;
    drawn?.picture.remove();
    drawn = draw(plot, area.clientWidth, area.clientHeight);
    area.prepend(drawn.picture);
    if (tip.hasChildNodes()) choose(chosen);
  };
  new ResizeObserver(redraw).observe(area);
  const fillTable = () => patch(rows, details.open && plot && asTable(plot));
  details.addEventListener("toggle", fillTable);

  /** @param {Plot} next */
  const update = (next) => {
    plot = next;
    patch(legend, next.series.length > 1 && next.series.map((series) => h("li", {}, key(series))));
    fillTable();
    redraw();
  };
  return { element: h("figure", {}, area, h("div", { class: "below" }, legend, details)), update };
}
