// One person's time in a company, through nginx with its default buffers and two gateways. Tokens last seconds, and have 150 groups.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { chat, eventually, freeAddress, startClosedCluster } from "./cluster.mjs";
import { startNginx } from "./nginx.mjs";
import { Person, startBrowser } from "./person.mjs";

/** An answer of so many tokens costs 1 USD. */
const DOLLAR = 40_000;
const TOKEN_S = 4;
const groups = Array.from({ length: 150 }, (_, at) => String(at).padStart(36, "0"));
const MO = "7f3a9c";
const NAME = "Mo <img src=x onerror=alert(1)> Salah";
const people = {
  [MO]: { name: NAME, team: "web", groups },
  lena: { name: "Lena Berg", team: "web", groups: [...groups, "lead-web"] },
  olga: { name: "Olga", groups: [...groups, "platform"] },
};

let cluster, browser, front, stopNginx, mo, key;

before(async () => {
  const listen = await freeAddress();
  front = `http://${listen}`;
  cluster = await startClosedCluster({ url: front, gatewayCount: 2, identity: { people, tokenSeconds: TOKEN_S } });
  const servers = cluster.gateways.map((url) => `server ${new URL(url).host};`).join(" ");
  stopNginx = await startNginx(`upstream both { ${servers} } server { listen ${listen}; location / { proxy_pass http://both; } }`, listen);
  browser = await startBrowser();
});
after(async () => {
  await browser?.close();
  await stopNginx?.();
  await cluster?.stop();
});

async function signedIn(account, view, title, url = front) {
  const person = await Person.at(browser, url);
  await person.knocks(view);
  await person.signsInAs(account);
  await person.arrives(title);
  return person;
}

async function makesKey(button, name) {
  await mo.press(button);
  await mo.find("textbox", "Name").fill(name);
  await mo.press("Create key");
  const secret = await mo.find("group", "Secret").getByRole("code").innerText();
  await mo.press("Done");
  return secret;
}

/** Waits until both gateways refuse a key with these words. */
async function isRefused(secret, words) {
  for (const url of cluster.gateways) await eventually(async () => assert.match((await chat(url, secret, 20)).error.message, words));
}

test("he joins, and makes his first key after his token has expired", async () => {
  await (await signedIn("lena", "", "Mine")).leaves();
  mo = await signedIn(MO, "", "Mine");
  const cookies = (await mo.page.context().cookies(front)).filter(({ name }) => name.includes("holdfast"));
  assert.ok(cookies.length === 1 && cookies[0].value.length < 1024);
  await mo.sees("Your lead: Lena Berg");
  await mo.inspects("a new member");
  await pause(1000 * (TOKEN_S + 1));
  key = await makesKey("Make my first key", "laptop");
  assert.equal((await chat(front, key, DOLLAR)).status, 200);
  await mo.find("link", "See my requests").or(mo.find("link", "See the requests")).first().click();
  await mo.awaits("requests", "Requests", /^\$1\.000/);
});

test("he is blocked, and his lead finds him by his name and raises his budget", async () => {
  assert.equal((await chat(front, key, 1.5 * DOLLAR - 100)).status, 200);
  assert.equal((await chat(front, key, DOLLAR)).status, 429);
  await mo.awaits("mine", "Mine", "Your requests are refused now");
  const lena = await signedIn("lena", "subject?tenant=web&member=salah", "web");
  await lena.sees(NAME, lena.find("table", "Members"));
  await lena.inspects("a member with a name");
  await lena.press(`Raise person-month of ${MO}`);
  await lena.find("textbox", "New amount (USD)").fill("10");
  await lena.press("Set amount");
  await lena.sees("is now 10 USD");
  assert.equal((await chat(front, key, DOLLAR)).status, 200);
  await lena.leaves();
});

test("he changes teams, so his old key stops, and he removes it", async () => {
  people[MO].team = "accounts";
  await (await signedIn(MO, "", "Mine")).leaves();
  await isRefused(key, /not in the team web/);
  await mo.awaits("mine", "Mine", `${MO} in accounts`);
  await mo.sees("stopped", mo.find("table", "Keys"));
  await mo.inspects("a key of an old team");
  await mo.press("Remove key laptop");
  await mo.press("Remove key");
  await mo.sees("The key is removed.");
  key = await makesKey("New key", "laptop");
  for (const url of cluster.gateways) assert.equal((await chat(url, key, 20)).status, 200);
});

test("he leaves: an operator freezes him, and then removes him", async () => {
  const olga = await signedIn("olga", "people?search=salah", "People");
  const stops = async (verb, done) => {
    await olga.press(`${verb} ${MO}`, olga.find("table", "People"));
    await olga.sees("accounts, web");
    await olga.find("textbox", "Reason").fill("has left");
    await olga.inspects(`${verb} a person`);
    await olga.press(`${verb} person`);
    await olga.sees(`${MO} is ${done}.`);
  };
  await stops("Freeze", "frozen");
  await isRefused(key, /has frozen this person/);
  await mo.awaits("mine", "Mine", "An operator has frozen this person");
  await mo.inspects("a frozen person");
  await stops("Remove", "removed");
  await isRefused(key, /not valid/);
  await mo.page.goto("about:blank");
  await mo.knocks();
  await olga.open("people", "People");
  await olga.inspects("people");
  assert.equal(await olga.page.getByText("Salah").count(), 0);
  await olga.leaves();
});

test("a provider that has its claims only in userinfo works too", async (context) => {
  const thin = await startClosedCluster({ identity: { people, hasThinTokens: true } });
  context.after(thin.stop);
  const lena = await signedIn("lena", "", "Mine", thin.gateway);
  await lena.sees("Lena Berg");
  await lena.leaves();
});
