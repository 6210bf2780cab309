// What programs in TypeScript write. A test compiles it.
import express from "express";
import { Client, Rejected, Unknown, type Balance, type Receipt } from "holdfast";
import { budget, reservationOf } from "holdfast/express";

const client = new Client("http://127.0.0.1:8080", { key: "hf_acme_…" });

export async function work(): Promise<string> {
  await using held = await client.reserve("acme", "chat.generate", { tokens: 2n ** 60n }, { start: false, labels: { run: "r1" } });
  await held.start();
  const receipt: Receipt = await held.settle({ tokens: 212 });
  const text: string = await client.reserve(null, "chat.generate", { tokens: 600 }, async (reservation) => {
    await reservation.settle({ tokens: 212 });
    return receipt.state;
  });
  // @ts-expect-error: no such unit
  await held.settle({ token: 212 });
  return text;
}

export async function upgrade(): Promise<Balance> {
  await client.reserve("acme", "render", { units: 30 }, (reservation) => reservation.settle({ units: reservation.reservedUnits }));
  await client.setTier("acme", "pro");
  return client.balance("acme");
}

export function explain(error: unknown): string | undefined {
  if (error instanceof Rejected) return `${error.limit}: again in ${error.retryAfterMs} ms`;
  if (error instanceof Unknown) return error.id;
  throw error;
}

express().use(
  budget(client, {
    tenant: (req) => req.get("x-tenant") ?? null,
    route: (req) => req.path,
    labels: (req) => ({ run: req.get("x-run-id") }),
    used: (_req, res) => res.locals["usage"],
    free: (status) => status >= 400,
  }),
  async (req, res) => {
    await reservationOf(req)?.settle({ tokens: 1 });
    res.end();
  },
);
