// Computes the configuration digest. It covers only the values, encoded as nats-server encodes
// them, so that a file has the same digest in both servers.

import type { Gradual } from "../../base/gradual.ts";
import { utf8Bytes } from "../../base/text.ts";
import { goJson } from "../../formats/go-json.ts";
import type { Crypto } from "../../ports/crypto.ts";
import { type ConfigEntries, type ConfigNode, takeText } from "./tree.ts";

const firstSize = 4096;
const quoteSign = 0x22;
const longestEscape = 6;
/**
 * Classifies ASCII characters in a string: 1 is copied, 2 is escaped for HTML safety, 0 needs the
 * general escaping path.
 */
const forms: Uint8Array = Uint8Array.from({ length: 128 }, (_, code) => {
  const char = String.fromCharCode(code);
  if ("<>&".includes(char)) {
    return 2;
  }
  return code < 0x20 || char === '"' || char === "\\" ? 0 : 1;
});

const forHtml: Readonly<Record<number, readonly number[]>> = Object.fromEntries(
  [..."<>&"].map((char) => [char.charCodeAt(0), [...utf8Bytes(goJson(char).slice(1, -1))]]),
);

export function* digestOf(entries: ConfigEntries, crypto: Pick<Crypto, "sha256">): Gradual<string> {
  const json = new JsonBytes();
  yield* writeMap(entries, json);
  json.raw("\n");
  const hash = crypto.sha256(json.bytes());
  return `sha256:${[...hash].map((byte) => byte.toString(16).padStart(2, "0")).join("")}`;
}

/** Writes a scalar at once. For an array or a map, it returns the steps that write it. */
function write(node: ConfigNode, json: JsonBytes): Gradual<void> | null {
  const { content } = node;
  if (node.isText) {
    json.text(takeText(node) ?? "");
    return null;
  }
  switch (content.kind) {
    case "string":
    case "date":
      json.text(content.text);
      break;
    case "null":
      json.text(content.kind);
      break;
    case "float":
      writeFloat(content.value, content.written, json);
      break;
    case "array":
      return writeItems(content.items, json);
    case "map":
      return writeMap(content.entries, json);
    default:
      json.raw(String(content.value));
  }
  return null;
}

/** nats-server treats an integer with an exponent as a string. */
function writeFloat(value: number, written: string | null, json: JsonBytes): void {
  if (written !== null && /^[0-9]+e/i.test(written)) {
    json.text(written);
  } else {
    json.raw(Object.is(value, -0) ? "-0" : String(value));
  }
}

function* writeItems(items: readonly ConfigNode[], json: JsonBytes): Gradual<void> {
  let separator = "[";
  for (const item of items) {
    json.raw(separator);
    const steps = write(item, json);
    if (steps !== null) {
      yield* steps;
    }
    separator = ",";
  }
  json.raw(items.length === 0 ? "[]" : "]");
}

/** Writes the entries sorted by the UTF-8 bytes of their keys. */
function* writeMap(entries: ConfigEntries, json: JsonBytes): Gradual<void> {
  let separator = "{";
  for (const node of sorted(entries)) {
    json.raw(separator);
    json.text(node.key);
    json.raw(":");
    const steps = write(node, json);
    if (steps !== null) {
      yield* steps;
    }
    separator = ",";
  }
  json.raw(entries.length === 0 ? "{}" : "}");
  yield;
}

/** Skips the sort if the keys are already in order, which is common. */
function sorted(nodes: ConfigEntries): ConfigEntries {
  const isSorted = nodes.every((node, index) => {
    const next = nodes[index + 1];
    return next === undefined || compareBytes(node.key, next.key) < 0;
  });
  return isSorted ? nodes : nodes.toSorted((one, other) => compareBytes(one.key, other.key));
}

/** Compares two strings in the order of their UTF-8 encodings. */
function compareBytes(a: string, b: string): number {
  const shared = Math.min(a.length, b.length);
  for (let index = 0; index < shared; index++) {
    const difference = byteOrder(a.charCodeAt(index)) - byteOrder(b.charCodeAt(index));
    if (difference !== 0) {
      return difference;
    }
  }
  return a.length - b.length;
}

/**
 * Surrogates encode the highest code points, so in UTF-8 order they sort after all other code
 * units.
 */
function byteOrder(unit: number): number {
  return unit >= 0xd800 && unit < 0xe000 ? unit + 0x2800 : unit;
}

/** Writes JSON incrementally as UTF-8 into a growing buffer. */
class JsonBytes {
  #bytes: Uint8Array = new Uint8Array(firstSize);
  #length = 0;

  bytes(): Uint8Array {
    return this.#bytes.subarray(0, this.#length);
  }

  /** Appends ASCII text, such as punctuation or a number, without escaping. */
  raw(text: string): void {
    this.#reserve(text.length);
    for (let index = 0; index < text.length; index++) {
      this.#bytes[this.#length++] = text.charCodeAt(index);
    }
  }

  text(text: string): void {
    this.#reserve(text.length * longestEscape + 2);
    const bytes = this.#bytes;
    let at = this.#length;
    bytes[at++] = quoteSign;
    for (let index = 0; index < text.length; index++) {
      const code = text.charCodeAt(index);
      const form = code < 128 ? forms[code] : 0;
      if (form === 1) {
        bytes[at++] = code;
      } else if (form === 2) {
        for (const byte of forHtml[code] ?? []) {
          bytes[at++] = byte;
        }
      } else {
        this.#append(utf8Bytes(goJson(text.toWellFormed())));
        return;
      }
    }
    bytes[at++] = quoteSign;
    this.#length = at;
  }

  #append(piece: Uint8Array): void {
    this.#reserve(piece.length);
    this.#bytes.set(piece, this.#length);
    this.#length += piece.length;
  }

  #reserve(count: number): void {
    const needed = this.#length + count;
    if (needed > this.#bytes.length) {
      const grown = new Uint8Array(Math.max(needed, this.#bytes.length * 2));
      grown.set(this.#bytes.subarray(0, this.#length));
      this.#bytes = grown;
    }
  }
}
