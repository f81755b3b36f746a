// The digest that tells two configurations apart: over the values alone, in the form the reference digests, so that one
// file has the same digest there and here.

import type { Gradual } from "../../base/gradual.ts";
import type { Crypto } from "../../ports/crypto.ts";
import { JsonBytes } from "./json-bytes.ts";
import { type ConfigEntries, type ConfigNode, takeText } from "./tree.ts";

export function* digestOf(entries: ConfigEntries, crypto: Pick<Crypto, "sha256">): Gradual<string> {
  const json = new JsonBytes();
  yield* writeMap(entries, json);
  json.raw("\n");
  yield;
  const hash = crypto.sha256(json.bytes());
  return `sha256:${[...hash].map((byte) => byte.toString(16).padStart(2, "0")).join("")}`;
}

function* write(node: ConfigNode, json: JsonBytes): Gradual<void> {
  const { content } = node;
  if (node.isText) {
    json.text(takeText(node) ?? "");
    return;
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
      yield* writeItems(content.items, json);
      break;
    case "map":
      yield* writeMap(content.entries, json);
      yield;
      break;
    default:
      json.raw(String(content.value));
  }
}

/** A whole number with an exponent is text to the reference. */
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
    yield* write(item, json);
    separator = ",";
  }
  json.raw(items.length === 0 ? "[]" : "]");
}

/** Keys stand in the order of their bytes. */
function* writeMap(entries: ConfigEntries, json: JsonBytes): Gradual<void> {
  let separator = "{";
  for (const node of sorted(entries)) {
    json.raw(separator);
    json.text(node.key);
    json.raw(":");
    yield* write(node, json);
    separator = ",";
  }
  json.raw(entries.length === 0 ? "{}" : "}");
}

/** Most blocks have few keys, or have them in order. */
function sorted(nodes: ConfigEntries): ConfigEntries {
  const isSorted = nodes.every((node, index) => {
    const next = nodes[index + 1];
    return next === undefined || compareBytes(node.key, next.key) < 0;
  });
  return isSorted ? nodes : nodes.toSorted((one, other) => compareBytes(one.key, other.key));
}

/** As their UTF-8 would be ordered. */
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

/** UTF-8 puts halves of pairs, which stand for the highest characters, behind all others. */
function byteOrder(unit: number): number {
  return unit >= 0xd800 && unit < 0xe000 ? unit + 0x2800 : unit;
}
