// Keys and values. The console holds them as binary strings, with one character for each byte.

/** @typedef {string} Bytes */

/** @param {string} text @returns {Bytes} */
export function fromText(text) {
  return Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join("");
}

/** Returns null unless the bytes are UTF-8. @param {Bytes} bytes */
export function toText(bytes) {
  const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
  try {
    return decoder.decode(Uint8Array.from(bytes, (byte) => byte.charCodeAt(0)));
  } catch {
    return null;
  }
}

/** Returns null unless a text area would preserve the bytes. @param {Bytes} bytes */
export function toPlainText(bytes) {
  const text = toText(bytes);
  return text === null || /[^\P{Cc}\n\t]/u.test(text) ? null : text;
}

/**
 * Reads the field `name` or `name_base64` of a response.
 * @param {object} object @param {string} name @returns {Bytes}
 */
export function bytesOf(object, name) {
  // A column of SQL can have a name that ends in `_base64`.
  const text = Reflect.get(object, name);
  return text === undefined
    ? atob(Reflect.get(object, `${name}_base64`) ?? "")
    : fromText(text ?? "");
}

/** @param {Bytes} bytes @param {string} prefix */
export function hex(bytes, prefix) {
  return Array.from(
    bytes,
    (byte) => prefix + byte.charCodeAt(0).toString(16).padStart(2, "0"),
  ).join("");
}

/** @param {string} _match @param {string} digits */
function unhex(_match, digits) {
  return String.fromCharCode(Number.parseInt(digits, 16));
}

/** Writes invisible and invalid bytes as `\xNN`. `unescaped` reverses it. @param {Bytes} bytes */
export function escaped(bytes) {
  const text = toText(bytes);
  return text === null
    ? bytes.replace(/[^ -~]|\\(?=x)/g, (byte) => hex(byte, "\\x"))
    : text.replace(/[\p{Cc}\p{Cf}]|\\(?=x)/gu, (character) => hex(fromText(character), "\\x"));
}

/** @param {string} text @returns {Bytes} */
export function unescaped(text) {
  return fromText(text).replace(/\\x([0-9a-fA-F]{2})/g, unhex);
}

/** @param {Bytes} bytes */
export function percentEncoded(bytes) {
  return bytes.replace(/[^\w.-]/g, (byte) => hex(byte, "%"));
}
