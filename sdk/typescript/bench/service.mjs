// The same as sdk/python/bench.d/service.py, in Express. sdk/python/bench.py runs both.
import express from "express";
import { Client } from "holdfast";
import { budget, reservationOf } from "holdfast/express";
import { createClient } from "redis";

const { LIMITER, SCENE, REDIS_URL } = process.env;
const app = express();
let requests = 0;
const tenant = () => `tenant-${SCENE === "tenants" ? requests++ % 1_000 : 0}`;

app.get("/cpu", (_request, response) => {
  const { user, system } = process.cpuUsage();
  response.end(String((user + system) / 1e6));
});

if (LIMITER === "holdfast") {
  app.use(
    budget(new Client(), {
      tenant,
      user: () => (SCENE === "refused" ? "spent" : undefined),
      route: () => "http",
      labels: () => (SCENE === "labels" ? { run: "r1" } : undefined),
      amounts: () => ({ tokens: 10 }),
    }),
  );
} else if (LIMITER === "redis") {
  const counters = await createClient({ url: String(REDIS_URL) }).connect();
  app.use(async (_request, response, next) => {
    const key = `bench:${tenant()}`;
    await counters.incrBy(key, 10);
    response.on("close", () => void counters.decrBy(key, 3));
    next();
  });
}

app.get("/", (request, response) => {
  const details = { model: "large-2", tokens: { input: 4, output: 3 } };
  if (SCENE === "labels") void reservationOf(request)?.settle({ tokens: 7 }, { details });
  response.end("done");
});
app.listen(Number(process.argv[2]), "127.0.0.1");
