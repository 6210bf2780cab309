// The long form: every view with a month of demo data on three screens, and a cluster with 10 000 tenants.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { startClosedCluster, startDemo } from "./cluster.mjs";
import { Person, startBrowser } from "./person.mjs";

const SCREENS = {
  light: { colorScheme: "light" },
  dark: { colorScheme: "dark" },
  phone: { viewport: { width: 360, height: 740 }, isMobile: true, hasTouch: true },
};

const VIEWS = [
  ["overview", "Overview"],
  ["tenants", "Tenants"],
  ["keys", "Keys"],
  ["models", "Models"],
  ["alerts", "Alerts"],
  ["people", "People"],
  ["subject", "All tenants"],
  ["subject?label=department%3Dresearch", "research"],
  ["subject?tenant=evals", "evals"],
  ...["usage", "keys", "events"].map((tab) => [`subject?tenant=evals&tab=${tab}`, "evals"]),
  ["subject?tenant=mobile&user=noor", "noor"],
  ["subject?tenant=marketing&label=key%3Dprice-scraper", "price-scraper"],
  ["subject?tenant=mobile&label=run%3Drelease-notes", "release-notes"],
  ["refusals", "Refusals"],
  ["refusals?try=1&try.key=noor-laptop&try.model=large", "Refusals"],
  ["plan", "Plan"],
  ["cluster", "Cluster"],
  ["start", "Get started"],
  ["requests", "Requests"],
];

/** An id of this time. */
function ulid(number) {
  const digits = Date.now().toString(32).padStart(10, "0") + number.toString(32).padStart(16, "0");
  return Array.from(digits, (digit) => "0123456789ABCDEFGHJKMNPQRSTVWXYZ"[parseInt(digit, 32)]).join("");
}

let browser;
before(async () => void (browser = await startBrowser()));
after(() => browser?.close());

describe("the demo data", () => {
  let demo;
  before(async () => void (demo = await startDemo()));
  after(() => demo?.stop());

  for (const [name, screen] of Object.entries(SCREENS)) {
    test(`every view passes axe: ${name}`, async () => {
      const person = await Person.at(browser, demo.gateway, screen);
      for (const [view, title] of VIEWS) {
        await person.open(view, title);
        await person.sees("Demo data");
        await person.inspects(`${name} ${view}`);
      }
      await person.find("table", "Requests").getByRole("link").first().click();
      await person.arrives("Request");
      await person.inspects(`${name} request`);
      await person.press("Sign in as somebody else");
      await person.arrives("Sign in");
      await person.inspects(`${name} sign-in`);
      await person.signsInWith(demo.keys["ada-laptop"]);
      await person.arrives("Mine");
      await person.inspects(`${name} mine`);
      await person.leaves();
    });
  }
});

describe("10 000 tenants", () => {
  const TENANTS = Array.from({ length: 10_000 }, (_, number) => `team-${String(number).padStart(5, "0")}`);
  /** A view that shows every tenant has far more of both. */
  const [ELEMENTS_MAX, BYTES_MAX] = [3000, 300_000];
  let cluster;

  before(async () => {
    cluster = await startClosedCluster();
    const plan = join(process.env.WORK, "many.yaml");
    const records = TENANTS.map((tenant, number) => `  ${tenant}: { labels: { department: d${number % 20} } }\n`);
    writeFileSync(plan, readFileSync(process.env.PLAN, "utf8") + records.join(""));
    await cluster.holdfast("plan", "apply", plan);
    const headers = { Authorization: `Bearer ${(await cluster.holdfast("key", "create", "loader", "--operator")).secret}` };
    const left = TENANTS.entries();
    const report = async () => {
      for (const [number, tenant] of left) {
        const used = { micros: 200 * (number + 1) };
        const body = JSON.stringify({ id: ulid(number), tenant, user: "kim", route: "chat.generate", model: "large", used });
        const answer = await fetch(`${cluster.gateway}/v1/usage`, { method: "POST", headers, body });
        assert.ok(answer.ok, await answer.text());
      }
    };
    await Promise.all(Array.from({ length: 32 }, report));
  });
  after(() => cluster?.stop());

  test("views stay small, and the search finds one tenant", async (context) => {
    const fin = await Person.at(browser, cluster.gateway);
    await fin.knocks("cluster");
    await fin.signsInAs("fin");
    await fin.arrives("Cluster");
    for (const [view, title, text] of [
      ["overview?by=tenant", "Overview", "team-09999"],
      ["subject?label=department%3Dd7", "d7", "of 500 tenants"],
      ["requests", "Requests", "10,000 booked requests"],
      ["tenants", "Tenants", "of 10,002 tenants"],
    ]) {
      await fin.open(view, title);
      await fin.sees(text);
      const { elements, bytes, ms } = await fin.page.evaluate(() => {
        const answers = performance.getEntriesByType("resource").filter(({ name }) => name.includes("/api/"));
        const bytes = answers.reduce((sum, { decodedBodySize }) => sum + decodedBodySize, 0);
        return { elements: document.querySelectorAll("*").length, bytes, ms: Math.max(...answers.map(({ responseEnd }) => responseEnd)) };
      });
      context.diagnostic(`${view}: ${elements} elements, ${bytes} bytes of JSON, the last after ${Math.round(ms)} ms`);
      assert.ok(elements <= ELEMENTS_MAX && bytes <= BYTES_MAX, `${view}: ${elements} elements, ${bytes} bytes`);
      await fin.inspects(`many ${view}`);
    }
    await fin.find("searchbox", "Search tenants").fill("07312");
    await fin.find("link", "team-07312").click();
    await fin.arrives("team-07312");
    await fin.leaves();
  });
});
