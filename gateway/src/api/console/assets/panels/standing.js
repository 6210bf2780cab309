// Who is near a limit, and who is blocked: by what, until when, and who can change it.

import { raise } from "../actions/amounts.js";
import { addressOf } from "../app/address.js";
import { get, isUnavailable } from "../app/api.js";
import { mayChange, me, now } from "../app/session.js";
import { callout, row } from "../parts/blocks.js";
import { rowButton } from "../parts/controls.js";
import { h, joined } from "../parts/dom.js";
import { counted } from "../text/amounts.js";
import { legible, name, queryOf, sentence } from "../text/names.js";
import { HOUR_MS, distance, time } from "../text/times.js";
import { inMoney, isBucket, leftText } from "../text/units.js";
import { filtersFor, selection } from "./filters.js";
import { lineText, toneOfAmount } from "./limits.js";

/** @import { Balances, Block, Standing, UsageSums } from "../../generated/answers.js" */
/** @import { Line, Who } from "../app/types.js" */

/** @type {Record<string, string>} */
const CAUSES = {
  spent: "is used up",
  held: "is held by running requests",
  debt: "is in debt",
  "never fits": "is too small for any request",
};

/**
 * @param {Who} who
 * @returns {Promise<Standing | "unknown" | undefined>} `undefined`: there is no answer for this person, or the plan has no route for chats.
 */
export const readStanding = (who) => get("standing", queryOf(who)).catch((error) => (isUnavailable(error) ? "unknown" : undefined));

/** The balances of tenants, and of those in them, that are near their end. This needs a scan. */
export async function readNearBalances() {
  /** @type {Balances} */
  const { balances } = await get("balances", { most: 200 });
  const near = balances.filter((line) => line.subject.tenant && line.refuses !== "closed" && toneOfAmount(line));
  // A run that has reached its cap stays full until it ends. Such runs must not hide the budgets that people live on.
  return [...near.filter(({ reset_at }) => reset_at), ...near.filter(({ reset_at }) => !reset_at)];
}

/** @param {Block} block */
export function reasonOf({ cause, limit, message, refused, balance }) {
  if (refused) {
    const model = refused.model ? ` for ${legible(refused.model)}` : "";
    const left = balance && balance.remaining !== null ? `has ${leftText(balance.remaining, balance.unit)} left` : "is still nearly full";
    return `The limit ${limit} refused requests${model} ${distance(refused.at)}, and ${left}. A ${me.has_models ? "cheaper" : "smaller"} request may pass.`;
  }
  if (cause === "spent" && balance && isBucket(balance)) return `The limit ${limit} has to refill.`;
  if (limit) return `The limit ${limit} ${CAUSES[cause]}.`;
  if (cause === "frozen") return "Requests are frozen.";
  return cause === "expired" ? "The key has expired." : sentence(inMoney(message));
}

/**
 * Whether the block stops every request of certain keys, and not only the larger ones.
 * @param {Block} block
 */
export const blocksKeys = ({ refused, keys }) => !refused && keys.length > 0;

/** @param {Block} block */
function endOf({ cause, until, changed_by }) {
  if (cause === "expired") return "Change its expiry, rotate it, or make a new key.";
  if (cause === "stopped") return "";
  if (cause === "frozen") return "An operator, or the lead who froze them, can lift the freeze.";
  if (cause === "rule") return "Waiting does not help. Ask an operator.";
  const end = until ? ["This ends ", time(until, "minute"), `, ${distance(until)}.`] : "Waiting does not help.";
  const who = changed_by === "lead" ? "A lead of the tenant or an operator" : "Only an operator";
  return [cause === "held" && !until ? "This ends when they end." : end, ` ${who} can raise the limit.`];
}

/**
 * The button for a limit that blocks, if the person may change it.
 * @param {Line | null | undefined} line
 */
export const raiseButton = (line) => line && mayChange(line.subject) && rowButton("Raise", lineText(line), () => raise(line));

/**
 * @param {Standing | "unknown" | null | undefined} standing
 * @param {string} title What to say if every request is refused.
 * @param {boolean} [isClosed] Whether the tenant is closed.
 */
export function blockNotes(standing, title, isClosed = false) {
  if (standing === "unknown") return callout("warn", "Whether requests are refused now could not be checked.");
  return standing?.blocks.map((block) => {
    const keys = joined(block.keys.map((key) => name(key.replace(me.key_prefix ?? "", ""))), ", ");
    const some = blocksKeys(block) ? [block.keys.length > 1 ? "These keys are blocked: " : "This key is blocked: ", keys] : "Some requests are refused";
    const head = standing.blocked ? title : some;
    const button = raiseButton(block.balance);
    const why = isClosed && block.cause === "frozen" ? "The tenant is closed. An operator can reopen it." : [reasonOf(block), " ", endOf(block)];
    return callout(standing.blocked ? "bad" : "warn", h("b", {}, head), h("span", {}, why), button && row(button));
  });
}

/**
 * A small request may pass while the real ones are too large for what is left. So this tells of the refusals of the last hour.
 * @param {Who} who
 */
export async function lateRefusals(who) {
  const filters = filtersFor(who);
  const query = { from: new Date(now() - HOUR_MS).toISOString(), ...selection(filters), kind: "refusals", by: "limit,reason" };
  /** @type {UsageSums | undefined} */
  const sums = await get("usage/report", query, () => {}).catch(() => undefined);
  const causes = (sums?.lines ?? []).map(({ by, refused }) => `${counted(refused, "request")} (${by.limit ?? by.reason})`);
  if (causes.length === 0) return null;
  const link = h("a", { href: addressOf("refusals", filters) }, "See the refusals");
  return callout("warn", h("b", {}, `Refused in the last hour: ${causes.join(", ")}`), h("p", {}, me.standing && "A small request would pass now. ", link, "."));
}
