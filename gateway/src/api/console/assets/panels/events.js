// What has happened lately, and who did it.

import { card, empty, items } from "../parts/blocks.js";
import { joined } from "../parts/dom.js";
import { paged } from "../parts/loading.js";
import { capital, name } from "../text/names.js";
import { time } from "../text/times.js";

/** @typedef {{ at: string, kind: string, text: string, actor?: string }} Happening */

/** @param {string} [tenant] */
export function eventsCard(tenant) {
  /** @param {Happening[]} events */
  const show = (events) => {
    if (events.length === 0) return empty("Nothing has happened lately", "Alerts, raises, freezes and new keys appear here.");
    return items(
      events.map(({ at, kind, text, actor }) => ({
        text,
        detail: joined([time(at, "minute"), capital(kind.toLowerCase().replaceAll("_", " ")), name(actor)]),
      })),
    );
  };
  return card("Latest events", paged("events", { tenant, most: 6 }, show));
}
