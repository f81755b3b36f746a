// Serializes JSON that is too large to build in one turn. Lists and values are computed lazily
// while they are written, and the text is produced in pieces.

import { required, unreachable } from "../base/assert.ts";
import { atOnce, type Gradual } from "../base/gradual.ts";
import { goJson } from "./go-json.ts";

/**
 * Consecutive small items of a list are serialized together, because a piece has a fixed cost. A
 * batch has about `batchLength` characters, judging by the previous one, and at most
 * `maxBatchItems`.
 */
const batchLength = 1024;
const maxBatchItems = 64;

/** What `GradualList.reader` returns after the last item. */
const endOfList = Symbol("end of list");

export class GradualList<Item> {
  readonly itemsPerStep: number;
  readonly #items: Iterable<Item>;
  readonly #make: (item: Item) => unknown;

  /**
   * `make` is called once per item, possibly in a later turn, so it sees the state at that time. It
   * returns undefined to omit the item. `itemsPerStep` is for items that always take little time.
   */
  constructor(items: Iterable<Item>, make: (item: Item) => unknown, itemsPerStep = 1) {
    this.itemsPerStep = itemsPerStep;
    this.#items = items;
    this.#make = make;
  }

  /** Returns a function that makes the next item. That is cheaper than resuming a generator. */
  reader(): () => unknown {
    const items = this.#items[Symbol.iterator]();
    return () => {
      const item = items.next();
      return item.done === true ? endOfList : this.#make(item.value);
    };
  }

  /** Builds the whole list at once, for JSON.stringify. */
  toJSON(): readonly unknown[] {
    return Array.from(this.#items, (item) => this.#make(item)).filter(
      (member) => member !== undefined,
    );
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
  for (const key in value) {
    if (isMadeLater(value[key as keyof object])) {
      return true;
    }
  }
  return isMadeLater(value);
}

function isMadeLater(value: unknown): boolean {
  return (
    typeof value === "object" &&
    (value instanceof GradualList || value instanceof GradualValue || value instanceof EncodedJson)
  );
}

/**
 * Yields the same text as `goJson`, in pieces of at most one batch of list items. Yields "" while a
 * value is being computed.
 */
export function* jsonPieces(value: unknown, indent = ""): Generator<string> {
  const writer = new JsonWriter(indent);
  yield writer.begin(value);
  while (!writer.isDone) {
    yield writer.step();
  }
}

/** A list or an object whose opening bracket has been written. */
interface Container {
  readonly depth: number;
  isEmpty: boolean;
}

interface OpenList extends Container {
  readonly kind: "list";
  readonly next: () => unknown;
  readonly itemsPerStep: number;
  /** The items that have been made, but not written. */
  batch: unknown[];
  batchItems: number;
}

interface OpenObject extends Container {
  readonly kind: "object";
  readonly value: Readonly<Record<string, unknown>>;
  /** The keys that remain to be written, last first. */
  readonly keys: string[];
}

interface OpenSearch {
  readonly kind: "search";
  readonly depth: number;
  readonly work: Gradual<unknown>;
}

/** Keeps its own stack, because nested generators would pass every piece through each level. */
class JsonWriter {
  readonly #indent: string;
  readonly #open: (OpenList | OpenObject | OpenSearch)[] = [];
  /** A line break and the indentation for each depth. */
  readonly #newLines: string[] = [];

  constructor(indent: string) {
    this.#indent = indent;
  }

  get isDone(): boolean {
    return this.#open.length === 0;
  }

  /** Returns the text of a value up to its first lazy part. */
  begin(value: unknown, depth = 0): string {
    if (!isGradual(value)) {
      return this.#plain(value, depth);
    }
    if (value instanceof EncodedJson) {
      return value.text;
    }
    if (value instanceof GradualValue) {
      this.#open.push({ kind: "search", depth, work: value.find() });
      return "";
    }
    if (value instanceof GradualList) {
      const { itemsPerStep } = value;
      const next = value.reader();
      this.#open.push({
        kind: "list",
        depth,
        isEmpty: true,
        next,
        itemsPerStep,
        batch: [],
        batchItems: 1,
      });
      return "[";
    }
    const members = value as OpenObject["value"];
    const keys = Object.keys(members).reverse();
    this.#open.push({ kind: "object", depth, isEmpty: true, value: members, keys });
    return "{";
  }

  /** Continues the innermost unfinished value. */
  step(): string {
    const open = required(this.#open.at(-1), "an unfinished JSON value");
    switch (open.kind) {
      case "list":
        return this.#continueList(open);
      case "object":
        return this.#continueObject(open);
      case "search":
        return this.#continueSearch(open);
      default:
        return unreachable(open);
    }
  }

  #continueSearch({ work, depth }: OpenSearch): string {
    const part = work.next();
    if (part.done !== true) {
      return "";
    }
    this.#open.pop();
    return this.begin(part.value, depth);
  }

  /** Makes the next items. The batch is written when it is full, or before a lazy item. */
  #continueList(list: OpenList): string {
    for (let left = list.itemsPerStep; left > 0; left--) {
      const item = list.next();
      if (item === endOfList) {
        return this.#writeBatch(list) + this.#close(list, "]");
      }
      if (isGradual(item)) {
        return this.#writeBatch(list) + this.#separator(list) + this.begin(item, list.depth + 1);
      }
      if (item !== undefined && list.batch.push(item) >= list.batchItems) {
        return this.#writeBatch(list);
      }
    }
    return "";
  }

  #writeBatch(list: OpenList): string {
    const { batch } = list;
    if (batch.length === 0) {
      return "";
    }
    list.batch = [];
    const text =
      batch.length === 1
        ? this.#separator(list) + this.#plain(batch[0], list.depth + 1)
        : this.#members(list, batch);
    const fitting = Math.floor((batch.length * batchLength) / text.length);
    list.batchItems = Math.max(1, Math.min(fitting, 2 * list.batchItems, maxBatchItems));
    return text;
  }

  /** Writes the members up to the next lazy one, and begins that. */
  #continueObject(object: OpenObject): string {
    const { keys, value, depth } = object;
    const plain: [string, unknown][] = [];
    let key = keys.pop();
    while (key !== undefined && !isGradual(value[key])) {
      if (value[key] !== undefined) {
        plain.push([key, value[key]]);
      }
      key = keys.pop();
    }
    const text = plain.length === 0 ? "" : this.#members(object, Object.fromEntries(plain));
    if (key === undefined) {
      return text + this.#close(object, "}");
    }
    const colon = this.#indent === "" ? ":" : ": ";
    return text + this.#separator(object) + goJson(key) + colon + this.begin(value[key], depth + 1);
  }

  /** Adds the members of a plain object, or the items of an array, to the container. */
  #members(container: Container, plain: object): string {
    const text = this.#plain(plain, container.depth);
    return this.#separator(container) + this.#unwrap(text, container.depth, 1);
  }

  /** Serializing the value inside `depth` lists is faster than indenting its lines afterwards. */
  #plain(value: unknown, depth: number): string {
    if (this.#indent === "") {
      return goJson(value);
    }
    let wrapped = value;
    for (let level = 0; level < depth; level++) {
      wrapped = [wrapped];
    }
    return this.#unwrap(goJson(wrapped, this.#indent), 0, depth);
  }

  /**
   * Removes `levels` pairs of brackets, with their white space, from the text of a value at
   * `depth`.
   */
  #unwrap(text: string, depth: number, levels: number): string {
    let start = 0;
    let end = text.length;
    for (let level = depth; level < depth + levels; level++) {
      start += 1 + this.#newLine(level + 1).length;
      end -= 1 + this.#newLine(level).length;
    }
    return text.slice(start, end);
  }

  #separator(container: Container): string {
    const comma = container.isEmpty ? "" : ",";
    container.isEmpty = false;
    return comma + this.#newLine(container.depth + 1);
  }

  #close({ isEmpty, depth }: Container, bracket: string): string {
    this.#open.pop();
    return isEmpty ? bracket : this.#newLine(depth) + bracket;
  }

  #newLine(depth: number): string {
    this.#newLines[depth] ??= this.#indent === "" ? "" : `\n${this.#indent.repeat(depth)}`;
    return this.#newLines[depth];
  }
}
