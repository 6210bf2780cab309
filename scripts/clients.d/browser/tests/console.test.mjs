// A day in a company. The tests share one cluster, and each goes on from where the one before has ended.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { chat, eventually, startClosedCluster } from "./cluster.mjs";
import { Person, startBrowser } from "./person.mjs";
import { serve } from "./provider.mjs";

/** An answer of so many tokens costs 1 USD. */
const DOLLAR = 40_000;
const DAY_MS = 86_400_000;
const HTML = `<img src=x onerror=alert(1)>"'</td><b>`;

let cluster, browser;
/** The developer stays signed in, and uses the key that she has made. */
let ada, key;

before(async () => {
  cluster = await startClosedCluster();
  browser = await startBrowser();
});
after(async () => {
  await browser?.close();
  await cluster?.stop();
});

/** Somebody who follows a link to a view, signs in at the provider, and is in that view. */
async function signedIn(account, view, title) {
  const person = await Person.at(browser, cluster.gateway);
  await person.knocks(view);
  await person.signsInAs(account);
  await person.arrives(title);
  return person;
}

const keyNames = async () => (await cluster.holdfast("key", "list")).keys.map(({ id }) => id);

test("a developer signs in by the provider and makes a key", async () => {
  ada = await signedIn("ada", "", "Mine");
  await ada.sees(/\$2\.50\s*left until/, ada.find("region", "What I have left"));
  const cookies = await ada.page.context().cookies(`${cluster.gateway}/api/me`);
  assert.ok(cookies.length > 0 && cookies.every(({ httpOnly, sameSite }) => httpOnly && sameSite === "Strict"));

  await ada.press("New key");
  await ada.find("textbox", "Name").fill("laptop");
  await ada.press("Create key");
  key = await ada.find("group", "Secret").getByRole("code").innerText();
  await ada.inspects("the new key");
  await ada.press("Done");
  await ada.find("link", "laptop", ada.find("table", "Keys")).waitFor();
  const kept = await ada.page.evaluate(() => JSON.stringify([document.body.innerHTML, location.href, localStorage, sessionStorage]));
  assert.ok(!kept.includes(key), "the page keeps the secret");
});

test("she calls a model, and sees the request with its price", async () => {
  const { status, usage } = await chat(cluster.gateway, key, DOLLAR);
  assert.equal(status, 200);
  await ada.awaits("requests", "Requests", /^\$1\.000/);
  await ada.inspects("requests");
  await ada.find("table", "Requests").getByRole("link").first().click();
  await ada.arrives("Request");
  const cost = 5 * usage.prompt_tokens + 25 * usage.completion_tokens;
  await ada.sees(`$${(cost / 1e6).toFixed(6)}`, ada.find("table", "Price"));
  await ada.inspects("request");
});

test("she sees when her key was used, moves its expiry, and rotates it for a whole new lifetime", async () => {
  const stored = async () => (await cluster.holdfast("key", "list")).keys.find(({ user }) => user === "ada");
  const table = ada.find("table", "Keys");
  await cluster.holdfast("key", "expiry", (await stored()).id, "--expires-in", "3d");
  await ada.awaits("mine", "Mine", "in 3 days");
  assert.equal(await table.locator('[data-title="Last used"] time').getAttribute("datetime"), (await stored()).last_used);
  await ada.inspects("a key that expires soon");

  await ada.press("Change expiry of key laptop");
  await ada.sees(/The latest date is .*, 90 days after the secret was made/);
  assert.equal(await ada.find("checkbox", "It never expires").count(), 0);
  await ada.inspects("a member changes an expiry");
  await ada.press("Change expiry");
  await ada.sees("The key expires on");
  const lengthened = await stored();
  assert.ok(Math.abs(Date.parse(lengthened.expires_at) - Date.parse(lengthened.set_at) - 90 * DAY_MS) < 1000);

  await cluster.holdfast("key", "expiry", lengthened.id, "--expires-in", "1s");
  await ada.awaits("mine", "Mine", /^expired$/);
  await ada.press("Change expiry of key laptop");
  await ada.press("Rotate instead");
  await ada.inspects("a member rotates a key");
  await ada.press("Rotate key");
  key = await ada.find("group", "Secret").getByRole("code").innerText();
  await ada.press("Done");
  assert.ok(Date.parse((await stored()).expires_at) > Date.parse(lengthened.expires_at));
});

test("she is refused at her budget, and cannot raise it", async () => {
  assert.equal((await chat(cluster.gateway, key, DOLLAR)).status, 200);
  const { status, error } = await chat(cluster.gateway, key, DOLLAR);
  assert.deepEqual([status, error.limit], [429, "person-month"]);
  await ada.awaits("mine", "Mine", /\$0\.49\d*\s*left until/);
  await ada.inspects("mine");
  assert.equal(await ada.find("button", /^Raise/).count(), 0);
  const subject = { limit: "person-month", tenant: "web", user: "ada" };
  const raise = { headers: await ada.sessionHeader(), data: { subject, amount: "50 USD" } };
  assert.equal((await ada.page.request.put(`${cluster.gateway}/api/admin/amounts`, raise)).status(), 403);
});

test("her lead raises it within the team's budget, and the call passes", async () => {
  const lena = await signedIn("lena", "subject?tenant=web", "web");
  await lena.inspects("tenant");
  assert.equal(await lena.find("button", "Raise team-month of web").count(), 0);
  await lena.press("Raise person-month of ada", lena.find("table", "Members"));
  await lena.find("textbox", "New amount (USD)").fill("101");
  await lena.press("Set amount");
  await lena.wasAnswered(403, "/api/admin/amounts");
  await lena.page.getByRole("dialog").getByRole("alert").waitFor();
  await lena.inspects("a raise that is refused");
  assert.equal((await chat(cluster.gateway, key, DOLLAR)).status, 429);

  await lena.find("textbox", "New amount (USD)").fill("10");
  await lena.press("Set amount");
  await lena.sees("person-month of ada is now 10 USD");
  assert.equal((await chat(cluster.gateway, key, DOLLAR)).status, 200);
  const { amounts } = await cluster.holdfast("limit", "list");
  assert.deepEqual(amounts.map(({ user, amount, actor }) => [user, amount, actor]), [["ada", 10_000_000, "oidc:lena"]]);

  await lena.open("tenants", "Tenants");
  assert.deepEqual(await lena.find("table", "Tenants").getByRole("link", { name: /^(web|accounts)$/ }).allInnerTexts(), ["web"]);
  await lena.leaves();
});

test("an observer exports the month, and can change nothing", async () => {
  const fin = await signedIn("fin", "", "Overview");
  await fin.find("link", "Requests", fin.find("navigation", "Views")).click();
  await fin.arrives("Requests");
  await fin.find("combobox", "Dates").selectOption("This month");
  await fin.sees(/ 1\s*–\s*\d\d, \d{4} \(UTC\)/);
  await fin.press("Export");
  const [download] = await Promise.all([fin.page.waitForEvent("download"), fin.press("Download")]);
  const file = readFileSync(await download.path(), "utf8");
  assert.ok(file.startsWith("\uFEFFrecord,"), "Excel needs a byte order mark");
  const [titles, ...rows] = file.trim().split("\r\n").map((line) => line.split(","));
  const column = (title) => rows.map((row) => row[titles.findIndex((one) => one.replaceAll('"', "") === title)]);
  assert.deepEqual(column("user"), ['"ada"', '"ada"', '"ada"']);
  const { lines } = await cluster.holdfast("usage", "report", "--month", "this", "--tenant", "web");
  assert.equal(column("cost").reduce((sum, cost) => sum + Math.round(cost * 1e6), 0), lines[0].micros);

  for (const view of ["subject?tenant=web", "subject?tenant=web&tab=keys"]) {
    await fin.open(view, "web");
    assert.equal(await fin.find("button", /^(Raise|Boost|Freeze|Remove|New key)/).count(), 0);
  }
  await fin.leaves();
});

test("a key signs in too, until its holder signs out", async () => {
  const holder = await Person.at(browser, cluster.gateway);
  await holder.knocks();
  await holder.signsInWith("hf_wrong");
  await holder.wasAnswered(401, "/console/session");
  await holder.sees("This key is wrong");
  await holder.inspects("sign-in");
  await holder.signsInWith((await cluster.holdfast("key", "create", "auditor", "--observer")).secret);
  await holder.arrives("Overview");
  const headers = await holder.sessionHeader();
  await holder.press("Sign out");
  await holder.arrives("Sign in");
  assert.equal((await holder.page.request.get(`${cluster.gateway}/api/me`, { headers })).status(), 401);
  await holder.leaves();
});

test("an account without a tenant and a role stays outside", async () => {
  const guest = await Person.at(browser, cluster.gateway);
  await guest.knocks();
  await guest.signsInAs("guest");
  await guest.sees("Your account has no tenant and no role");
  await guest.wasAnswered(401, "/api/me");
  await guest.leaves();
});

test("a second tab is signed in, but another service on the host gets a worthless cookie", async () => {
  const tab = await ada.page.context().newPage();
  await tab.goto(`${cluster.gateway}/console/#/mine`);
  await tab.getByRole("heading", { name: "Mine", exact: true }).waitFor();
  assert.doesNotMatch(ada.page.url(), /session=/);

  let cookie = "";
  const site = await serve((request, response) => {
    cookie ||= request.headers.cookie;
    response.end("Elsewhere");
  });
  await tab.goto(`http://${new URL(cluster.gateway).hostname}:${site.port}/`);
  assert.equal(await tab.evaluate(() => localStorage.length), 0);
  await tab.close();
  const status = async (headers) => (await fetch(`${cluster.gateway}/api/me`, { headers })).status;
  assert.equal(await status({ cookie, ...(await ada.sessionHeader()) }), 200);
  assert.equal(await status({ cookie, "X-Holdfast-Console": "1" }), 401);
  assert.equal(await status({ authorization: `Bearer ${/holdfast_session0=([^;]*)/.exec(cookie)[1]}` }), 401);
  site.stop();
});

test("a page of another site changes nothing", async () => {
  const before = await keyNames();
  const site = await serve((_, response) => response.setHeader("Content-Type", "text/html").end("<!doctype html><title>Elsewhere</title>"));
  const [keys, body] = [`${cluster.gateway}/api/admin/keys`, JSON.stringify({ name: "planted" })];
  // From another port of the same host, the browser does send the cookie.
  for (const host of ["localhost", "127.0.0.1"]) {
    const page = await ada.page.context().newPage();
    await page.goto(`http://${host}:${site.port}/`);
    const read = await page.evaluate(
      async ([keys, body, gateway]) => {
        const post = { method: "POST", credentials: "include", body };
        const headers = { "X-Holdfast-Console": "1", "Content-Type": "application/json" };
        const tries = [
          fetch(keys, { ...post, mode: "no-cors" }),
          fetch(keys, { ...post, headers }),
          fetch(keys, { credentials: "include", headers }),
          fetch(`${gateway}/console/sign-out`, { ...post, mode: "no-cors" }),
        ];
        const frame = Object.assign(document.createElement("iframe"), { src: `${gateway}/console/` });
        await new Promise((loaded) => document.body.appendChild(frame).addEventListener("load", loaded));
        return (await Promise.allSettled(tries)).map(({ value }) => value?.ok ?? false);
      },
      [keys, body, cluster.gateway],
    );
    assert.deepEqual(read, [false, false, false, false], host);
    assert.ok(!page.frames()[1].url().startsWith(cluster.gateway), `${host} has the console in a frame`);
    await page.close();
  }
  site.stop();
  assert.deepEqual(await keyNames(), before);
  // She is still signed in, and the same request works from the console's own page.
  await ada.open("mine", "Mine");
  const headers = { ...(await ada.sessionHeader()), "Content-Type": "application/json" };
  assert.equal(await ada.page.evaluate(async (request) => (await fetch(...request)).status, [keys, { method: "POST", body, headers }]), 201);
});

test("names with HTML stay text, and axe passes the views of an operator", async () => {
  const { secret } = await cluster.holdfast("key", "create", "odd", "--tenant", "accounts", "--user", HTML, "--label", HTML);
  const ask = () => chat(cluster.gateway, secret, 2 * DOLLAR, { model: HTML, headers: { "X-Run-Id": HTML } });
  assert.deepEqual([(await ask()).status, (await ask()).status], [200, 429]);

  const olga = await signedIn("olga", `subject?${new URLSearchParams({ tenant: "accounts", user: HTML })}`, HTML);
  await olga.press(`Freeze ${HTML}`);
  await olga.find("textbox", "Reason").fill(HTML);
  await olga.press("Freeze", olga.page.getByRole("dialog"));
  await olga.sees(`${HTML} is frozen`);
  for (const [view, title] of [
    ["overview?by=model", "Overview"],
    ["subject?tenant=accounts", "accounts"],
    ...["usage", "keys", "events"].map((tab) => [`subject?tenant=accounts&tab=${tab}`, "accounts"]),
    ["subject?tenant=accounts&label=key%3Dodd", "odd"],
    [`subject?${new URLSearchParams({ tenant: "accounts", label: `run=${HTML}` })}`, HTML],
    ["requests", "Requests"],
    ["refusals", "Refusals"],
  ]) {
    await olga.awaits(view, title, HTML);
    assert.equal(await olga.page.locator("img[src=x]").count(), 0, view);
    await olga.inspects(view);
  }
  for (const title of ["Tenants", "Keys", "Models", "Alerts", "Plan", "Cluster"]) {
    await olga.find("link", title, olga.find("navigation", "Views")).click();
    await olga.arrives(title);
    await olga.inspects(title);
  }
  await olga.leaves();
});

test("of two people who edit one plan, the second overwrites nothing", async () => {
  const [olga, omar] = [await signedIn("olga", "plan", "Plan"), await signedIn("omar", "plan", "Plan")];
  const edit = async (person, from, to) => {
    const text = person.find("textbox", "Plan");
    await text.fill((await text.inputValue()).replace(from, to));
  };
  const inForce = async () => (await cluster.holdfast("plan", "get")).document.match(/(?<=limit: )9\d+|(?<=limit: )10\d+/g);

  await edit(olga, "900 USD", "950 pounds");
  await olga.find("button", /^Line \d+$/, olga.find("region", "Problems")).waitFor();
  await edit(olga, "950 pounds", "950 USD");
  await edit(omar, "100 USD", "105 USD");
  for (const person of [olga, omar]) {
    await person.press("Review changes");
    await person.find("button", "Apply plan").waitFor();
  }
  await olga.inspects("the changes to a plan");
  await olga.press("Apply plan");
  await olga.sees("The plan is active");
  await omar.press("Apply plan");
  await omar.wasAnswered(412, "/api/admin/plan");
  await omar.sees("has changed the plan while you were editing");
  assert.deepEqual(await inForce(), ["950", "100"]);

  await omar.press("Merge their changes");
  await eventually(async () => assert.match(await omar.find("textbox", "Plan").inputValue(), /950 USD[^]*105 USD/));
  await omar.press("Review changes");
  await omar.press("Apply plan");
  await omar.sees("The plan is active");
  assert.deepEqual(await inForce(), ["950", "105"]);

  // After a publish, the page makes its editor again.
  await omar.page.reload();
  await edit(omar, "950 USD, every: month", "30 USD, every: day");
  await omar.press("Review changes");
  await omar.sees("does not begin now");
  await omar.inspects("a period that begins late");
  await omar.press("Cancel");
  await edit(omar, "30 USD, every: day", "30, every: month");
  await omar.press("Review changes");
  await omar.sees("30 is 0.00003 USD");
  await omar.press("Apply plan");
  assert.deepEqual(await inForce(), ["950", "105"], "a new warning needs a tick");
  await omar.find("checkbox", "Apply it despite the warnings").check();
  await omar.press("Apply plan");
  await omar.sees("The plan is active");
  await cluster.holdfast("plan", "rollback");
  await olga.leaves();
  await omar.leaves();
});

test("the developer removes her key, and the books are in order", async () => {
  await ada.press("Remove key laptop");
  await ada.press("Remove key");
  await ada.sees("The key is removed");
  await eventually(async () => assert.equal((await chat(cluster.gateway, key, 20)).status, 401));
  await ada.leaves();
  assert.ok((await cluster.holdfast("usage", "verify")).ok);
});
