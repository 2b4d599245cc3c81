// Creates, edits and deletes keys. Each write requires the version that the user saw.

import { Problem, request } from "../api.js";
import { bytesOf, escaped, fromText, toPlainText, unescaped } from "../bytes.js";
import { button, dialog, el, failure, field, fill, form, input } from "../dom.js";

/** @import { Bytes } from "../bytes.js" */
/** @import { Entry, History } from "./key-detail.js" */

const CHANGED =
  "Another client has changed this key, so nothing was written. Close this dialog to see it.";
const TTL_MS_MIN = 1000;

/** @param {Bytes} key @param {string} revision @param {"put" | "delete"} name @param {object} fields */
async function writeIf(key, revision, name, fields) {
  const key_base64 = btoa(key);
  const compare = [{ key_base64, target: "mod_revision", value: revision }];
  // biome-ignore lint/suspicious/noThenProperty: the API names this field
  const body = { compare, then: [{ [name]: { key_base64, ...fields } }] };
  const { succeeded } = await request("/txn", { body }).catch((error) => {
    throw error instanceof Problem
      ? error
      : new Error(`${error.message} The write may have happened.`);
  });
  if (!succeeded) throw new Error(revision === "0" ? "This key already exists." : CHANGED);
}

/** @param {string} title @param {string} verb @param {Node[]} content @param {() => Promise<void>} act */
function ask(title, verb, content, act) {
  const status = el("div");
  const confirm = el("button", { class: verb === "Delete" ? "primary danger" : "primary" }, verb);
  const submit = async () => {
    confirm.disabled = true;
    await act().then(
      () => modal.close(),
      (error) => fill(status, failure(error)),
    );
    confirm.disabled = false;
  };
  const actions = el(
    "footer",
    {},
    button("Cancel", () => modal.close()),
    confirm,
  );
  const modal = dialog(title, form(submit, content, status, actions));
}

/** @param {string} text */
function editor(text) {
  return el("textarea", { rows: 10, spellcheck: "false" }, text);
}

/** @param {Bytes} prefix @param {(key: Bytes) => void} onCreated */
export function createKey(prefix, onCreated) {
  const [name, value] = [input(escaped(prefix)), editor("")];
  name.required = true;
  ask("New key", "Create", [field("Key", name), field("Value", value)], async () => {
    const key = unescaped(name.value);
    await writeIf(key, "0", "put", { value: value.value });
    onCreated(key);
  });
  name.selectionStart = name.value.length;
}

/** @param {Entry} entry */
export function editKey(entry) {
  const [key, bytes] = [bytesOf(entry, "key"), bytesOf(entry, "value")];
  const text = toPlainText(bytes);
  const value = editor(text ?? escaped(bytes));
  const label = text === null ? "Value, with bytes as \\xff" : "Value";
  ask("Edit value", "Save", [el("code", {}, escaped(key)), field(label, value)], async () => {
    const value_base64 = btoa((text === null ? unescaped : fromText)(value.value));
    await writeIf(key, entry.mod_revision, "put", {
      value_base64,
      ...(await lifetime(key, entry)),
    });
  });
}

/** A plain put would make the key permanent. @param {Bytes} key @param {Entry} entry */
async function lifetime(key, { lease }) {
  if (!lease) return {};
  /** @type {History} */
  const { remaining_ms } = await request("/history", { query: { key, limit: 1 } });
  return remaining_ms === null ? { lease } : { ttl_ms: Math.max(remaining_ms, TTL_MS_MIN) };
}

/** @param {Entry} entry */
export function deleteKey(entry) {
  const key = bytesOf(entry, "key");
  const warning = el("p", {}, "This cannot be undone.");
  ask("Delete this key?", "Delete", [el("pre", {}, escaped(key)), warning], () =>
    writeIf(key, entry.mod_revision, "delete", {}),
  );
}
