// Where alerts go, and when each budget sends one.

import { refresh } from "../app/address.js";
import { page, send } from "../app/api.js";
import { may, me } from "../app/session.js";
import { eventsCard } from "../panels/events.js";
import { badge, card, empty, heading, notify, row, soft } from "../parts/blocks.js";
import { button, field, inline, input, rowButton, select } from "../parts/controls.js";
import { ask, showOnce } from "../parts/dialog.js";
import { h } from "../parts/dom.js";
import { loaded } from "../parts/loading.js";
import { snippet } from "../parts/snippet.js";
import { facts, table } from "../parts/table.js";
import { planForm } from "../plan/form.js";
import { counted } from "../text/amounts.js";
import { sentence } from "../text/names.js";
import { time } from "../text/times.js";

/** @import { Changed, PlanLimit, Webhook } from "../../generated/answers.js" */

/** How often the view looks whether the test message has arrived, and how long it waits in between. */
const [LOOKS_MAX, LOOK_MS] = [20, 400];

async function readWebhook() {
  /** @type {import("../app/api.js").Page<Webhook>} */
  const { entries } = await page("webhooks", { tenant: "{platform}" });
  return entries.at(0);
}

/** @type {[string, string][]} */
const FORMATS = [
  ["slack", "Messages for Slack, or a chat like it"],
  ["text", "Plain text for Google Chat, or a chat like it"],
  ["standard", "All events as signed JSON, for a program"],
];

/** @param {Webhook} [present] */
function setWebhook(present) {
  const isSigned = present?.format === "standard";
  // The URL of a chat is a secret, so the API shows only its host.
  const url = input(isSigned ? present.url : "", { required: true, type: "url" });
  const format = select(FORMATS, present?.format);
  url.addEventListener("input", () => {
    if (url.value.split("/")[2] === "chat.googleapis.com") format.value = "text";
  });
  const act = async () => {
    if (isSigned && format.value === present.format && url.value.trim() === present.url) return "Nothing was changed.";
    const slack = format.value === "slack";
    const text = format.value === "text" || undefined;
    /** @type {Changed} */
    const { secret } = await send("PUT", "webhook", { url: url.value.trim(), slack, text });
    if (slack || text || !secret) return "The webhook is set.";
    const about = h("p", {}, "Your program checks the signatures with this secret. Copy it now. Nobody can show it to you again.");
    return () => showOnce("The webhook is set", [about, snippet("Secret", secret)]);
  };
  const hint = present && (isSigned ? "A change gives the webhook a new secret." : "Enter the whole URL again. Its path is secret, so it is not shown.");
  ask({ title: "Send alerts to a webhook", content: [field("URL", url, hint), field("Format", format)], confirm: "Save", act });
}

function removeWebhook() {
  const act = () => send("DELETE", "webhook").then(() => "The webhook is removed.");
  ask({ title: "Remove the webhook", content: h("p", {}, "It gets no more alerts."), confirm: "Remove webhook", isGrave: true, act });
}

async function sendTest() {
  notify("Sending a test message…");
  await send("POST", "webhook/test");
  let webhook = await readWebhook();
  for (let looks = 1; looks < LOOKS_MAX && webhook?.waiting && !webhook.problem; looks++) {
    await new Promise((done) => setTimeout(done, LOOK_MS));
    webhook = await readWebhook();
  }
  notify(webhook?.waiting ? "The test message has not arrived yet. Holdfast keeps trying." : "The test message has arrived.");
  refresh();
}

async function webhookFacts() {
  const webhook = await readWebhook();
  if (!webhook) return empty("Alerts go nowhere yet", "Send them to Slack, Google Chat or a program.", button("Set webhook", setWebhook, { class: "primary" }));
  const { url, format, problem, waiting, waiting_since, last_delivered } = webhook;
  const test = () => sendTest().catch((error) => notify(`The test has failed: ${error.message}`));
  return [
    facts([
      ["URL", url],
      ["Format", { slack: "Slack", text: "Plain text" }[format] ?? "JSON"],
      ["State", problem ? [badge("fails", "bad"), " ", sentence(problem)] : !waiting && badge("all delivered", "good")],
      ["Waiting", waiting_since && [counted(waiting, "event"), " since ", time(waiting_since)]],
      ["Last delivery", last_delivered ? ["the event of ", time(last_delivered, "second")] : soft("none since the leader has started")],
    ]),
    row(button("Send a test message", test), button("Change", () => setWebhook(webhook)), button("Remove", removeWebhook)),
  ];
}

/** @param {PlanLimit} limit */
function setThresholds({ id, ladder, resets }) {
  /** @param {unknown} value */
  const percentBox = (value) => input(String(value), { type: "number", min: 1, max: 100, required: true });
  const [alert, degrade] = [percentBox(ladder?.alert ?? 80), percentBox(ladder?.degrade ?? 95)];
  const others = input(ladder?.notify.join(", "), { placeholder: "50, 99" });
  const forecast = input("", { type: "checkbox", checked: ladder?.forecast });
  const read = () => {
    const percents = others.value.split(/[\s,;%]+/).filter(Boolean);
    const all = [...percents.map((one) => `${one}%`), ...(forecast.checked ? ["forecast"] : [])];
    /** @type {[string, string | string[], boolean][]} */
    const values = [
      ["alert", `${alert.value}%`, !ladder || alert.value !== alert.defaultValue],
      ["degrade", `${degrade.value}%`, !ladder || degrade.value !== degrade.defaultValue],
      ["notify", all, others.value !== others.defaultValue || forecast.checked !== forecast.defaultChecked],
    ];
    return { path: ["limits", id, "ladder"], set: Object.fromEntries(values.filter(([, , isChanged]) => isChanged)) };
  };
  const content = [
    h("div", { class: "fields" }, field("First alert (%)", alert), field("Second alert (%)", degrade)),
    h("small", {}, "If the plan degrades requests, it does so from these two thresholds on."),
    field("Further alerts (%)", others, "These change nothing for callers."),
    resets && inline("Alert if it will run out before it resets", forecast),
  ];
  planForm(`Alerts of ${id}`, content, read);
}

function thresholdTable() {
  const budgets = me.plan?.limits.filter(({ total }) => total) ?? [];
  if (budgets.length === 0) return empty("The plan has no budget", "A limit with a period can send alerts.");
  /** @param {PlanLimit} limit */
  const thresholds = ({ ladder }) => {
    if (!ladder) return soft("no alerts");
    const percents = [...new Set([ladder.alert, ladder.degrade, ...ladder.notify].map(Number))].sort((one, other) => one - other);
    return [...percents.map((one) => `${one}%`), ...(ladder.forecast ? ["forecast"] : [])].join(", ");
  };
  const rows = table("Thresholds", budgets, [
    { title: "Budget", cell: ({ id }) => id },
    { title: "For each", kind: "minor", cell: ({ scope }) => scope },
    { title: "Alerts at", cell: thresholds },
    may("applyPlan") && { title: "Actions", kind: "tools", cell: (one) => rowButton("Set alerts", `of ${one.id}`, () => setThresholds(one)) },
  ]);
  return [rows, h("small", {}, "Thresholds count what is spent. A budget with alerts also says when it begins to refuse requests.")];
}

export function alerts() {
  return [
    heading("Alerts", `Holdfast tells you before a budget is used up${me.has_models ? ", and when an upstream is down" : ""}.`),
    may("listWebhooks") && card("Webhook", loaded(webhookFacts)),
    card("Thresholds", h("div", { class: "stack" }, thresholdTable())),
    eventsCard(),
  ];
}
