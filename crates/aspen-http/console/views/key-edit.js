// Creates, edits and deletes keys. Each write requires the version that the user saw.

import { Problem, request } from "../api.js";
import { bytesOf, escaped, fromText, toPlainText, unescaped } from "../bytes.js";
import { button, dialog, el, failure, field, fill, form, input, viewer } from "../dom.js";

/** @import { Bytes } from "../bytes.js" */
/** @import { Entry } from "./key-detail.js" */

const CHANGED =
  "This key has changed since you opened it, so nothing more was written. Close this dialog to see it.";

/** Any namespace may precede a layer's prefix. @type {[RegExp, string][]} */
const LAYER_KEYS = [
  [/coordination\/[^/]+\/[^\0]*\0/, "a lock, queue or other coordination primitive"],
  [/timeseries\/[^\0]*\0/, "a time series"],
  [/\xffidempotency\//, "the record of an Idempotency-Key"],
  [/table\/[^/]+\//, "a table"],
  // biome-ignore lint/suspicious/noControlCharactersInRegex: directories have binary prefixes
  [/^[^\0-\x13]*[\x14-\x1c\xfe]/, "a collection of documents, or another directory"],
];

/** @param {Bytes} key */
function layerWarning(key) {
  const [, owner] = LAYER_KEYS.find(([pattern]) => pattern.test(key)) ?? [];
  if (!owner) return [];
  const title = el("strong", {}, `This key appears to belong to ${owner}. `);
  const risk = "Changing it here bypasses that layer, and can corrupt its data.";
  return [el("p", { class: "notice warning", role: "alert" }, title, risk)];
}

/**
 * Writes a value, or deletes the key if it is null. Returns a notice if that was done already.
 * @param {Bytes} key @param {string} revision @param {Bytes | null} value
 */
async function writeIf(key, revision, value) {
  const key_base64 = btoa(key);
  const compare = [{ key_base64, target: "mod_revision", value: revision }];
  const content = { key_base64, value_base64: btoa(value ?? "") };
  // An edit empties the value and fills it again. A put would remove the key's expiry or lease.
  const edit = [{ bit_and: { key_base64, value: "" } }, { append: content }];
  const write = revision === "0" ? [{ put: content }] : edit;
  // biome-ignore lint/suspicious/noThenProperty: the API names this field
  const body = { compare, then: value === null ? [{ delete: { key_base64 } }] : write };
  const { succeeded } = await request("/txn", { body }).catch((error) => {
    // The user has seen the dialog's fields, and not those of the request.
    const message = error.message.replace(/^\w+\[\d+\](?:\.\w+)*\.(key|value)\w*:/, "$1:");
    throw new Error(error instanceof Problem ? message : `${message} The write may have happened.`);
  });
  if (succeeded) return null;
  // An earlier attempt may have lost only its reply.
  const [current] = (await request("/history", { query: { key, limit: 1 } })).versions;
  if ((current ? bytesOf(current, "value") : null) === value)
    return value === null ? "This key is already deleted." : "This value is already saved.";
  throw new Error(revision === "0" ? "This key already exists." : CHANGED);
}

/**
 * @param {string} title @param {string} verb @param {Node[]} content
 * @param {() => Promise<string | null>} act
 */
function ask(title, verb, content, act) {
  const status = el("div");
  const confirm = el("button", { class: verb === "Delete" ? "primary danger" : "primary" }, verb);
  /** @param {string | null} notice */
  const finish = (notice) => {
    modal.close();
    if (notice) viewer(title, el("p", { class: "notice", role: "status" }, notice));
  };
  const submit = async () => {
    confirm.disabled = true;
    await act().then(finish, (error) => fill(status, failure(error)));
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
    const notice = await writeIf(key, "0", fromText(value.value));
    onCreated(key);
    return notice;
  });
  name.selectionStart = name.value.length;
}

/** @param {Entry} entry */
export function editKey(entry) {
  const [key, bytes] = [bytesOf(entry, "key"), bytesOf(entry, "value")];
  const text = toPlainText(bytes);
  const value = editor(text ?? escaped(bytes));
  const label = text === null ? "Value, with bytes as \\xff" : "Value";
  const content = [el("code", {}, escaped(key)), ...layerWarning(key), field(label, value)];
  ask("Edit value", "Save", content, async () =>
    writeIf(key, entry.mod_revision, (text === null ? unescaped : fromText)(value.value)),
  );
}

/** @param {Entry} entry */
export function deleteKey(entry) {
  const key = bytesOf(entry, "key");
  const warning = el("p", {}, "This cannot be undone.");
  ask(
    "Delete this key?",
    "Delete",
    [el("pre", {}, escaped(key)), ...layerWarning(key), warning],
    () => writeIf(key, entry.mod_revision, null),
  );
}
