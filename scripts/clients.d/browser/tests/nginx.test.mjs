// One gateway behind nginx. Browsers know it under a prefix.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { freeAddress, startClosedCluster } from "./cluster.mjs";
import { sample, startNginx } from "./nginx.mjs";
import { Person, startBrowser } from "./person.mjs";

/** In place of nginx's 60 s. The gateway's own times are shortened too. */
const SILENCE_S = 3;

let cluster, browser, front, key, operator;

before(async () => {
  front = await freeAddress();
  const settings = "requests = { keep_alive_ms = 300, stream_head_ms = 900 }";
  cluster = await startClosedCluster({ url: `http://${front}/llm`, settings });
  browser = await startBrowser();
  key = (await cluster.holdfast("key", "create", "app", "--tenant", "web")).secret;
  operator = (await cluster.holdfast("key", "create", "kim", "--operator")).secret;
});
after(async () => {
  await browser?.close();
  await cluster?.stop();
});

/** Starts nginx for one test, and gives its address. */
async function behind(context, textFor, listen) {
  listen ??= await freeAddress();
  context.after(await startNginx(textFor(listen), listen));
  return `http://${listen}`;
}

const bare = (more) => (listen) => `server { listen ${listen}; location / { proxy_pass ${cluster.gateway}; ${more} } }`;

function stream(url, metadata) {
  const body = JSON.stringify({ model: "large", stream: true, max_tokens: 99, metadata, messages: [{ role: "user", content: "Hello" }] });
  return fetch(`${url}/v1/chat/completions`, { method: "POST", body, headers: { Authorization: `Bearer ${key}` } });
}

test("with nginx's defaults, a stream arrives before its end", async (context) => {
  const answer = await stream(await behind(context, bare("")), { stand_in_stall_after: 3 });
  for await (const text of answer.body.pipeThrough(new TextDecoderStream())) {
    if (text.includes("large")) return;
  }
  assert.fail("the stream had no content");
});

test("a stream survives silence before and after its headers", async (context) => {
  const url = await behind(context, bare(`proxy_read_timeout ${SILENCE_S}s;`));
  const late = (await stream(url, { stand_in_delay_ms: 1500 * SILENCE_S })).text();
  const stalled = await stream(url, { stand_in_stall_after: 3 });
  let keepAlives = 0;
  for await (const text of stalled.body.pipeThrough(new TextDecoderStream())) {
    keepAlives += text.split(": keep-alive").length - 1;
    if (keepAlives * 300 > 1200 * SILENCE_S) break;
  }
  assert.ok(keepAlives * 300 > 1200 * SILENCE_S);
  assert.match(await late, /^: keep-alive\n.*large.*data: \[DONE\]\n\n$/s);
});

test("the sample takes an upload over nginx's default size", async (context) => {
  const url = await behind(context, (listen) => sample(listen, cluster.gateway));
  const request = { model: "large", messages: [{ role: "user", content: "a".repeat(100_000) }] };
  const line = `${JSON.stringify({ custom_id: "a", method: "POST", url: "/v1/chat/completions", body: request })}\n`;
  const body = new FormData();
  body.set("purpose", "batch");
  body.set("file", new Blob([line.repeat(20)]), "lines.jsonl");
  const answer = await fetch(`${url}/v1/files`, { method: "POST", body, headers: { Authorization: `Bearer ${key}` } });
  assert.equal(answer.status, 200, await answer.text());
});

test("under a prefix, a browser finds the console and signs in by the provider", async (context) => {
  const url = `${await behind(context, (listen) => sample(listen, cluster.gateway, "prefix"), front)}/llm`;
  const ada = await Person.at(browser, url);
  await ada.page.goto(url);
  await ada.wasAnswered(401, "/api/me");
  await ada.signsInAs("ada");
  await ada.arrives("Mine");
  assert.ok(ada.page.url().startsWith(`${url}/console/`));
  await ada.leaves();

  const quota = await fetch(`${url}/api/quota/a%2Fb`, { headers: { Authorization: `Bearer ${operator}` } });
  assert.equal((await quota.json()).tenant, "a/b");
});

const passwords = join(process.env.WORK, "passwords");
writeFileSync(passwords, "kim:{PLAIN}secret\n");

for (const [what, more, httpCredentials] of [
  ["a token of its own", 'proxy_set_header Authorization "Bearer of.the.proxy";'],
  ["a password", `auth_basic company; auth_basic_user_file ${passwords};`, { username: "kim", password: "secret" }],
]) {
  test(`behind a proxy with ${what}, a key signs in`, async (context) => {
    const url = await behind(context, bare(`${more} if ($cookie_expired) { return 302 /sign-in; }`));
    const kim = await Person.at(browser, url, { httpCredentials });
    await kim.knocks("cluster");
    await kim.signsInWith(operator);
    await kim.arrives("Cluster");

    await kim.page.context().addCookies([{ name: "expired", value: "1", url }]);
    await kim.find("link", "Plan").click();
    await kim.sees(/wants you to sign in again/i);
    await kim.page.context().close();
  });
}
