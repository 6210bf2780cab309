// Makes elements. All text gets into the page here, and only as text.

/** @typedef {Node | string | false | null | undefined | Children} Child */
/** @typedef {readonly Child[]} Children */
/** @typedef {Record<string, string | number | boolean | null | undefined>} Attributes */

/**
 * @param {Child} child
 * @returns {(Node | string)[]}
 */
function flat(child) {
  if (!child) return [];
  return typeof child === "string" || child instanceof Node ? [child] : child.flatMap(flat);
}

/**
 * @template {Element} E
 * @param {E} element
 * @param {Attributes} attributes `false`, `null` and `undefined` leave one out.
 * @param {Children} children
 */
function filled(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== false && value != null) element.setAttribute(name, value === true ? "" : String(value));
  }
  element.append(...flat(children));
  return element;
}

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Attributes} [attributes]
 * @param {Children} children
 */
export function h(tag, attributes = {}, ...children) {
  return filled(document.createElement(tag), attributes, children);
}

/**
 * @template {keyof SVGElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Attributes} [attributes]
 * @param {Children} children
 */
export function svg(tag, attributes = {}, ...children) {
  return filled(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

/**
 * @param {Element} parent
 * @param {Children} children
 */
export function replace(parent, ...children) {
  parent.replaceChildren(...flat(children));
}

/**
 * The parts that are not empty, with a separator between them.
 * @param {Children} parts
 * @returns {Child}
 */
export function joined(parts, separator = " · ") {
  return parts.filter(Boolean).map((part, at) => [at > 0 && separator, part]);
}

let ids = 0;

/** An id that no other element has. */
export function newId() {
  return `id-${++ids}`;
}
