// Text to copy.

import { button } from "./controls.js";
import { h } from "./dom.js";

/**
 * @param {string} name What the text is, such as "secret".
 * @param {string} text
 */
export function snippet(name, text) {
  const code = h("code", {}, text);
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(text);
      control.textContent = "Copied";
    } catch {
      // Without TLS, a browser gives a page no clipboard.
      getSelection()?.selectAllChildren(code);
      control.textContent = "Selected";
    }
    setTimeout(() => (control.textContent = "Copy"), 2000);
  };
  const control = button("Copy", copy, { class: "quiet", "aria-label": `Copy ${name}` });
  return h("div", { class: "snippet", role: "group", "aria-label": name }, h("pre", {}, code), control);
}
