// Calls to models with an API key, as an SDK makes them.

import { Problem } from "./api.js";
import { me } from "./session.js";

/** @typedef {"OpenAI" | "Anthropic"} Api */
/** @typedef {{ id: string, api: Api }} Model */

/** The console knows which models have a price, but not the prices. Makers give their cheap models such names. */
const CHEAP = /\b(nano|mini|haiku|flash|lite|small)\b/;
const NO_CHAT = /\*|embed|audio|realtime|transcribe|tts|whisper|image|dall-e|moderation|search|codex/;
const MAKERS = ["gpt-", "claude-", "gemini-"];
/** A model that reasons needs some hundred tokens before its first word. */
const OUTPUT_TOKENS_MAX = 1024;
/** The gateway waits 10 s for the providers' lists. */
const LOOKUP_MS_MAX = 12_000;

/**
 * @param {string} secret
 * @param {Api} api
 * @param {string} path Below /v1/.
 * @param {RequestInit} [request]
 */
function callWith(secret, api, path, request = { signal: AbortSignal.timeout(LOOKUP_MS_MAX) }) {
  // The gateway forwards the header Origin. Anthropic accepts it only with the second header. The provider's key stays in the gateway.
  const version = api === "Anthropic" && { "anthropic-version": "2023-06-01", "anthropic-dangerous-direct-browser-access": "true" };
  const headers = { Authorization: `Bearer ${secret}`, "Content-Type": "application/json", ...version };
  return fetch(`../v1/${path}`, { ...request, headers, credentials: "omit", cache: "no-store" }).catch(() => undefined);
}

/**
 * @param {string} id
 * @returns {Model}
 */
export const withUsualApi = (id) => ({ id, api: id.startsWith("claude") ? "Anthropic" : "OpenAI" });

/** @param {Model} model */
const hasUsualApi = ({ id, api }) => api === withUsualApi(id).api;

/**
 * @param {string} secret
 * @param {Api} api
 * @returns {Promise<Model[] | undefined>} `undefined` if no provider has this API.
 */
async function listed(secret, api) {
  const response = await callWith(secret, api, "models");
  /** @type {{ data?: { id: string }[], error?: { code?: string } } | undefined} */
  const body = await response?.json().catch(() => undefined);
  if (body?.error?.code === "not_found") return undefined;
  // Gemini lists its models with a prefix.
  return (body?.data ?? []).map(({ id }) => ({ id: id.replace(/^models\//, ""), api }));
}

/**
 * Chat models for a test request, the best choice first.
 * @param {string} secret
 * @returns {Promise<Model[]>}
 */
export async function findModels(secret) {
  const [OpenAI, Anthropic] = await Promise.all([listed(secret, "OpenAI"), listed(secret, "Anthropic")]);
  const served = [...(OpenAI ?? []), ...(Anthropic ?? [])].filter(({ id }) => !NO_CHAT.test(id));
  // A model that is served in both APIs gets its maker's.
  served.sort((one, other) => Number(hasUsualApi(other)) - Number(hasUsualApi(one)));
  const priced = (me.plan?.models ?? []).filter((id) => !NO_CHAT.test(id));
  priced.sort((one, other) => Number(CHEAP.test(other)) - Number(CHEAP.test(one)));
  const both = priced.flatMap((id) => served.find((model) => model.id === id) ?? []);
  if (both.length > 0) return both;
  // A provider may give no list, for example if it refuses its key. The gateway still knows which models have no provider.
  const guesses = MAKERS.flatMap((maker) => priced.find((id) => id.startsWith(maker)) ?? []).map(withUsualApi);
  const possible = guesses.filter(({ api }) => ({ OpenAI, Anthropic })[api]);
  for (const model of possible) {
    if ((await callWith(secret, model.api, `models/${encodeURIComponent(model.id)}`))?.status !== 404) return [model, ...served];
  }
  return [...possible.slice(0, 1), ...served];
}

/**
 * @param {string} secret
 * @param {Model} model
 * @param {string} content
 */
export async function chat(secret, { id, api }, content) {
  const [path, maximum] = api === "OpenAI" ? ["chat/completions", "max_completion_tokens"] : ["messages", "max_tokens"];
  const body = JSON.stringify({ model: id, [maximum]: OUTPUT_TOKENS_MAX, messages: [{ role: "user", content }] });
  const response = await callWith(secret, api, path, { method: "POST", body });
  if (!response) throw new Problem(0, { code: "no_answer", detail: "the gateway does not answer" });
  // Gemini puts its error into a list.
  /** @type {{ error?: { code?: string, message?: string }, choices?: { message?: { content?: string } }[], content?: { text?: string }[] }[]} */
  const [answer] = [await response.json().catch(() => ({}))].flat();
  if (!response.ok) throw new Problem(response.status, { code: answer?.error?.code, detail: answer?.error?.message });
  return {
    text: answer.choices?.[0]?.message?.content ?? answer.content?.map(({ text }) => text).join(""),
    cost: response.headers.get("X-Holdfast-Cost"),
    isGuess: response.headers.has("X-Holdfast-Price"),
    id: response.headers.get("X-Holdfast-Reservation"),
  };
}
