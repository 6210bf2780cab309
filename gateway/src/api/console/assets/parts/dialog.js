// Dialogs. The browser keeps the focus inside, closes them on Escape, and gives the focus back.

import { refresh } from "../app/address.js";
import { callout, notify, stack } from "./blocks.js";
import { button, form } from "./controls.js";
import { h, newId, replace } from "./dom.js";
import { problemBox } from "./loading.js";

/** @import { Child } from "./dom.js" */

/** @type {WeakSet<HTMLDialogElement>} */
const kept = new WeakSet();

/**
 * Keeps a dialog open against Escape, the Back button and the end of the session, and makes the browser ask before the page is left.
 * @param {HTMLDialogElement} dialog
 * @returns {() => void} Ends that.
 */
export function keepOpen(dialog) {
  const guard = new AbortController();
  const { signal } = guard;
  kept.add(dialog);
  dialog.addEventListener("cancel", (event) => event.preventDefault(), { signal });
  addEventListener("beforeunload", (event) => event.preventDefault(), { signal });
  return () => {
    kept.delete(dialog);
    guard.abort();
  };
}

export function closeDialogs() {
  for (const dialog of document.querySelectorAll("dialog")) if (!kept.has(dialog)) dialog.close();
}

/**
 * @param {string} title
 * @param {(close: () => void) => Child} content
 * @param {boolean} [isWide]
 */
export function openDialog(title, content, isWide = false) {
  closeDialogs();
  const id = newId();
  const dialog = h("dialog", { "aria-labelledby": id, class: isWide && "wide" });
  const close = () => dialog.close();
  dialog.append(stack(h("h2", { id }, title), content(close)));
  // A page cannot cancel a second Escape.
  dialog.addEventListener("close", () => (kept.has(dialog) ? dialog.showModal() : dialog.remove()));
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

/**
 * Shows a secret that nobody can show again. Only the button closes the dialog.
 * @param {string} title
 * @param {Child} content
 * @param {boolean} [isWide]
 */
export function showOnce(title, content, isWide) {
  const finish = () => {
    release();
    dialog.close();
    refresh();
  };
  const dialog = openDialog(title, () => [content, h("div", { class: "row end" }, button("Done", finish, { class: "primary" }))], isWide);
  const release = keepOpen(dialog);
}

/**
 * @typedef {object} Question
 * @property {string} title
 * @property {Child} content
 * @property {string} confirm The text of the button.
 * @property {boolean} [isGrave] The change stops somebody's requests, or cannot be undone.
 * @property {boolean} [isWide]
 * @property {() => string | false | Promise<string | false>} [doubt] A warning about the change as it is typed now. The person then has
 *   to confirm once more.
 * @property {() => Promise<string | (() => void)>} act Gives what to tell the person, or what comes after the dialog.
 */

/**
 * Asks before a change. If the change fails, the dialog stays, with what the person has typed.
 * @param {Question} question
 */
export function ask({ title, content, confirm, isGrave, isWide, doubt, act }) {
  const said = h("div", { role: "alert", hidden: true });
  const yes = h("button", { type: "submit", class: isGrave ? "primary bad" : "primary" }, confirm);
  let edits = 0;
  /**
   * @param {() => void} close
   * @param {number} [confirmedEdits] The state of the form whose warning the person has accepted.
   */
  const submit = async (close, confirmedEdits) => {
    if (yes.ariaDisabled) return;
    yes.ariaDisabled = "true";
    try {
      const checkedEdits = edits;
      const warning = confirmedEdits !== edits && (await doubt?.());
      // The person has cancelled, or typed on, while the change was checked.
      if (!said.isConnected || edits !== checkedEdits) return;
      if (warning) {
        const anyway = button("Change anyway", () => submit(close, checkedEdits), { class: "bad" });
        said.hidden = false;
        return replace(said, callout("warn", h("b", {}, warning), h("div", { class: "row" }, anyway)));
      }
      const next = await act();
      close();
      if (typeof next !== "string") return next();
      notify(next);
      refresh();
    } catch (error) {
      // The person may have closed the dialog while it waited.
      if (!said.isConnected) return notify(`${title} failed: ${error instanceof Error ? error.message : error}`);
      said.hidden = false;
      replace(said, problemBox(error));
      said.scrollIntoView({ block: "nearest" });
    } finally {
      yes.ariaDisabled = null;
    }
  };
  /** @param {() => void} close */
  const body = (close) =>
    form({ class: "stack" }, () => submit(close), content, said, h("div", { class: "row end" }, button("Cancel", close), yes));
  openDialog(title, body, isWide).addEventListener("input", () => {
    edits++;
    if (said.querySelector(".warn")) said.hidden = true;
  });
}

/**
 * Shows a warning. A notice would vanish after some seconds.
 * @param {Child} text
 */
export function showWarning(text, title = "Check the name") {
  /** @param {() => void} close */
  const content = (close) => [callout("warn", text), h("div", { class: "row end" }, button("Close", close))];
  openDialog(title, content, true).addEventListener("close", refresh);
}
