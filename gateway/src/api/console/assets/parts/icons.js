// Line drawings on a grid of 20 by 20. They always stand beside a text or in a button with a name.

import { svg } from "./dom.js";

const CIRCLE = "M17.5 10a7.5 7.5 0 1 1-15 0 7.5 7.5 0 0 1 15 0";
const PATHS = {
  person: "M13 6.5a3 3 0 1 1-6 0 3 3 0 0 1 6 0M4 17c0-3 2.5-4.5 6-4.5s6 1.5 6 4.5",
  people: "M10 7a2.5 2.5 0 1 1-5 0 2.5 2.5 0 0 1 5 0M2.5 16c0-2.5 2-4 5-4s5 1.5 5 4M12.5 4.7a2.5 2.5 0 0 1 0 4.6M15 12.4c1.6.6 2.5 1.8 2.5 3.6",
  plot: "M4 16.5v-5M8 16.5v-10M12 16.5V9.5M16 16.5v-13",
  tenants: "M3.5 3.5h5v5h-5zM11.5 3.5h5v5h-5zM3.5 11.5h5v5h-5zM11.5 11.5h5v5h-5z",
  key: "M10 13a3.5 3.5 0 1 1-7 0 3.5 3.5 0 0 1 7 0M9 10.5l7-7M13.5 6l2.5 2.5",
  model: "M10 2.5l6.5 3.7v7.6L10 17.5l-6.5-3.7V6.2zM3.5 6.2L10 10l6.5-3.8M10 10v7.5",
  bell: "M3.5 14.5h13L15 12V8A5 5 0 0 0 5 8v4zM8.3 17.3h3.4",
  list: "M7.5 5H17M7.5 10H17M7.5 15H17M3.5 5h.2M3.5 10h.2M3.5 15h.2",
  refused: `${CIRCLE}M4.8 4.8l10.4 10.4`,
  document: "M5 2.5h6.5L15.5 6.5v11H5zM8 10h4.5M8 13.5h4.5",
  servers: "M3 3.5h14v5.5H3zM3 11h14v5.5H3zM6 6.3h.2M6 13.8h.2",
  note: `${CIRCLE}M10 9.5v4M10 6.5v.2`,
  good: `${CIRCLE}M6.8 10.2l2.2 2.2 4.2-4.6`,
  warn: "M10 3l8 13.5H2zM10 8.5v3.3M10 14v.2",
  bad: `${CIRCLE}M10 6.3v4.2M10 13.4v.2`,
  theme: "M16.5 11.8A7 7 0 0 1 8.2 3.5a7 7 0 1 0 8.3 8.3",
  leave: "M8 3.5H4v13h4M13 6.5l3.5 3.5-3.5 3.5M16.5 10H8",
  again: "M16.5 10a6.5 6.5 0 1 1-2.2-4.9L16.5 7M16.5 3v4h-4",
  close: "M5.5 5.5l9 9M14.5 5.5l-9 9",
};

/** @typedef {keyof typeof PATHS} Icon */

/** @param {Icon} name */
export function icon(name) {
  return svg("svg", { class: "icon", viewBox: "0 0 20 20", "aria-hidden": "true" }, svg("path", { d: PATHS[name] }));
}
