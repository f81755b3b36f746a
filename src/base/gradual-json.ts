// JSON of what is too long to be made in one turn: lists whose members are made when they are written, values that take long
// to find, and the text of such a value piece by piece.

import { goJson } from "./go-json.ts";
import { atOnce, type Gradual } from "./gradual.ts";

export class GradualList<Item> {
  readonly #items: Iterable<Item>;
  readonly #make: (item: Item) => unknown;

  /**
   * `make` is called once for each item, perhaps in a later turn: it finds things as they are then, or gives undefined for
   * what is not shown.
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

  /** For who writes it in one go. */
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

  /** For who writes it in one go. */
  toJSON(): unknown {
    const value = atOnce(this.#find());
    return value instanceof GradualList ? value.toJSON() : value;
  }
}

/** Whether the value is made bit by bit, or a member of it. */
export function isGradual(value: unknown): boolean {
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    return false;
  }
  return isMadeLater(value) || Object.values(value).some(isMadeLater);
}

function isMadeLater(value: unknown): boolean {
  return value instanceof GradualList || value instanceof GradualValue;
}

/** The same text as goJson. The pieces are as long as members of the lists are, and empty while a value is being found. */
export function* jsonPieces(value: unknown, indent = "", margin = ""): Generator<string> {
  if (value instanceof GradualValue) {
    yield* jsonPieces(yield* found(value), indent, margin);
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
  const diagnostic = value.find();
  for (;;) {
    const part = diagnostic.next();
    if (part.done === true) {
      return part.value;
    }
    yield "";
  }
}
