// Serializes JSON that is too large to build in one turn. Lists and values are computed lazily while they are written, and the
// text is produced in pieces.

import { atOnce, type Gradual } from "../base/gradual.ts";
import { goJson } from "./go-json.ts";

export class GradualList<Item> {
  readonly #items: Iterable<Item>;
  readonly #make: (item: Item) => unknown;

  /**
   * `make` is called once per item, possibly in a later turn, so it sees the state at that time. It returns undefined to omit the
   * item.
   */
  constructor(items: Iterable<Item>, make: (item: Item) => unknown) {
    this.#items = items;
    this.#make = make;
  }

  *[Symbol.iterator](): Generator<unknown> {
    for (const item of this.#items) {
      yield this.#make(item);
    }
  }

  /** Builds the whole list at once, for JSON.stringify. */
  toJSON(): readonly unknown[] {
    return [...this].filter((member) => member !== undefined);
  }
}

export class GradualValue {
  readonly #find: () => Gradual<unknown>;

  /** `find` is called when the value is written. */
  constructor(find: () => Gradual<unknown>) {
    this.#find = find;
  }

  find(): Gradual<unknown> {
    return this.#find();
  }

  /** Computes the whole value at once, for JSON.stringify. */
  toJSON(): unknown {
    const value = atOnce(this.#find());
    return value instanceof GradualList ? value.toJSON() : value;
  }
}

/** JSON text that was built in steps beforehand. It is written as it is, without indentation. */
export class EncodedJson {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/** Returns whether the value, or one of its direct properties, is computed lazily. */
export function isGradual(value: unknown): boolean {
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    return false;
  }
  return isMadeLater(value) || Object.values(value).some(isMadeLater);
}

function isMadeLater(value: unknown): boolean {
  return (
    value instanceof GradualList || value instanceof GradualValue || value instanceof EncodedJson
  );
}

/** Yields the same text as `goJson`, in pieces of at most one list element. Yields "" while a value is being computed. */
export function* jsonPieces(value: unknown, indent = "", margin = ""): Generator<string> {
  if (value instanceof GradualValue) {
    yield* jsonPieces(yield* found(value), indent, margin);
    return;
  }
  if (value instanceof EncodedJson) {
    yield value.text;
    return;
  }
  if (!isGradual(value)) {
    yield goJson(value, indent).replaceAll("\n", `\n${margin}`);
    return;
  }
  const isList = value instanceof GradualList;
  const newLine = indent === "" ? "" : `\n${margin}`;
  const separator = indent === "" ? ":" : ": ";
  const members = isList ? value : Object.entries(value as object);
  let before = `${isList ? "[" : "{"}${newLine}${indent}`;
  let isEmpty = true;
  for (const member of members) {
    const [key, held] = isList ? ["", member] : (member as readonly [string, unknown]);
    if (held === undefined) {
      yield "";
      continue;
    }
    yield isList ? before : `${before}${goJson(key)}${separator}`;
    yield* jsonPieces(held, indent, `${margin}${indent}`);
    before = `,${newLine}${indent}`;
    isEmpty = false;
  }
  if (isEmpty) {
    yield isList ? "[]" : "{}";
  } else {
    yield `${newLine}${isList ? "]" : "}"}`;
  }
}

function* found(value: GradualValue): Generator<string, unknown> {
  const search = value.find();
  for (;;) {
    const part = search.next();
    if (part.done === true) {
      return part.value;
    }
    yield "";
  }
}
