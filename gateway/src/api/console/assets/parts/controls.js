// Buttons and fields. Each has a name that a screen reader says.

import { unambiguous } from "../text/amounts.js";
import { h, newId } from "./dom.js";
import { icon } from "./icons.js";

/** @import { Attributes, Child } from "./dom.js" */
/** @typedef {readonly (readonly [value: string, text: string])[]} Options */

/**
 * @param {Child} text
 * @param {() => unknown} act
 * @param {Attributes} [attributes]
 */
export function button(text, act, attributes = {}) {
  const element = h("button", { type: "button", ...attributes }, text);
  element.addEventListener("click", () => act());
  return element;
}

/**
 * A small button in a row. A page has many with the same text, so its name also says what it is for.
 * @param {string} text
 * @param {string} target
 * @param {() => unknown} act
 * @param {string} [title] Shown under the pointer.
 */
export function rowButton(text, target, act, title) {
  return button(text, act, { class: "quiet", "aria-label": `${text} ${target}`, title });
}

/**
 * @param {import("./icons.js").Icon} drawing
 * @param {string} name
 * @param {() => unknown} act
 */
export function iconButton(drawing, name, act) {
  return button(icon(drawing), act, { class: "quiet plain", "aria-label": name, title: name });
}

/**
 * @param {string} value
 * @param {Attributes} [attributes]
 */
export function input(value = "", attributes = {}) {
  return h("input", { value, autocomplete: "off", autocapitalize: "off", spellcheck: "false", ...attributes });
}

/** Read it with `fromTyped`. It has no `inputmode`, since the keypad of many countries has no point. */
export function moneyInput(value = "", required = false) {
  return input(unambiguous(value), { required });
}

/**
 * @param {Options} options
 * @param {string} [chosen]
 */
export function select(options, chosen) {
  return h(
    "select",
    {},
    options.map(([value, text]) => h("option", { value, selected: value === chosen }, text)),
  );
}

/**
 * A control below its label.
 * @param {string} label
 * @param {HTMLElement} control
 * @param {Child} [hint]
 */
export function field(label, control, hint) {
  control.id = newId();
  control.dataset.name = label;
  const help = hint && h("small", { id: newId() }, hint);
  if (help) control.setAttribute("aria-describedby", help.id);
  return h("div", { class: "field" }, h("label", { for: control.id }, label), control, help);
}

/**
 * A control beside its label.
 * @param {string} label
 * @param {HTMLElement} control
 */
export function inline(label, control) {
  const element = field(label, control);
  element.className = "inline";
  return element;
}

/**
 * A list that acts as soon as something is chosen.
 * @param {string} label
 * @param {Options} options
 * @param {string} chosen
 * @param {(value: string) => void} choose
 */
export function menu(label, options, chosen, choose) {
  const list = select(options, chosen);
  list.addEventListener("change", () => choose(list.value));
  return inline(label, list);
}

/**
 * Buttons of which one is pressed.
 * @param {string} name
 * @param {Options} options
 * @param {string} chosen
 * @param {(value: string) => void} choose
 */
export function choices(name, options, chosen, choose) {
  const buttons = options.map(([value, text]) => {
    const press = () => {
      for (const other of buttons) other.setAttribute("aria-pressed", String(other.value === value));
      choose(value);
    };
    return button(text, press, { value, "aria-pressed": String(value === chosen) });
  });
  return h("div", { class: "choices", role: "group", "aria-label": name }, buttons);
}

/**
 * A form that the browser never sends by itself.
 * @param {Attributes} attributes
 * @param {() => unknown} submit
 * @param {Child[]} children
 */
export function form(attributes, submit, ...children) {
  const element = h("form", attributes, children);
  element.addEventListener("submit", (event) => {
    event.preventDefault();
    submit();
  });
  return element;
}
