// Builds elements. Strings always become text nodes, never markup.

/** @typedef {Node | string | number | false | null | undefined} Child */
/** @typedef {(Child | Child[])[]} Children */
/** @typedef {Record<string, string | number | boolean | undefined | EventListener>} Attributes */

/** @param {Children} children */
function nodes(children) {
  return children
    .flat()
    .filter((child) => child || child === 0)
    .map((child) => (child instanceof Node ? child : new Text(String(child))));
}

/**
 * @template {Element} E
 * @param {E} element @param {Attributes} attributes @param {Children} children
 */
function build(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(name.slice("on".length), value);
    else if (value !== undefined && value !== false) element.setAttribute(name, String(value));
  }
  // Without the focus, the keyboard cannot scroll it.
  if (element.matches(".scroll:not(.items)")) element.setAttribute("tabindex", "0");
  element.append(...nodes(children));
  return element;
}

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag @param {Attributes} [attributes] @param {Children} children
 */
export function el(tag, attributes = {}, ...children) {
  return build(document.createElement(tag), attributes, children);
}

/** @param {string} tag @param {Attributes} attributes @param {Children} children */
export function svg(tag, attributes, ...children) {
  return build(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

/**
 * Replaces an element's children, unless they are unchanged. The focus and the scroll position
 * move to the new element with the same `data-id`.
 * @param {Element} parent @param {Children} children
 */
export function fill(parent, ...children) {
  const [next, old] = [nodes(children), parent.childNodes];
  if (next.length === old.length && next.every((node, index) => node.isEqualNode(old[index])))
    return;
  const kept = [...parent.querySelectorAll("[data-id]:is(:focus, .scroll)")].map((element) => ({
    id: CSS.escape(element.getAttribute("data-id") ?? ""),
    focused: element === document.activeElement,
    top: element.scrollTop,
    left: element.scrollLeft,
  }));
  parent.replaceChildren(...next);
  for (const { id, focused, top, left } of kept) {
    const successor = parent.querySelector(`[data-id="${id}"]`);
    successor?.scrollTo({ top, left });
    if (focused && successor instanceof HTMLElement) successor.focus({ preventScroll: true });
  }
}

/** @param {string} title @param {Children} children */
export function card(title, ...children) {
  return el("section", { class: "card", "aria-label": title }, el("h2", {}, title), ...children);
}

/** @param {"good" | "warning" | "critical" | "note"} tone @param {string} text */
export function badge(tone, text) {
  return el("span", { class: `badge ${tone}` }, text);
}

/** @param {string} text @param {() => void} onclick @param {string} [style] */
export function button(text, onclick, style) {
  return el("button", { type: "button", class: style, "data-id": text, onclick }, text);
}

/** @param {string} label @param {HTMLElement} control @param {string} [style] */
export function field(label, control, style) {
  control.setAttribute("aria-label", label);
  return el("label", { class: style }, el("span", {}, label), control);
}

/** @param {string} value @param {string} [placeholder] */
export function input(value, placeholder) {
  return el("input", { value, placeholder, spellcheck: "false", autocomplete: "off" });
}

/** @param {string[]} options @param {string} chosen @param {(value: string) => void} choose */
export function select(options, chosen, choose) {
  const items = options.map((value) => el("option", { value, selected: value === chosen }, value));
  const control = el("select", {}, items);
  control.addEventListener("change", () => choose(control.value));
  return control;
}

/** @param {() => void} submit @param {Children} children */
export function form(submit, ...children) {
  /** @param {Event} event */
  const onsubmit = (event) => {
    event.preventDefault();
    submit();
  };
  return el("form", { onsubmit }, ...children);
}

/** @param {string[]} columns @param {Child[][]} rows */
export function table(columns, rows) {
  const head = el(
    "tr",
    {},
    columns.map((name) => el("th", { scope: "col" }, name)),
  );
  const body = rows.map((row) =>
    el(
      "tr",
      {},
      row.map((cell) => el("td", {}, cell)),
    ),
  );
  const content = el("table", {}, el("thead", {}, head), el("tbody", {}, body));
  return el("div", { class: "scroll", "data-id": columns.join() }, content);
}

/** Lists labelled values, omitting those that are false. @param {Record<string, Child>} values */
export function facts(values) {
  const present = Object.entries(values).filter(([, value]) => value !== false);
  return el(
    "dl",
    {},
    present.map(([name, value]) => el("div", {}, el("dt", {}, name), el("dd", {}, value))),
  );
}

/** @param {string} title @param {string} advice @param {string} [command] */
export function empty(title, advice, command) {
  const example = command && el("pre", {}, command);
  return el(
    "div",
    { class: "empty" },
    el("strong", {}, title),
    el("p", {}, prose(advice)),
    example,
  );
}

/** Capitalizes a message, and shows the parts in backticks as code. @param {string} text */
export function prose(text) {
  const parts = text.replace(/^[a-z]/, (first) => first.toUpperCase()).split("`");
  return parts.map((part, index) => (index % 2 ? el("code", {}, part) : part));
}

/** Says why a view has no buttons that write. @param {{rights: string}} ticket */
export function readOnlyNotice({ rights }) {
  const text = "This ticket has only read rights, so nothing can be changed here.";
  return rights === "read" ? [el("p", { class: "muted" }, text)] : [];
}

/** @param {unknown} error */
export function failure(error) {
  const message = error instanceof Error ? error.message : String(error);
  return el("p", { class: "notice critical", role: "alert" }, prose(message));
}

/** Opens a modal dialog. @param {string} title @param {Children} children */
export function dialog(title, ...children) {
  const element = el("dialog", { "aria-label": title }, el("h2", {}, title), ...children);
  element.addEventListener("close", () => element.remove());
  document.body.append(element);
  element.showModal();
  return element;
}

/** Shows something in a dialog. @param {string} title @param {Node} content */
export function viewer(title, content) {
  const modal = dialog(
    title,
    content,
    el(
      "footer",
      {},
      button("Close", () => modal.close()),
    ),
  );
}
