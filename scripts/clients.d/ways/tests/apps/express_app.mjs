// A small gateway with the Express middleware. Its argument is the port.
import express from "express";
import { Client } from "holdfast";
import { budget, reservationOf } from "holdfast/express";

const limits = budget(new Client(), {
  tenant: (req) => req.get("x-tenant"),
  user: (req) => req.get("x-user"),
  route: () => "chat.generate",
  amounts: () => ({ tokens: 600 }),
  used: (_req, res) => res.locals.usage,
});

async function chat(req, res) {
  const model = reservationOf(req).tier === "DEGRADED_HEAVY" ? "small" : req.body.model;
  const body = JSON.stringify({ ...req.body, model, stream_options: { include_usage: true } });
  const answer = await fetch(process.env.PROVIDER + req.path, { method: "POST", body });
  const text = await answer.text();
  // The usage is known only after the headers have left.
  res.type(answer.headers.get("content-type")).write(text);
  res.locals.usage = { tokens: Number(/"total_tokens": (\d+)/.exec(text)[1]) };
  res.end();
}

express().post("/v1/chat/completions", express.json(), limits, chat).listen(process.argv[2], "127.0.0.1");
