// Parses tokens into the configuration tree, resolving variables and included files. The decoders
// in sections/ validate the keys and the types of their values.

import { atOnce, type Gradual } from "../../base/gradual.ts";
import { parseInteger } from "../../formats/sized-integer.ts";
import { ConfigError } from "../config-error.ts";
import type { ConfigSources, SourceFile } from "./include.ts";
import { Lexer } from "./lexer.ts";
import { readWhole } from "./scalars.ts";
import type { Token } from "./token.ts";
import {
  type ConfigContent,
  type ConfigEntries,
  type ConfigNode,
  locationOf,
  nodeOf,
  type Source,
  valueUnder,
} from "./tree.ts";

interface MapFrame {
  readonly kind: "map";
  readonly block: BlockBuilder;
}

interface ArrayFrame {
  readonly kind: "array";
  readonly items: ConfigNode[];
}

/** An unquoted bcrypt hash starts with $, but is not a variable reference. */
const bcryptHash = /^2[abxy]\$/;
/** The replacement character, which marks bytes that could not be decoded. */
const undecodable = "\ufffd";
const sizeLimit = 1_000_000;
/** The number of tokens parsed between yields, which takes a few tenths of a millisecond. */
const tokenBatchSize = 128;
/** The placeholder key under which an environment variable's text is parsed. */
const variableKey = "pk";
/**
 * A variable whose text starts a list, block, quoted string or variable is parsed as configuration.
 * Any other is one scalar.
 */
const structured = /^[[{("'$]/;
const zuluDate = /^(\d{4})-(\d\d)-(\d\d)T(\d\d):(\d\d):(\d\d)Z$/;
/** Blocks with user-defined keys, in which "include" is an ordinary key. */
const freeBlocks: ReadonlySet<string> = new Set([
  "feature_flags",
  "headers",
  "mappings",
  "maps",
  "metadata",
  "server_metadata",
]);

const maxKeysWithoutIndex = 12;

/** Throws ConfigError with a message for the operator. */
export function parseFile(path: string, sources: ConfigSources): Gradual<ConfigEntries> {
  return sources.withFile(path, (file) => parseText(file, sources));
}

export function parseText(file: SourceFile, sources: ConfigSources): Gradual<ConfigEntries> {
  return new Parser(file, sources).parse();
}

class Parser {
  readonly #file: SourceFile;
  readonly #sources: ConfigSources;
  readonly #lexer: Lexer;
  readonly #source: Source;
  readonly #isDamaged: boolean;
  readonly #top: MapFrame = { kind: "map", block: new BlockBuilder() };
  readonly #frames: (MapFrame | ArrayFrame)[] = [this.#top];
  /** The keys whose values have not been parsed yet, innermost last. */
  readonly #keys: Token[] = [];

  constructor(file: SourceFile, sources: ConfigSources) {
    this.#file = file;
    this.#sources = sources;
    this.#lexer = new Lexer(file.text);
    this.#source = { path: file.path, lines: this.#lexer.lines };
    this.#isDamaged = file.text.includes(undecodable);
  }

  *parse(): Gradual<ConfigEntries> {
    let count = 0;
    for (let token = this.#lexer.next(); token.kind !== "end"; token = this.#lexer.next()) {
      if (this.#isDamaged && token.text.includes(undecodable)) {
        this.#refuseEncoding(token);
      }
      const included = this.#add(token);
      if (included !== null) {
        yield* this.#include(included);
      }
      count++;
      if (count % tokenBatchSize === 0) {
        yield;
      }
    }
    this.#refuseLeftOverKey();
    return this.#top.block.entries();
  }

  #lineOf(token: Token): number {
    return this.#source.lines.positionOf(token).line;
  }

  /**
   * Rejects invalid UTF-8 in a token; comments may contain it. The message omits the text, which
   * may be a secret.
   */
  #refuseEncoding(token: Token): never {
    const location = locationOf({ source: this.#source, token });
    throw new ConfigError(`${location}: invalid UTF-8: save the file with UTF-8 encoding`);
  }

  /**
   * Rejects a final key without a value. A stray closing brace at the end of the file is lexed as a
   * key, and is tolerated.
   */
  #refuseLeftOverKey(): void {
    const key = this.#keys.at(-1);
    if (key !== undefined && key.text !== "}") {
      const location = locationOf({ source: this.#source, token: this.#lexer.next() });
      throw new ConfigError(`config is invalid (${location})`);
    }
  }

  /** Adds a token to the tree. Returns the token of a file to include at this point, or null. */
  #add(token: Token): Token | null {
    switch (token.kind) {
      case "key":
        this.#keys.push(token);
        return null;
      case "map start":
        this.#frames.push({ kind: "map", block: new BlockBuilder() });
        return null;
      case "array start":
        this.#frames.push({ kind: "array", items: [] });
        return null;
      case "map end":
      case "array end":
        return this.#close(token);
      case "include":
        return token;
      case "variable":
        return this.#put(token, this.#variable(token));
      default:
        return this.#put(token, contentOf(token));
    }
  }

  #close(token: Token): Token | null {
    const frame = this.#frames.pop();
    if (frame?.kind === "map") {
      return this.#put(token, { kind: "map", entries: frame.block.entries() });
    }
    return frame === undefined ? null : this.#put(token, frame);
  }

  #put(token: Token, content: ConfigContent): Token | null {
    const frame = this.#frames.at(-1) ?? this.#top;
    if (frame.kind === "array") {
      frame.items.push(this.#node(token, content, this.#keys.at(-1)?.text ?? "", true));
      return null;
    }
    const key = this.#keys.pop();
    if (key === undefined) {
      return null;
    }
    const included = isInclude(key.text) ? this.#included(key, content) : null;
    if (included === null) {
      const node = this.#node(key, content, key.text, false);
      this.#sources.onValue?.(node, frame.block.get(key.text));
      frame.block.set(node);
    }
    return included;
  }

  /**
   * Recognizes the JSON form `"include": "file"`. Returns null where "include" is an ordinary key.
   */
  #included(key: Token, content: ConfigContent): Token | null {
    const parent = this.#keys.at(-1)?.text.toLowerCase() ?? "";
    return content.kind !== "string" || freeBlocks.has(parent)
      ? null
      : { ...key, text: content.text };
  }

  /**
   * Limits a node's expanded size. Otherwise a few variables that each use the previous one twice
   * could exhaust memory.
   */
  #node(token: Token, content: ConfigContent, key: string, isItem: boolean): ConfigNode {
    const node = nodeOf(content, this.#source, token, key, isItem);
    if (node.size > sizeLimit) {
      throw new ConfigError(
        `Parse error on line ${this.#lineOf(token)}: 'More than ${sizeLimit} values.'`,
      );
    }
    return node;
  }

  #variable(token: Token): ConfigContent {
    if (bcryptHash.test(token.text)) {
      return { kind: "string", text: `$${token.text}` };
    }
    const node = this.#lookUp(token.text);
    if (node !== undefined) {
      node.isUsedVariable = true;
    }
    const content = node?.content ?? this.#fromEnvironment(token);
    if (node === undefined && content !== null) {
      this.#sources.onVariable?.(content, token.text);
    }
    if (content === null) {
      throw new ConfigError(
        `variable reference for '${token.text}' on line ${this.#lineOf(token)} can not be found`,
      );
    }
    return content;
  }

  /** Searches for a variable from the innermost map outwards. */
  #lookUp(name: string): ConfigNode | undefined {
    for (let index = this.#frames.length - 1; index >= 0; index--) {
      const frame = this.#frames[index];
      const node = frame?.kind === "map" ? frame.block.get(name) : undefined;
      if (node !== undefined) {
        return node;
      }
    }
    return undefined;
  }

  #fromEnvironment(token: Token): ConfigContent | null {
    try {
      return this.#sources.withVariable(token.text, (text) => {
        const trimmed = text.trim();
        if (!structured.test(trimmed)) {
          return contentOf(readWhole(trimmed));
        }
        const file = { path: "", text: `${variableKey}=${text}` };
        return valueUnder(variableKey, atOnce(parseText(file, this.#sources)))?.content ?? null;
      });
    } catch (error) {
      throw wrapped(
        error,
        `variable reference for '${token.text}' on line ${this.#lineOf(token)} could not be parsed: `,
      );
    }
  }

  *#include(token: Token): Gradual<void> {
    const frame = this.#frames.at(-1);
    try {
      const path = this.#sources.pathOf(token.text, this.#file.path);
      for (const node of yield* parseFile(path, this.#sources)) {
        (frame?.kind === "map" ? frame : this.#top).block.set(node);
      }
    } catch (error) {
      throw wrapped(error, `error parsing include file '${token.text}', `);
    }
  }
}

function isInclude(key: string): boolean {
  return key.length === "include".length && key.toLowerCase() === "include";
}

function wrapped(error: unknown, before: string): unknown {
  return error instanceof ConfigError
    ? new ConfigError(before + error.message, { cause: error })
    : error;
}

/** A number that is too large, or an invalid date, becomes a string. */
function contentOf({ kind, text, isCommented }: Token): ConfigContent {
  const written = isCommented ? null : text;
  switch (kind) {
    case "boolean":
      return { kind, value: /^(?:true|yes|on)$/i.test(text), written };
    case "integer": {
      const value = parseInteger(text);
      return value.ok ? { kind, value: value.value, written } : { kind: "string", text };
    }
    case "float": {
      const value = Number(text);
      return Number.isFinite(value) ? { kind, value, written } : { kind: "string", text };
    }
    case "null":
      return { kind };
    case "date":
      return isDate(text) ? { kind, text, written } : { kind: "string", text };
    default:
      return { kind: "string", text };
  }
}

function isDate(text: string): boolean {
  const parts = zuluDate.exec(text)?.slice(1).map(Number);
  if (parts === undefined) {
    return false;
  }
  const [year = 0, month = 0, day = 0, hour = 0, minute = 0, second = 0] = parts;
  return (
    month >= 1 &&
    month <= 12 &&
    day >= 1 &&
    day <= daysOf(year, month) &&
    hour < 24 &&
    minute < 60 &&
    second < 60
  );
}

function daysOf(year: number, month: number): number {
  if (month === 2) {
    return (year % 4 === 0 && year % 100 !== 0) || year % 400 === 0 ? 29 : 28;
  }
  return [4, 6, 9, 11].includes(month) ? 30 : 31;
}

/**
 * Collects the entries of a block in source order during parsing. Most blocks have few keys, so a
 * hash table is created only for large ones.
 */
class BlockBuilder {
  readonly #few: ConfigNode[] = [];
  #many: Map<string, ConfigNode> | null = null;

  get(key: string): ConfigNode | undefined {
    return this.#many === null ? this.#few[this.#find(key)] : this.#many.get(key);
  }

  /** A repeated key replaces the earlier entry and takes the later position. */
  set(node: ConfigNode): void {
    if (this.#many === null && this.#few.length === maxKeysWithoutIndex) {
      this.#many = new Map(this.#few.map((one) => [one.key, one]));
    }
    if (this.#many !== null) {
      this.#many.delete(node.key);
      this.#many.set(node.key, node);
      return;
    }
    const former = this.#find(node.key);
    if (former >= 0) {
      this.#few.splice(former, 1);
    }
    this.#few.push(node);
  }

  entries(): ConfigEntries {
    return this.#many === null ? this.#few : [...this.#many.values()];
  }

  #find(key: string): number {
    for (let index = 0; index < this.#few.length; index++) {
      if (this.#few[index]?.key === key) {
        return index;
      }
    }
    return -1;
  }
}
