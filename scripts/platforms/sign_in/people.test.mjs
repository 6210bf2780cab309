// The people of portal.psgi sign in to the console. This file runs beside the modules of scripts/clients.d/browser/tests.
import assert from "node:assert/strict";
import { execFileSync, execSync } from "node:child_process";
import { after, before, test } from "node:test";
import { eventually } from "./cluster.mjs";
import { Person, startBrowser } from "./person.mjs";

const { CHAT_COMMAND, GATEWAY, PATH } = process.env;

let browser;
before(async () => {
  browser = await startBrowser();
});
after(() => browser?.close());

/** Goes from the console through the provider's form and its question for consent, which an account gets only once. */
async function signIn(account) {
  // Chromium does not read SSL_CERT_FILE, from which Holdfast knows the provider's certificate.
  const person = await Person.at(browser, GATEWAY, { ignoreHTTPSErrors: true });
  await person.knocks();
  await person.find("link", "Sign in with your company account").click();
  await person.page.getByPlaceholder("Login").fill(account);
  await person.page.getByPlaceholder("Password").fill(account);
  await person.press(/Connect/);
  await person.press(/Accept/);
  return person;
}

async function readCookies(person) {
  const cookies = await person.page.context().cookies(`${GATEWAY}/api/me`);
  return cookies.map(({ name, value }) => `${name}=${value}`).join("; ");
}

const readSession = async (person) => ({ Cookie: await readCookies(person), ...(await person.sessionHeader()) });
const fetchMe = (headers) => fetch(`${GATEWAY}/api/me`, { headers });
const holdfast = (...options) => JSON.parse(execFileSync("holdfast", ["--json", ...options]));

for (const { account, role, tenant = null, tenants = [], groups = [] } of [
  { account: "ada", role: "member", tenant: "web" },
  { account: "lena", role: "lead", tenant: "web", tenants: ["web"] },
  { account: "hedy", role: "lead", tenant: "agents", groups: [{ label: "department", value: "research" }] },
  { account: "fin", role: "observer" },
  { account: "olga", role: "operator" },
]) {
  test(`${account} gets the role ${role} ${tenant ? `in the team ${tenant}` : "without a team"}`, async () => {
    const person = await signIn(account);
    await person.arrives(/^(Mine|Overview)$/);
    const me = await (await fetchMe(await readSession(person))).json();
    assert.deepEqual([me.name, me.role, me.tenant, me.leads], [`oidc:${account}@my.internal`, role, tenant, { tenants, groups }]);
    await person.leaves();
  });
}

test("a member makes a key, and its chat is booked to her", async () => {
  const mia = await signIn("mia");
  await mia.arrives("Mine");
  await mia.press("New key");
  await mia.find("textbox", "Name").fill("laptop");
  await mia.press("Create key");
  const key = await mia.find("group", "Secret").getByRole("code").innerText();
  await mia.press("Done");

  const { usage, error } = JSON.parse(execSync(CHAT_COMMAND, { env: { PATH, KEY: key } }));
  assert.ifError(error);
  const cost = 5 * usage.prompt_tokens + 25 * usage.completion_tokens;
  await eventually(() => {
    const { lines } = holdfast("usage", "report", "--by", "tenant,user");
    const booked = lines.map(({ by, requests, micros }) => [by.tenant, by.user, requests, micros]);
    assert.deepEqual(booked, [["mobile", "mia@my.internal", 1, cost]]);
  });
  await mia.open("requests", "Requests");
  await mia.sees("large", mia.find("table", "Requests"));
  await mia.leaves();
});

for (const account of ["guest", "newcomer"]) {
  test(`a ${account} has no fitting group, and gets no session`, async () => {
    const person = await signIn(account);
    await person.sees("Your account has no tenant and no role");
    await person.wasAnswered(401, "/api/me");
    assert.equal(await readCookies(person), "");
    await person.leaves();
  });
}

test("signing out ends the session in Holdfast, but not at the provider", async () => {
  const sam = await signIn("sam");
  await sam.arrives("Mine");
  const session = await readSession(sam);
  assert.equal((await fetchMe(session)).status, 200);
  await sam.press("Sign out");
  await sam.arrives("Sign in");
  assert.equal(await readCookies(sam), "");
  await eventually(async () => assert.equal((await fetchMe(session)).status, 401));

  await sam.find("link", "Sign in with your company account").click();
  await sam.arrives("Mine");
  await sam.leaves();
});
