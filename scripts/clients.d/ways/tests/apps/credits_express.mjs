// The service of test_situations.py, with Express. Its arguments are the port, and perhaps `open`.
import { appendFileSync, existsSync } from "node:fs";
import { join } from "node:path";
import { Readable, pipeline } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import express from "express";
import { Client, Rejected } from "holdfast";
import { budget } from "holdfast/express";

const HOLDS = { none: {}, wrong: { units: -1 } };
const FILE = fileURLToPath(import.meta.url);
const client = new Client();

const markOf = (req, kind) => join(process.env.MARKS, `${req.get("x-customer")}.${kind}`);
const findCustomer = (req) => (/^\d+$/.test(req.get("x-customer")) ? Number(req.get("x-customer")) : req.get("x-customer"));

async function pause(req, moment) {
  if (req.query.pause !== moment) return;
  appendFileSync(markOf(req, "paused"), "x");
  while (!existsSync(markOf(req, "go"))) await sleep(10);
}

async function* parts(req) {
  yield "first";
  await pause(req, "body");
  yield "second";
}

const WAYS = {
  json: (_req, res) => res.json({ done: true }),
  error: () => Promise.reject(new Error("the handler has a bug")),
  file: (_req, res) => res.sendFile(FILE, { dotfiles: "allow" }),
  download: (_req, res) => res.download(FILE, "file", { dotfiles: "allow" }),
  stream: (req, res) => Readable.from(parts(req)).pipe(res),
  pipeline: (req, res) => pipeline(Readable.from(parts(req)), res, () => {}),
  write: async (req, res) => {
    for await (const part of parts(req)) {
      res.write(part);
      if (res.destroyed) return;
    }
    res.end();
  },
};

const paid = budget(client, {
  tenant: findCustomer,
  route: () => "http",
  amounts: ({ query: { hold = "30" } }) => HOLDS[hold] ?? { units: Number(hold) },
  used: (_req, res) => res.locals.usage,
  free: (status) => status >= 400,
  refusal: (error, req) =>
    req.get("x-own-refusal") && error instanceof Rejected ? new Response(`pay for ${error.limit}`, { status: 402 }) : undefined,
  open: process.argv[3] === "open",
  waitMs: 5_000,
  handlerWaitMs: 600_000,
});

const app = express();
app.use((req, _res, next) => pause(req, "lookup").then(() => next()));
app.get("/billing", async (req, res) => res.json({ used: (await client.balance(findCustomer(req))).used }));
app.get("/work/:way", paid, async (req, res) => {
  await pause(req, "work");
  res.locals.usage = { units: 5 };
  appendFileSync(markOf(req, "done"), "x");
  await WAYS[req.params.way](req, res);
});
app.listen(process.argv[2], "127.0.0.1");
