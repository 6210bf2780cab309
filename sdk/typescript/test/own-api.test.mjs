// A service that sells credits: `units`, balances and tiers. Its cluster has the plan of `holdfast up --plan api`.
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { readFileSync } from "node:fs";
import { get } from "node:http";
import { join } from "node:path";
import { test } from "node:test";
import express from "express";
import { Client } from "holdfast";
import { budget, reservationOf } from "holdfast/express";
import { cluster } from "./cluster.mjs";
import { gateway, lost, patient } from "./gateway.mjs";
import { repository } from "./install.mjs";

async function connect(t, answer) {
  const { url, requests } = await gateway(t, answer);
  return { client: new Client(url, { fetch: patient }), requests };
}

test("units are sent as tokens, and rounded up", async (t) => {
  const { client, requests } = await connect(t);
  const reservation = await client.reserve("acme", "render", { units: 30 }, { minimum: { units: 5 } });
  await reservation.settle({ units: 2.1 }, { estimated: true, details: { fees: { units: 1 } } });
  await reservation.correct({ units: 3n });
  await client.report("acme", "render", { tokens: 2.5 });
  const [reserve, ...usages] = requests.map(({ body }) => body);
  assert.deepEqual([reserve.amounts, reserve.minimum], [{ tokens: 30 }, { tokens: 5 }]);
  assert.deepEqual(usages.map(({ used }) => used), [{ tokens: 3 }, { tokens: 3 }, { tokens: 3 }]);
  assert.deepEqual(usages[0].details, { fees: { units: 1 } });
});

test("a wrong usage is refused in the caller's words", async (t) => {
  const { client, requests } = await connect(t);
  const usages = [-0.5, NaN, Infinity, 2 ** 53, true, "3", null].map((units) => ({ units }));
  for (const used of [...usages, { credits: 3 }, 3]) {
    await assert.rejects(client.report("acme", "render", used), { name: "Invalid", message: /^used(?!.*token)/ });
  }
  await assert.rejects(client.reserve("acme", "render", { units: 0, tokens: 0 }), /both units and tokens/);
  assert.deepEqual(requests, []);
});

test("a tenant cannot change the path", async (t) => {
  const { client, requests } = await connect(t);
  for (const tenant of ["", ".", "..", undefined]) {
    await assert.rejects(client.balance(tenant), /Invalid: the tenant/);
    await assert.rejects(client.setTier(tenant, "pro"), /Invalid: the tenant/);
  }
  assert.deepEqual(requests, []);
});

test("a change of tier is repeated until it is answered", async (t) => {
  const answers = [lost, [200, "a proxy's page"], [200, { changed: false }]];
  const { client } = await connect(t, () => answers.shift());
  assert.deepEqual(await client.setTier("acme", null), { changed: false });
});

test("a balance without an allowance has no figures", async (t) => {
  const { client } = await connect(t, () => [200, { tier: "NORMAL", limits: [] }]);
  const { tier, unit, remaining } = await client.balance("acme");
  assert.deepEqual([tier, unit, remaining], [null, null, null]);
});

test("with the plan for an API", async (t) => {
  const found = await cluster(t, readFileSync(join(repository, "cli/plans/api.yaml"), "utf8"));
  if (!found) return;
  const client = new Client(found.url, { deadlineMs: 120_000 });

  await t.test("a customer spends its credits and upgrades", async () => {
    const tenant = "shop/ada?#%41";
    const reservation = await client.reserve(tenant, "render", { units: 995 });
    assert.deepEqual([reservation.reservedUnits, reservation.usedUnits], [995, null]);
    await reservation.settle({ units: 989.5 });
    assert.equal(reservation.usedUnits, 990);
    const refusal = { name: "Rejected", unitName: "credits", message: /^(?!.*token).*credits.*upgrade your plan/ };
    await assert.rejects(client.reserve(tenant, "render", { units: 30 }), refusal);
    const before = await client.balance(tenant);
    assert.deepEqual([before.tier, before.unit, before.used, before.remaining], ["free", "credits", 990, 10]);
    assert.ok(before.resetAt);

    assert.equal((await client.setTier(tenant, "pro")).changed, true);
    assert.equal((await client.setTier(tenant, "pro")).changed, false);
    const after = await client.reserve(tenant, "render", { units: 30 }, () => client.balance(tenant));
    assert.deepEqual([after.tier, after.used, after.held, after.limit], ["pro", 990, 30, 100_000]);
    const rate = after.limits.find(({ id }) => id === "rate");
    assert.deepEqual([rate.limit, rate.used, typeof rate.refilling], [600, null, "number"]);

    for (const key of ["pi_1", "pi_1"]) assert.equal((await client.grant("buyer", "month", 5_000, { key })).after.limit, 6_000);
    await assert.rejects(client.grant("buyer", "month", 5_000, {}), /Invalid: key/);

    await assert.rejects(client.setTier(tenant, "gold"), /Invalid: .*gold/);
    await assert.rejects(client.setTier(tenant, undefined), /Invalid: .*tier/);
    await client.setTier(tenant, null);
    assert.equal((await client.balance(tenant)).tier, "free");
  });

  await t.test("a subscription has an anchor, credits and its own amounts", async () => {
    await assert.rejects(client.setTier("club", "pro", { anchor: new Date("soon") }), /Invalid: .*anchor/);
    await assert.rejects(client.setTier("club", "pro", new Date()), /Invalid: pass the anchor/);
    await assert.rejects(client.take("club", "month", 5), /Invalid: key/);
    await client.setTier("club", "free", { anchor: new Date("2027-01-28T09:30:00.5Z") });
    await client.grant("club", "month", 7, { key: "gift", lasting: false });
    await client.grant("club", "month", 5_000, { key: "pi_1" });
    assert.equal((await client.take("club", "month", 1_000, { key: "dp_1" })).after.lasting, 4_000);
    for (const [amount, remaining] of [[200, 4_207], [null, 5_007]]) {
      assert.equal((await client.setLimit("club", "month", amount)).changed, true);
      const balance = await client.balance("club", { user: "ada b&c" });
      assert.deepEqual([balance.remaining, balance.lasting], [remaining, 4_000]);
      assert.match(balance.resetAt, /-28T09:30:00/);
      assert.ok(balance.periodStart < balance.resetAt);
    }
  });

  await t.test("a response that breaks off costs what its handler states", async (t) => {
    const events = new EventEmitter();
    const paid = budget(client, {
      tenant: (req) => req.query.tenant,
      route: () => "http",
      amounts: () => ({ units: 30 }),
      used: (_req, res) => res.locals.usage,
      handlerWaitMs: 1,
    });
    const app = express().set("env", "test").use(paid, (...values) => events.emit("handled", ...values));
    const server = app.listen(0, "127.0.0.1");
    await once(server, "listening");
    t.after(() => server.close());
    const costs = {
      "0 write throw": 0,
      "0 write 5 write throw": 5,
      "write throw": 30,
      "leave end": 30,
      "leave 200 end": 200,
      "leave 5 end": 5,
      "0 leave 200 end": 200,
      "0 write leave 200 end": 200,
      "leave settle 5 end": 70,
      "leave release": 0,
    };
    for (const [script, cost] of Object.entries(costs)) {
      const tenant = script.replaceAll(" ", "-");
      const request = get(`http://127.0.0.1:${server.address().port}/?tenant=${tenant}`).on("error", () => {});
      const [req, res, next] = await once(events, "handled");
      const steps = {
        write: () => res.write("page"),
        throw: () => Promise.all([once(res, "close"), next(new Error("the disk is full"))]),
        leave: () => Promise.all([once(res, "close"), request.destroy()]),
        settle: () => reservationOf(req).settle({ units: 70 }),
        release: () => reservationOf(req).release(),
        end: () => res.end(),
      };
      for (const step of script.split(" ")) {
        if (step in steps) await steps[step]();
        else res.locals.usage = { units: Number(step) };
        await client.close();
      }
      const { used, held } = await client.balance(tenant);
      assert.deepEqual([used, held], [cost, 0], script);
    }
  });

  await t.test("the manual's handler for serverless hosts has settled before it responds", async (t) => {
    const page = readFileSync(join(repository, "docs/reference/sdk.md"), "utf8");
    const [, sample] = page.match(/### Serverless hosts[^]*?```js\n([^]*?)```/);
    const paid = budget(client, { tenant: () => "frozen", route: () => "http", amounts: () => ({ units: 30 }) });
    const render = async (req) => (req.query.fails ? Promise.reject(new Error("the disk is full")) : { units: 5 });
    const states = [];
    const noteState = (req, res, next) => {
      res.on("finish", () => states.push(reservationOf(req).state));
      next();
    };
    const app = express().set("env", "test").use(noteState);
    new Function("app", "paid", "render", "reservationOf", sample)(app, paid, render, reservationOf);
    const server = app.listen(0, "127.0.0.1");
    await once(server, "listening");
    t.after(() => server.close());
    for (const query of ["", "?fails=1"]) await fetch(`http://127.0.0.1:${server.address().port}/render${query}`, { method: "POST" });
    const { used, held } = await client.balance("frozen");
    assert.deepEqual([states, used, held], [["SETTLED", "SETTLED"], 5, 0]);
  });

  await t.test("Express leaves errors free and keeps the limits", async (t) => {
    const app = express().set("env", "test");
    app.use(
      budget(client, {
        tenant: () => "acme",
        route: () => "http",
        amounts: () => ({ units: 30 }),
        used: (_req, res) => ({ units: res.locals.units }),
      }),
    );
    app.get("/broken", () => Promise.reject(new Error("the disk is full")));
    app.get("/render", (_req, res) => {
      res.locals.units = 2.5;
      res.end();
    });
    const server = app.listen(0, "127.0.0.1");
    await once(server, "listening");
    t.after(() => server.close());
    const call = async (path) => {
      const response = await fetch(`http://127.0.0.1:${server.address().port}${path}`);
      // Waits for the settlement.
      await client.close();
      return response;
    };

    for (const [path, status] of [["/none", 404], ["/broken", 500], ["/render", 200]]) {
      const response = await call(path);
      assert.deepEqual([response.status, response.headers.get("x-ratelimit-limit-credits")], [status, "1000"]);
      assert.doesNotMatch([...response.headers].join(), /token/);
    }
    const { used, held } = await client.balance("acme");
    assert.deepEqual([used, held], [3, 0]);

    const running = [await client.reserve("acme", "http", {}), await client.reserve("acme", "http", {})];
    assert.equal((await (await call("/none")).json()).limit, "parallel");
    await client.setTier("acme", "pro");
    assert.equal((await call("/none")).status, 404);
    await Promise.all(running.map((reservation) => reservation.end()));
    await client.report("acme", "http", { requests: 10_000 });
    assert.equal((await (await call("/none")).json()).limit, "rate");
  });
});
