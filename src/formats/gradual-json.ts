// Serializes JSON that is too large to build in one turn. Lists and values are computed lazily
// while they are written, and the text is produced in pieces.

import { unreachable } from "../base/assert.ts";
import { atOnce, type Gradual } from "../base/gradual.ts";
import { goJson } from "./go-json.ts";

/**
 * Consecutive small items of a list are serialized together, because a piece has a fixed cost. A
 * batch has about `batchLength` characters, judging by the previous one, and at most
 * `maxBatchItems`. JSON.stringify starts again when its text outgrows 8 KiB.
 */
const batchLength = 6000;
const maxBatchItems = 64;
/** A text of at least this length is output separately, because concatenation would copy it. */
const minOwnPieceLength = 256;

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

/**
 * Like a `GradualList`, but a list that needs only one step is made at once. No item may be lazy.
 */
export function gradualIfLong<Item>(
  items: readonly Item[],
  make: (item: Item) => unknown,
  itemsPerStep: number,
): object {
  return items.length > itemsPerStep
    ? new GradualList(items, make, itemsPerStep)
    : items.map((item) => make(item)).filter((member) => member !== undefined);
}

/**
 * A list of strings without spaces, such as subjects. It is written without creating a string for
 * each item.
 */
export class GradualWords {
  readonly lines: Iterable<string>;

  /** Each line has one or more words with a space between them. One line is read in each step. */
  constructor(lines: Iterable<string>) {
    this.lines = lines;
  }

  /** Builds the whole list at once, for JSON.stringify. */
  toJSON(): readonly string[] {
    return wordsOf(this.lines);
  }
}

/** Splits the lines of a `GradualWords`. */
export function wordsOf(lines: Iterable<string>): readonly string[] {
  let text = "";
  for (const line of lines) {
    text = text === "" ? line : `${text} ${line}`;
  }
  if (text.includes(" ")) {
    return text.split(" ");
  }
  // Most clients have one subscription, and `split` is slow even then.
  return text === "" ? [] : [text];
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
    return value instanceof GradualList || value instanceof GradualWords ? value.toJSON() : value;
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
    (value instanceof GradualList ||
      value instanceof GradualWords ||
      value instanceof GradualValue ||
      value instanceof EncodedJson)
  );
}

/**
 * Yields the same text as `goJson`, in pieces of at most one batch of list items. Yields "" while a
 * value is being computed.
 */
export function* jsonPieces(value: unknown, indent = ""): Generator<string> {
  const writer = new JsonWriter(indent);
  writer.begin(value);
  yield writer.takePiece();
  while (!writer.isDone) {
    writer.step();
    yield writer.takePiece();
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

interface OpenWords extends Container {
  readonly kind: "words";
  readonly lines: Iterator<string>;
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
  readonly #open: (OpenList | OpenWords | OpenObject | OpenSearch)[] = [];
  /** The text that was written but not taken: finished pieces, followed by `#tail`. */
  readonly #pieces: string[] = [];
  #tail = "";
  /** A line break and the indentation for each depth. */
  readonly #newLines: string[] = [];

  constructor(indent: string) {
    this.#indent = indent;
  }

  get isDone(): boolean {
    return this.#open.length === 0 && this.#pieces.length === 0 && this.#tail === "";
  }

  takePiece(): string {
    const piece = this.#pieces.shift();
    if (piece !== undefined) {
      return piece;
    }
    const tail = this.#tail;
    this.#tail = "";
    return tail;
  }

  /** Writes a value up to its first lazy part. */
  begin(value: unknown, depth = 0): void {
    if (!isGradual(value)) {
      this.#write(this.#plain(value, depth));
    } else if (value instanceof EncodedJson) {
      this.#write(value.text);
    } else if (value instanceof GradualValue) {
      this.#open.push({ kind: "search", depth, work: value.find() });
    } else if (value instanceof GradualWords) {
      const lines = value.lines[Symbol.iterator]();
      this.#open.push({ kind: "words", depth, isEmpty: true, lines });
      this.#write("[");
    } else if (value instanceof GradualList) {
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
      this.#write("[");
    } else {
      const members = value as OpenObject["value"];
      const keys = Object.keys(members).reverse();
      this.#open.push({ kind: "object", depth, isEmpty: true, value: members, keys });
      this.#write("{");
    }
  }

  /** Continues the innermost unfinished value, unless earlier text has yet to be taken. */
  step(): void {
    const open = this.#open.at(-1);
    if (open === undefined || this.#pieces.length > 0) {
      return;
    }
    switch (open.kind) {
      case "list":
        this.#continueList(open);
        break;
      case "words":
        this.#continueWords(open);
        break;
      case "object":
        this.#continueObject(open);
        break;
      case "search":
        this.#continueSearch(open);
        break;
      default:
        unreachable(open);
    }
  }

  #write(text: string): void {
    if (text.length < minOwnPieceLength) {
      this.#tail += text;
    } else {
      this.#pieces.push(this.#tail, text);
      this.#tail = "";
    }
  }

  #continueSearch({ work, depth }: OpenSearch): void {
    const part = work.next();
    if (part.done === true) {
      this.#open.pop();
      this.begin(part.value, depth);
    }
  }

  #continueWords(words: OpenWords): void {
    const line = words.lines.next();
    if (line.done === true) {
      this.#close(words, "]");
    } else {
      this.#separate(words);
      this.#write(goJson(line.value).replaceAll(" ", `",${this.#newLine(words.depth + 1)}"`));
    }
  }

  /** Makes the next items. The batch is written when it is full, or before a lazy item. */
  #continueList(list: OpenList): void {
    for (let left = list.itemsPerStep; left > 0; left--) {
      const item = list.next();
      if (item === endOfList) {
        this.#writeBatch(list);
        this.#close(list, "]");
        return;
      }
      if (isGradual(item)) {
        this.#writeBatch(list);
        this.#separate(list);
        this.begin(item, list.depth + 1);
        return;
      }
      if (item !== undefined && list.batch.push(item) >= list.batchItems) {
        this.#writeBatch(list);
        return;
      }
    }
  }

  #writeBatch(list: OpenList): void {
    const { batch } = list;
    if (batch.length === 0) {
      return;
    }
    list.batch = [];
    const length = this.#writeMembers(list, batch);
    const fitting = Math.floor((batch.length * batchLength) / length);
    list.batchItems = Math.max(1, Math.min(fitting, 2 * list.batchItems, maxBatchItems));
  }

  /** Writes the members up to the next lazy one, and begins that. */
  #continueObject(object: OpenObject): void {
    const { keys, value, depth } = object;
    const plain: [string, unknown][] = [];
    let key = keys.pop();
    while (key !== undefined && !isGradual(value[key])) {
      if (value[key] !== undefined) {
        plain.push([key, value[key]]);
      }
      key = keys.pop();
    }
    if (plain.length > 0) {
      this.#writeMembers(object, Object.fromEntries(plain));
    }
    if (key === undefined) {
      this.#close(object, "}");
    } else {
      this.#separate(object);
      this.#write(goJson(key) + (this.#indent === "" ? ":" : ": "));
      this.begin(value[key], depth + 1);
    }
  }

  /**
   * Adds the members of a plain object, or the items of an array, to the container. Returns the
   * length of their text.
   */
  #writeMembers(container: Container, plain: object): number {
    const text = this.#unwrap(this.#plain(plain, container.depth), container.depth, 1);
    this.#separate(container);
    this.#write(text);
    return text.length;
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

  #separate(container: Container): void {
    this.#write((container.isEmpty ? "" : ",") + this.#newLine(container.depth + 1));
    container.isEmpty = false;
  }

  #close({ isEmpty, depth }: Container, bracket: string): void {
    this.#open.pop();
    this.#write(isEmpty ? bracket : this.#newLine(depth) + bracket);
  }

  #newLine(depth: number): string {
    this.#newLines[depth] ??= this.#indent === "" ? "" : `\n${this.#indent.repeat(depth)}`;
    return this.#newLines[depth];
  }
}
