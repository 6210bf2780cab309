// The console's arithmetic, which needs no browser: node --test gateway/tests/api/console.test.mjs

import assert from "node:assert/strict";
import test from "node:test";

import { exactMoney, formatPrices, formatSums, money, parseNumber, percent, price, unambiguous } from "../../src/api/console/assets/text/amounts.js";
import { toCsv } from "../../src/api/console/assets/text/csv.js";
import { hunks, merge, patched } from "../../src/api/console/assets/text/lines.js";

/** Numbers below a bound, the same for the same seed. */
function seeded(seed) {
  return (bound) => (seed = (seed * 48271) % 2147483647) % bound;
}

test("a column of money has one number of places, and only nothing looks like zero", () => {
  for (const [format, values, wanted] of [
    [formatSums, [370_000, 11_385, 4_999, 0, -1, -15_000], ["$0.37", "$0.01", "<$0.01", "$0.00", ">-$0.01", "-$0.02"]],
    [formatSums, [11_385, 50_000, 0], ["$0.011385", "$0.050000", "$0.000000"]],
    [formatPrices, ["3", "0.075000", "1200.5"], ["$3.000", "$0.075", "$1,200.500"]],
  ]) {
    assert.deepEqual(format(values.map((value) => ({ value, currency: "USD" }))), wanted);
  }
});

test("a refund stays a number in a spreadsheet", () => {
  assert.equal(toCsv([["-1", { digits: "-1.50" }]]), "'-1,-1.50\r\n");
});

test("money is rounded to the cent only from ten cents on", () => {
  for (const [micros, currency, wanted] of [
    [0, "USD", "$0.00"],
    [1, "USD", "$0.000001"],
    [99_999, "EUR", "€0.099999"],
    [104_999, "EUR", "€0.10"],
    [1_004_999, "USD", "$1.00"],
    [1_005_000, "USD", "$1.01"],
    [-1_005_000, "USD", "-$1.01"],
    [1_234_500_000, "CHF", "1,234.50\u00a0CHF"],
    [2_000_000, "credits", "2.00\u00a0credits"],
    ["18446744073709551615", "USD", "$18,446,744,073,709.55"],
  ]) {
    assert.equal(money(micros, currency), wanted);
  }
  assert.equal(price("0.000000000125", "USD"), "$0.000000000125");
  assert.equal(price("100", "USD"), "$100.00");
});

test("exact money loses no digit", () => {
  const below = seeded(37);
  for (let round = 0; round < 2000; round++) {
    const micros = BigInt(Array.from({ length: 1 + below(24) }, () => below(10)).join("")) * (below(2) ? 1n : -1n);
    const [whole, fraction] = exactMoney(micros, "USD").replace(/[$,]/g, "").split(".");
    assert.equal(BigInt(whole + fraction.padEnd(6, "0")), micros);
  }
});

const DOLLARS = { names: ["USD", "$"], isMoney: true };
const TOKENS = { names: ["tokens", "token"], isMoney: false };

test("a typed number may have its unit, groups of digits and a suffix", () => {
  for (const [unit, wanted, texts] of [
    [DOLLARS, "75", ["75", " $75 ", "$ 75", "75 usd", "75\u00a0USD", "075"]],
    [DOLLARS, "2500000.25", ["$2,500,000.25", "25,00,000.25", "2\u202f500\u202f000.25", "2’500’000.25", "2_500_000.25"]],
    [DOLLARS, "0.125", ["0.125", ".125"]],
    [DOLLARS, "1500", ["$1,500", "$1.5K", "1.50k"]],
    [TOKENS, "1250", ["1,250", "1,250 tokens", "1.25K"]],
  ]) {
    for (const text of texts) {
      for (const knowsDecimalComma of [false, true]) assert.deepEqual(parseNumber(text, unit, knowsDecimalComma), { digits: wanted }, text);
    }
  }
});

test("a typed number that is unclear is refused", () => {
  const malformed = ["", "$", ".", "K", "-1", "1e3", "3,7", "3,70", "0,700", "12,34,5", "1234,567", "1.000,50", "1,000 000", "1 0", "€5", "5 EUR", "5m", "2.000", "2.500"];
  for (const text of malformed) {
    for (const unit of [DOLLARS, TOKENS]) assert.ok(parseNumber(text, unit, false).problem, text);
  }
  assert.ok(parseNumber("0.0000001", DOLLARS).problem);
  assert.ok(parseNumber("1.5", TOKENS).problem);
  assert.match(parseNumber("2.500", DOLLARS, false).problem, /write 2500 or 2\.50$/);
  for (const [text, digits] of [["3,125", "3125"], ["3.125", "3.125"]]) {
    assert.deepEqual(parseNumber(text, DOLLARS, false), { digits });
    assert.match(parseNumber(text, DOLLARS, true).problem, /write 3125 or 3\.1250$/);
  }
});

test("money that is printed or prefilled is read back as the same amount", () => {
  const below = seeded(41);
  const read = (text, knowsDecimalComma) => exactMoney(toMicros(parseNumber(text, DOLLARS, knowsDecimalComma).digits), "USD");
  const toMicros = (digits) => digits.split(".")[0] + (digits.split(".")[1] ?? "").padEnd(6, "0");
  for (let round = 0; round < 2000; round++) {
    const printed = exactMoney(BigInt(below(10 ** (1 + below(9)))) * 10n ** BigInt(below(7)), "USD");
    assert.equal(read(printed, false), printed);
    assert.equal(read(unambiguous(printed.replace(/[$,]/g, "")), true), printed);
  }
});

test("only a limit that is used up is at 100%", () => {
  assert.deepEqual([0, 0.0001, 0.5, 0.9999, 1, 1.2].map(percent), ["0%", "<1%", "50%", "99%", "100%", "120%"]);
});

test("the changes between two texts make the second of the first, and are the fewest", () => {
  const below = seeded(38);
  const some = () => Array.from({ length: below(14) }, () => "abcd"[below(4)]);
  for (let round = 0; round < 3000; round++) {
    const [before, after] = [some(), some()];
    const changes = hunks(before, after);
    assert.deepEqual(patched(before, changes), after);
    // The longest common subsequence, by the table of the textbooks.
    let common = Array.from({ length: after.length + 1 }, () => 0);
    for (const line of before) {
      const next = [0];
      after.forEach((other, at) => next.push(line === other ? common[at] + 1 : Math.max(common[at + 1], next[at])));
      common = next;
    }
    const edits = changes.reduce((all, { start, end, lines }) => all + end - start + lines.length, 0);
    assert.equal(edits, before.length + after.length - 2 * common.at(-1));
  }
});

test("a merge loses no line that either person has written", () => {
  const below = seeded(39);
  const base = Array.from({ length: 12 }, (_, at) => `line ${at}`);
  const edit = (who) => base.flatMap((line, at) => [[], [`${who} ${at}`], [line, `${who} ${at}`]][below(16)] ?? [line]);
  let clean = 0;
  for (let round = 0; round < 3000; round++) {
    const [mine, theirs] = [edit("mine"), edit("theirs")];
    const { text, conflicts } = merge(...[base, mine, theirs].map((lines) => lines.join("\n")));
    const merged = text.split("\n");
    const wanted = (line) => !base.includes(line) || (mine.includes(line) && theirs.includes(line));
    for (const line of [...mine, ...theirs].filter(wanted)) assert.ok(merged.includes(line), `${line} is not in\n${text}`);
    assert.equal(merged.filter((line) => line.startsWith("<<<<<<<")).length, conflicts);
    if (conflicts > 0) continue;
    clean++;
    assert.deepEqual(
      merged.filter((line) => !wanted(line)),
      [],
      "a line that somebody removed came back",
    );
  }
  assert.ok(clean > 500, String(clean));
});

test("two changes of one line are both kept, between marks", () => {
  const { text, conflicts } = merge("a\nb\nc", "a\nmine\nc", "A\ntheirs\nc");
  assert.equal(conflicts, 1);
  assert.equal(text, "<<<<<<< yours\na\nmine\n=======\nA\ntheirs\n>>>>>>> active\nc");
});

test("a CSV file quotes separators, and has no formula", () => {
  assert.equal(toCsv([["a-b", null, 'x,"y"', "a;=1"], ["=1", "+1", "-1", " @a"]]), `a-b,,"x,""y""","a;=1"\r\n'=1,'+1,'-1,' @a\r\n`);
});
