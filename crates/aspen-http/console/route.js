// The current view and its parameters, kept in the URL so that reloading and going back work.

/** @typedef {Record<string, string | undefined>} Parameters */

export function currentRoute() {
  const [view, query] = location.hash.slice(1).split("?");
  return {
    view,
    params: /** @type {Parameters} */ (Object.fromEntries(new URLSearchParams(query))),
  };
}

/** Returns a link to the current view with some parameters changed. @param {Parameters} changes */
export function link(changes) {
  const { view, params } = currentRoute();
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries({ ...params, ...changes })) {
    if (value !== undefined) query.set(name, value);
  }
  return `#${view}?${query}`;
}

/** Shows the view again with other parameters. @param {Parameters} changes */
export function navigate(changes) {
  history.pushState(null, "", link(changes));
  dispatchEvent(new HashChangeEvent("hashchange"));
}

/** Records parameters that the view has already applied. @param {Parameters} changes */
export function remember(changes) {
  history.replaceState(null, "", link(changes));
}

/**
 * Returns the name that a link asks for, or else the first.
 * @param {string} noun @param {string[]} names @param {string | undefined} wanted
 */
export function chosenName(noun, names, wanted) {
  if (wanted === undefined || names.includes(wanted)) return wanted ?? names[0];
  throw new Error(
    `there is no ${noun} \`${wanted}\`. Choose this view in the menu to see the others.`,
  );
}
