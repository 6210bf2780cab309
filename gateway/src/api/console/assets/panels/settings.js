// Settings to paste into an SDK or an agent.

import { me } from "../app/session.js";
import { stack } from "../parts/blocks.js";
import { menu } from "../parts/controls.js";
import { h, replace } from "../parts/dom.js";
import { snippet } from "../parts/snippet.js";

/** @import { Model } from "../app/models.js" */

const base = new URL("..", location.href).href.replace(/\/$/, "");

/** @param {string} text */
const inShell = (text) => (/^[\w./:=-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);

/** @param {Record<string, string>} variables */
const exported = (variables) =>
  Object.entries(variables)
    .map(([name, value]) => `export ${name}=${inShell(value)}`)
    .join("\n");

/**
 * @param {string} secret
 * @param {Model} [served]
 * @returns {[client: string, advice: string, text: string][]}
 */
function clients(secret, served) {
  const model = served?.id ?? me.plan?.models.find((known) => !known.includes("*") && !known.includes("embed")) ?? "MODEL";
  const isAnthropic = served?.api === "Anthropic";
  const chat = JSON.stringify({ model, max_tokens: isAnthropic ? 1024 : undefined, messages: [{ role: "user", content: "Hello" }] });
  const codex = [
    'model_provider = "holdfast"',
    "",
    "[model_providers.holdfast]",
    'name = "Holdfast"',
    `base_url = "${base}/v1"`,
    'env_key = "HOLDFAST_KEY"',
  ];
  const curl = [
    `curl ${inShell(`${base}/v1/${isAnthropic ? "messages" : "chat/completions"}`)}`,
    ...(isAnthropic ? ["-H 'anthropic-version: 2023-06-01'"] : []),
    `-H ${inShell(`Authorization: Bearer ${secret}`)}`,
    "-H 'Content-Type: application/json'",
    `-d ${inShell(chat)}`,
  ];
  return [
    [
      "OpenAI SDK",
      "The SDKs for Python and TypeScript read these variables.",
      exported({ OPENAI_BASE_URL: `${base}/v1`, OPENAI_API_KEY: secret }),
    ],
    [
      "Anthropic SDK",
      "The SDKs for Python and TypeScript read these variables.",
      exported({ ANTHROPIC_BASE_URL: base, ANTHROPIC_API_KEY: secret }),
    ],
    ["Claude Code", "Set these variables, then start claude.", exported({ ANTHROPIC_BASE_URL: base, ANTHROPIC_AUTH_TOKEN: secret })],
    ["Codex CLI", "Put this into ~/.codex/config.toml, and your key into the variable HOLDFAST_KEY.", codex.join("\n")],
    ["curl", "This sends one request, which costs a little of your budget.", curl.join(" \\\n  ")],
  ];
}

/**
 * @param {string} [secret] Only a new key's is known.
 * @param {Model} [served] A model that a provider serves. The SDK for its API is shown first.
 */
export function clientSettings(secret = "YOUR_KEY", served) {
  if (!me.has_models) {
    return stack(snippet("Settings", exported({ HOLDFAST_URL: base, HOLDFAST_API_KEY: secret })), h("small", {}, "Holdfast’s SDKs read these variables."));
  }
  const all = clients(secret, served);
  const first = `${served?.api ?? "OpenAI"} SDK`;
  const shown = stack();
  /** @param {string} chosen */
  const show = (chosen) => {
    const [, advice, text] = all.find(([client]) => client === chosen) ?? all[0];
    replace(shown, snippet("Settings", text), h("small", {}, advice));
  };
  show(first);
  return stack(
    h(
      "div",
      {},
      menu(
        "Client",
        all.map(([client]) => [client, client]),
        first,
        show,
      ),
    ),
    shown,
  );
}
