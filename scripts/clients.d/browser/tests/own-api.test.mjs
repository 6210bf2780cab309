// `holdfast up` without a provider: for an ordinary API, and with a forgotten key.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { startUp } from "./cluster.mjs";
import { Person, startBrowser } from "./person.mjs";

const LLM_WORDS = /.*(token|model|provider|upstream|price|money|cost|spend|micros|millionth|USD|\$\d|OpenAI).*/gi;

let browser;
before(async () => void (browser = await startBrowser()));
after(() => browser?.close());

async function begin(context, ...flags) {
  const up = await startUp({}, ...flags);
  context.after(up.stop);
  const admin = await Person.at(browser, up.gateway);
  await admin.page.goto(up.link);
  await admin.arrives("Get started");
  return { up, admin };
}

async function readsNoLlmWords({ page }) {
  const hints = await page.locator("[placeholder]").evaluateAll((boxes) => boxes.map((box) => box.placeholder));
  const text = [await page.locator("body").innerText(), ...hints].join("\n");
  // A secret is random, and the plan's comments are the operator's own.
  assert.deepEqual(text.replace(/hf_\S+|# .*/g, "").match(LLM_WORDS), null, page.url());
}

async function visits(admin, view, title, ...dialogs) {
  await admin.page.goto(`${admin.gateway}/console/#/${view}`);
  await admin.arrives(title);
  await readsNoLlmWords(admin);
  for (const name of dialogs) {
    await admin.press(name);
    // This dialog opens only after a request.
    if (name === "Refund") await admin.page.getByRole("dialog").waitFor();
    await admin.arrives(title);
    await readsNoLlmWords(admin);
    await admin.page.keyboard.press("Escape");
  }
}

test("an ordinary API has its own first steps, its unit and its tiers", async (context) => {
  const { up, admin } = await begin(context, "--plan=api");
  // The rate must not refill during the test.
  const { document } = await up.holdfast("plan", "get");
  const plan = join(process.env.WORK, "slow-rate.yaml");
  const shared = "limits:\n  everybody: { scope: global, unit: credits, bucket: { amount: 1_000_000, per: 24h } }\n";
  writeFileSync(plan, document.replace("per: 1m", "per: 24h").replace("limits:\n", shared));
  await up.holdfast("plan", "apply", plan);

  await admin.press("Create key");
  await admin.sees("export HOLDFAST_API_KEY=hf_");
  await admin.find("textbox", "Customer").fill("acme");
  await admin.press("Send request");
  await admin.sees("acme has used 30 credits");
  await admin.press("Set tier");
  await admin.sees("acme now has the tier pro");
  await readsNoLlmWords(admin);
  await admin.inspects("own api start");
  const booked = await admin.find("link", "See the request").getAttribute("href");

  await admin.awaits(booked.slice(2), "Request", "30 credits");
  await visits(admin, "overview", "Overview", "Add filter", "Show all");
  await admin.sees("Credits by minute");
  await admin.sees("Nobody is near a limit");
  await admin.sees("1 request · 0 refusals", admin.find("region", "Traffic by minute"));
  await admin.sees("of 1,000,000 credits available", admin.find("region", "Rates and lines"));
  await admin.sees("Refills by 1,000,000 credits a day", admin.find("region", "Rates and lines"));
  await admin.inspects("own api overview");
  await visits(admin, booked.slice(2), "Request", "Refund");
  await visits(admin, "tenants", "Tenants", "Download report");
  await visits(admin, "refusals?try=1&try.tenant=acme&try.input=200000", "Refusals");
  await admin.sees("It would be refused by month");
  for (const title of ["Keys", "Requests", "Alerts", "People", "Plan", "Cluster", "Mine"]) await visits(admin, title.toLowerCase(), title);

  for (const tab of ["usage", "keys", "events"]) {
    await admin.open(`subject?tenant=acme&tab=${tab}`, "acme");
    await readsNoLlmWords(admin);
  }
  await admin.open("subject?tenant=acme", "acme");
  await visits(admin, "subject?tenant=acme", "acme", "Adjust month of acme");
  await admin.sees("tier: pro");
  await admin.sees("30 of 100,000 credits");
  await admin.sees(/^\d\d of 600 requests available/);
  await admin.press("Raise rate of acme");
  await admin.sees("of 600 requests are available");
  await admin.press("Cancel");
  await admin.press("Change tier");
  await admin.find("combobox", "Tier").selectOption("");
  await admin.press("Set tier");
  await admin.sees("tier: free");
  await admin.sees("30 of 1,000 credits");

  await admin.sees("billing day: 1 (UTC)");
  await admin.press("Change billing day");
  await admin.page.getByLabel("A period begins at").fill("2027-01-31T09:30");
  await admin.press("Set billing day");
  await admin.sees("billing day: 31 (UTC)");
  await admin.press("Adjust month of acme");
  await admin.find("combobox", "What").selectOption("grant lasting");
  await admin.find("textbox", /^Amount/).fill("5000");
  await admin.find("textbox", /^Reason/).fill("bought");
  await admin.press("Book");
  await admin.sees("5,000 never expire");
  await admin.sees("30 of 6,000 credits");
  await admin.inspects("own api subscription");
  await admin.leaves();
});

test("with a plan for models, the first page says that no provider is set", async (context) => {
  const { admin } = await begin(context);
  await admin.sees("No provider is set");
  await admin.sees("OPENAI_API_KEY");
  await admin.sees("holdfast up --plan api");
  await admin.inspects("no provider");
  await admin.open("models", "Models");
  await admin.leaves();
});

test("a request is lost until its end is reported", async (context) => {
  const { up, admin } = await begin(context, "--plan=api");
  const { document } = await up.holdfast("plan", "get");
  const plan = join(process.env.WORK, "short-deadline.yaml");
  writeFileSync(plan, document.replaceAll(/(usage_deadline|settle_unknown_after): 1m/g, "$1: 1s"));
  await up.holdfast("plan", "apply", plan);

  // The first step's request starts, but its settlement is held back.
  await admin.page.route("**/settle", (route) => route.fulfill({ json: {} }));
  const settling = admin.page.waitForRequest("**/settle");
  await admin.press("Create key");
  await admin.press("Send request");
  const settle = await settling;
  const view = (await admin.find("link", "See the request").getAttribute("href")).slice(2);
  // The request has no row until its deadlines have passed.
  admin.expects(/\/api\/admin\/(usage\/requests|errors)\/.*status of 404/);
  await admin.awaits(view, "Request", "did not report its end in time");

  const headers = { authorization: settle.headers().authorization, "content-type": "application/json" };
  const late = await fetch(settle.url(), { method: "POST", headers, body: JSON.stringify({ used: { tokens: 20 } }) });
  assert.equal(late.status, 200);
  await admin.awaits(view, "Request", "Its end was reported too late");
  assert.doesNotMatch(await admin.page.locator("body").innerText(), /Its gateway stopped/);
});
