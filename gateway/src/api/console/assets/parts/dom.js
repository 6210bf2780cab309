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
 * A node is only updated from one with the same identity, so a link never gets another target.
 * @param {Node} node
 */
function identityOf(node) {
  if (!(node instanceof HTMLElement)) return node.nodeName;
  const link = node instanceof HTMLTableRowElement ? node.querySelector("a") : node;
  return `${node.nodeName} ${node.dataset.key ?? link?.getAttribute("href")}`;
}

/**
 * @param {Node} node
 * @param {Node} wanted
 */
function patchNode(node, wanted) {
  if (node.isEqualNode(wanted)) return;
  if (!(node instanceof Element && wanted instanceof Element)) {
    node.nodeValue = wanted.nodeValue;
    return;
  }
  for (const name of node.getAttributeNames()) {
    if (!wanted.hasAttribute(name)) node.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    // The content security policy forbids setting the attribute.
    if (name === "style" && node instanceof HTMLElement) node.style.cssText = value;
    else node.setAttribute(name, value);
  }
  patchChildren(node, [...wanted.childNodes]);
}

/**
 * @param {Element} parent
 * @param {Node[]} children
 */
function patchChildren(parent, children) {
  const unused = [...parent.childNodes];
  const nodes = children.map((wanted) => {
    const at = unused.findIndex((node) => identityOf(node) === identityOf(wanted));
    if (at < 0) return wanted;
    const [node] = unused.splice(at, 1);
    patchNode(node, wanted);
    return node;
  });
  for (const node of unused) node.remove();
  for (const [at, node] of nodes.entries()) {
    if (parent.childNodes[at] !== node) parent.insertBefore(node, parent.childNodes[at] ?? null);
  }
}

/**
 * Like `replace`, but changes only what differs, which keeps the focus and scroll positions. `data-key` tells the entries of a list apart.
 * @param {Element} parent
 * @param {Children} children They may be copied, so they must have no listeners, and must not change later.
 */
export function patch(parent, ...children) {
  const focused = document.activeElement;
  patchChildren(parent, flat(children).map((child) => (typeof child === "string" ? new Text(child) : child)));
  // An element loses the focus when it moves.
  if (focused instanceof HTMLElement && focused !== document.activeElement) focused.focus({ preventScroll: true });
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
