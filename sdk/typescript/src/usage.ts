import { numbersDocument, type Amount } from "./amounts.js";

/** The classes that have their own prices. */
export type TokenClass =
  | "input"
  | "output"
  | "cached"
  | "reasoning"
  | "cache_write"
  | "cache_write_hour"
  | "audio_input"
  | "audio_output";

type Numbers = Readonly<Record<string, Amount>>;

/** What a program knows of its request, for the usage record. It changes nothing that is booked. Never a prompt or an answer. */
export interface Details {
  /** The model that answered. */
  model?: string | undefined;
  /** Who served the request. */
  upstream?: string | undefined;
  /** The HTTP status of the answer. */
  status?: number | undefined;
  /** The provider's id of the request. */
  providerId?: string | undefined;
  /** The W3C trace id: 32 hexadecimal digits. */
  traceId?: string | undefined;
  /** Each token in one class. */
  tokens?: { readonly [name in TokenClass]?: Amount } | undefined;
  /** The number of each other thing that has a price. */
  fees?: Numbers | undefined;
  /** For names in `tokens` and `fees`: what a million cost, in millionths of the plan's currency. */
  prices?: Numbers | undefined;
  /** Factors of the whole cost, in percent. */
  factors?: Numbers | undefined;
}

/** Parameters of `GET /api/usage/rows` or `GET /api/usage/report`, such as `{ month: "2026-11", where: ["tokens>=100"] }`. */
export type UsageQuery = Readonly<Record<string, string | number | boolean | readonly string[] | null | undefined>>;

/** A page of the usage record. */
export interface UsageRows {
  /** Each has the columns that have a value. */
  rows: Record<string, unknown>[];
  /** There may be further rows, also if this page is empty. */
  more: boolean;
  /** `after` for the next page. */
  next: string | null;
}

/** Sums of the usage record. */
export interface UsageReport {
  /** Set if the time range begins before the record does. */
  record_began_at: string | null;
  /** The part of the time range that the record covers. `cause` says why it begins late: `beginning`, `retention` or `restore`. */
  coverage?: { from: string | null; until: string; cause: string | null } | null;
  lines: ({ by: Record<string, string | null>; currency: string | null; cost: string } & Record<
    "rows" | "requests" | "tokens" | "micros" | "refused" | `${TokenClass}_tokens`,
    number | bigint
  >)[];
}

/** The details with the names of the API. The gateway checks the members. */
export function detailsDocument(details: Details | undefined): object | undefined {
  if (!details) return undefined;
  const { providerId, traceId, ...others } = details;
  const document: Record<string, unknown> = { provider_id: providerId, trace_id: traceId, ...others };
  for (const name of ["tokens", "fees", "prices", "factors"] as const) {
    const numbers = details[name];
    document[name] = numbers && numbersDocument(`details.${name}`, numbers);
  }
  return document;
}

/** The query of an address. A list gives its parameter several times. */
export function queryOf(parameters: UsageQuery): string {
  const query = new URLSearchParams();
  for (const [name, values] of Object.entries(parameters)) {
    for (const value of [values ?? []].flat()) query.append(name, String(value));
  }
  return query.toString();
}
