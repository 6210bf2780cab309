// The address is the whole state of a view: `#/VIEW?FILTERS`. So each view can be shared.

/** @typedef {Record<string, string | number | null | undefined | readonly string[]>} Query */

/**
 * @param {Query} query Values that are `null` or `undefined` are left out. A list repeats its name.
 * @param {URLSearchParams} [earlier] What stays unless `query` names it.
 */
export function toQuery(query, earlier) {
  const parameters = new URLSearchParams(earlier);
  for (const [name, value] of Object.entries(query)) {
    parameters.delete(name);
    for (const one of [value ?? []].flat()) parameters.append(name, String(one));
  }
  return parameters.size > 0 ? `?${parameters}` : "";
}

/** The view and its filters. */
export function here() {
  const [, view = "", query = ""] = /^#\/([^?]*)\??(.*)$/s.exec(location.hash) ?? [];
  return { view, parameters: new URLSearchParams(query) };
}

/**
 * @param {string} view
 * @param {Query} [query]
 */
export const addressOf = (view, query = {}) => `#/${view}${toQuery(query)}`;

/**
 * The address of this view with some other filters.
 * @param {Query} query
 */
export const addressWith = (query) => `#/${here().view}${toQuery(query, here().parameters)}`;

/**
 * Shows this view with some other filters.
 * @param {Query} query
 */
export function change(query) {
  const address = addressWith(query);
  if (address === location.hash) refresh();
  else location.hash = address;
}

/**
 * Puts filters into the address that the view shows already.
 * @param {Query} query
 */
export function remember(query) {
  history.replaceState(null, "", addressWith(query));
}

/** Reads all figures of the view again. */
export function refresh() {
  dispatchEvent(new Event("refresh"));
}
