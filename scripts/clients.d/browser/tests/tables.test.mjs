// Tables with the long names of a real company, a request's time, and the files for people and finance. Each test goes on from the one before.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { chat, startClosedCluster } from "./cluster.mjs";
import { Person, startBrowser } from "./person.mjs";

const TENANT = "customer_experience_platform_emea";
const USER = "maximiliane.schoenberger@research.example.com";
const NAME = "Maximiliane Schönberger";
const MODEL = "eu.anthropic.claude-sonnet-4-5-20250929-v1:0";
const CHEAP_MODEL = "accounts/fireworks/models/llama4_maverick_instruct_basic";
const SLOW_MS = 10_000;
/** Each gets a warning, since the plan does not have it. */
const NEW_TENANTS = ["audit", "brand", "design", "finance", "legal", "payroll", "security"];

let browser, cluster, olga, slowAnswer;

/** The tenant `web` may send one request every 20 s. */
async function applyPlan() {
  const prices = `    "${MODEL}": { input: 3 USD, output: 15 USD }\n    "${CHEAP_MODEL}": { input: 0.075 USD, output: 0.3 USD }\n`;
  const rate = "  rate: { scope: tenant, unit: requests, wait_max: 5m, bucket: { amount: unlimited, per: 1m } }\n";
  const budget = "  key-month: { scope: tenant+key, unit: micros, period: { limit: 50 USD, every: month } }\n";
  const plan = readFileSync(process.env.PLAN, "utf8")
    .replace("  models:\n", `$&${prices}`)
    .replace("limits:\n", `$&${rate}${budget}`)
    .replace("  web: {", "$& limits: { rate: { amount: 3, burst: 1 } },");
  const file = join(process.env.WORK, "tables.yaml");
  writeFileSync(file, `${plan}  ${TENANT}: { labels: { department: digital_products_and_services } }\n`);
  await cluster.holdfast("plan", "apply", file, "--force");
}

before(async () => {
  [browser, cluster] = await Promise.all([startBrowser(), startClosedCluster()]);
  await applyPlan();
  const { secret } = await cluster.holdfast("key", "create", "nightly", "--tenant", "web", "--user", "bo");
  // The second one waits in line while the first tests run.
  slowAnswer = Promise.all([1, 2].map(() => chat(cluster.gateway, secret, 100, { model: "small" })));
  olga = await Person.at(browser, cluster.gateway, { viewport: { width: 1440, height: 900 } });
  await olga.knocks("keys");
  await olga.signsInWith((await cluster.holdfast("key", "create", "olga", "--operator")).secret);
  await olga.arrives("Keys");
});
after(async () => {
  await browser?.close();
  await cluster?.stop();
});

async function download(button) {
  const [file] = await Promise.all([olga.page.waitForEvent("download"), olga.press(button)]);
  return readFileSync(await file.path(), "utf8").trim().split(/\r?\n/).map((line) => line.split(","));
}

/** The columns of tables and rankings in which money has different numbers of places. Runs in the page. */
function findMixedColumns() {
  const columns = [...document.querySelectorAll(".ranking")].map((list) => [...list.children]);
  for (const { rows } of document.querySelectorAll("table")) {
    for (const { cellIndex } of rows[0].cells) columns.push([...rows].map(({ cells }) => cells[cellIndex]));
  }
  const figures = columns.map((cells) => cells.flatMap((cell) => /\$[\d,]+\.\d+/.exec(cell.innerText) ?? []));
  return figures.filter((column) => new Set(column.map((figure) => figure.split(".")[1].length)).size > 1);
}

async function checkTables(what) {
  for (const width of [390, 1440]) {
    await olga.page.setViewportSize({ width, height: 900 });
    await olga.seesAllOf(`tables ${what} ${width}`);
  }
  assert.equal(await olga.page.locator(".folded").count(), 0, `${what} keeps its columns on a wide screen`);
  assert.deepEqual(await olga.page.evaluate(findMixedColumns), [], what);
}

test("an import's preview has every warning", async () => {
  const others = NEW_TENANTS.map((tenant) => `head.of.${tenant}@example.com,${tenant},,2`);
  const buffer = Buffer.from(["user,tenant,name,budget", `${USER},${TENANT},${NAME},12.5`, ...others].join("\n"));
  await olga.press("Keys from a file");
  await olga.page.getByLabel("CSV file").setInputFiles({ name: "people.csv", mimeType: "text/csv", buffer });
  const [answer] = await Promise.all([olga.page.waitForResponse("**/key-file/check"), olga.press("Check file")]);
  const { warnings, problems } = await answer.json();
  assert.deepEqual(problems, []);
  assert.ok(warnings.length >= NEW_TENANTS.length, warnings.join("\n"));
  for (const warning of warnings) await olga.sees(warning, olga.find("list", "Warnings"));
  assert.equal(await olga.find("dialog", "Keys from a file").evaluate((dialog) => dialog.scrollTop), 0);
  await checkTables("import");
  await olga.press("Create 8 keys");
  const secret = (await download("Download the secrets"))[1].at(-1);
  for (const [model, tokens, status] of [[MODEL, 24_681, 200], [CHEAP_MODEL, 37_950, 200], ["large", 123, 200], [MODEL, 900_000, 429]]) {
    assert.equal((await chat(cluster.gateway, secret, tokens, { model })).status, status);
  }
  await olga.press("Done");
});

test("People shows and finds an imported name", async () => {
  await olga.awaits("people", "People", "$0.38");
  for (const table of ["Users of keys", "Users with the most usage"]) await olga.sees(NAME, olga.find("table", table));
  await olga.open("people?search=schönberger", "People");
  await olga.sees(USER, olga.find("table", "Users of keys"));
  assert.equal(await olga.find("button", /^Freeze/).count(), 1);
});

for (const [view, title, text] of [
  ["requests", "Requests", MODEL],
  ["overview?range=7d&by=model", "Overview", MODEL],
  ["models?range=7d", "Models", MODEL],
  ["tenants", "Tenants", TENANT],
  ["keys", "Keys", NAME],
  ["people", "People", NAME],
  [`subject?tenant=${TENANT}&range=7d`, TENANT, USER],
  [`subject?tenant=${TENANT}&tab=usage&range=7d`, TENANT, MODEL],
  [`subject?tenant=${TENANT}&tab=keys`, TENANT, NAME],
  ["refusals?range=7d", "Refusals", USER],
]) {
  test(`long names cut off no figure, and a column of money has one format: ${title}`, async () => {
    await olga.awaits(view, title, text);
    if (title === "Overview") {
      await olga.find("region", /^Spend by/).getByText("Show as a table").click();
      await olga.find("table", /^Spend by/).waitFor();
    }
    await checkTables(title);
  });
}

test("the tables of one request fit", async () => {
  await olga.open(`requests?model=${CHEAP_MODEL}`, "Requests");
  await olga.find("table", "Requests").getByRole("link").first().click();
  await olga.arrives("Request");
  await checkTables("Request");
});

test("a request that waited long and ran briefly is slow, and shows both times", async () => {
  for (const { status } of await slowAnswer) assert.equal(status, 200);
  const waited = /waited \d\d+\.\d s/;
  await olga.awaits("requests?outcome=waited", "Requests", "nightly");
  await olga.open("requests?outcome=slow&tenant=web", "Requests");
  await checkTables("slow requests");
  await olga.page.getByRole("row").filter({ hasText: waited }).getByRole("link").first().click();
  await olga.arrives("Request");
  const tile = await olga.page.locator(".tile", { hasText: "Took" }).innerText();
  const [totalMs, waitedMs, ranMs] = [...tile.matchAll(/([\d.]+) (m?s)/g)].map(([, figure, unit]) => figure * (unit === "s" ? 1000 : 1));
  assert.ok(waitedMs >= SLOW_MS && Math.abs(totalMs - waitedMs - ranMs) <= 150, tile);
  await checkTables("slow request");
});

test("the summary for finance has budgets and a total, and agrees with the API's file", async () => {
  const downloadReport = async (content) => {
    await olga.open("tenants", "Tenants");
    await olga.press("Download report");
    await olga.find("combobox", "Month").selectOption("month");
    if (content) await olga.find("combobox", "Content").selectOption(content);
    else await checkTables("report");
    return download("Download as CSV");
  };
  const [titles, ...rows] = await downloadReport();
  assert.deepEqual(titles, ["Tenant", "Department", "Requests", "Tokens", "Cost (USD)", "Current budget team-month (USD)"]);
  assert.deepEqual(rows[0], ["accounts", "sales", "0", "0", "0.000000", "100.00"]);
  assert.match(rows.filter(([tenant]) => tenant === TENANT).join(), /^\w+,digital_products_and_services,3,\d+,0\.38\d{4},100\.00$/);
  const [columns, ...lines] = await downloadReport("all");
  const addUp = (column) => lines.reduce((sum, line) => sum + Number(line[columns.findIndex((title) => title.replaceAll('"', "") === column)]), 0);
  assert.deepEqual(rows.at(-1), ["Total", "", "5", String(addUp("tokens")), (addUp("micros") / 1e6).toFixed(6), "1000.00"]);
  await olga.leaves();
});
