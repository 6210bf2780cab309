// An edit of the plan that is not applied yet. The browser's tab keeps it, also over a reload and a new sign-in.

import { me } from "../app/session.js";

/**
 * @typedef {object} Draft
 * @property {string} text
 * @property {string} base The plan that the edit began with.
 * @property {string | null} etag Of that plan; `null` if there was none.
 */

const place = () => `holdfast-plan-${me.name}`;

/** @type {Map<string, Draft>} For a plan that is too large for the browser's storage. */
const unsaved = new Map();

/** @returns {Draft | null} */
export const readDraft = () => unsaved.get(place()) ?? JSON.parse(sessionStorage.getItem(place()) ?? "null");

/** @param {Draft | null} draft */
export function keepDraft(draft) {
  unsaved.delete(place());
  sessionStorage.removeItem(place());
  if (!draft || draft.text === draft.base) return;
  try {
    sessionStorage.setItem(place(), JSON.stringify(draft));
  } catch {
    unsaved.set(place(), draft);
  }
}
