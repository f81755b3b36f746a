// Quotes text like Go's %q, which is the format that clients expect inside error messages.

import { escapedByte, isSurrogate, textOfBytes } from "../base/text.ts";

const printable = /^[\p{L}\p{M}\p{N}\p{P}\p{S} ]$/u;

/** Any character but the printable ASCII ones that stand for themselves. */
const mayNeedEscape = /[^ !#-[\]-~]/;

const shortEscapes: ReadonlyMap<number, string> = new Map([
  [0x07, "\\a"],
  [0x08, "\\b"],
  [0x09, "\\t"],
  [0x0a, "\\n"],
  [0x0b, "\\v"],
  [0x0c, "\\f"],
  [0x0d, "\\r"],
  [0x22, '\\"'],
  [0x5c, "\\\\"],
]);

export function goQuote(text: string): string {
  if (!mayNeedEscape.test(text)) {
    return `"${text}"`;
  }
  let quoted = '"';
  for (const character of text) {
    quoted += escaped(character);
  }
  return `${quoted}"`;
}

/** Formats a list as space-separated quoted strings in brackets. */
export function goQuoteAll(texts: readonly string[]): string {
  return `[${texts.map(goQuote).join(" ")}]`;
}

export function goQuoteCharacter(character: string): string {
  if (character === "'") {
    return "'\\''";
  }
  return `'${character === '"' ? character : escaped(character)}'`;
}

/** Bytes that are not UTF-8 become \xhh, one by one. */
export function goQuoteBytes(bytes: Uint8Array): string {
  return goQuote(textOfBytes(bytes));
}

function escaped(character: string): string {
  const code = character.codePointAt(0) ?? 0;
  const short = shortEscapes.get(code);
  if (short !== undefined) {
    return short;
  }
  if (isSurrogate(code)) {
    const byte = escapedByte(code);
    return byte < 0 ? "\uFFFD" : `\\x${hex(byte, 2)}`;
  }
  if (printable.test(character)) {
    return character;
  }
  if (code < 0x20 || code === 0x7f) {
    return `\\x${hex(code, 2)}`;
  }
  return code > 0xffff ? `\\U${hex(code, 8)}` : `\\u${hex(code, 4)}`;
}

function hex(value: number, digits: number): string {
  return value.toString(16).padStart(digits, "0");
}
