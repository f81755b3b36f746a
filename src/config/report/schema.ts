// Generates a JSON schema of the configuration for editors. The schema is derived by probing the
// loader with sample values for each key, to find the types, words and nested keys that it accepts
// and the errors that it reports.

import { atOnce } from "../../base/gradual.ts";
import { Diagnostics } from "../sections/diagnostics.ts";
import { decodeTopLevel, topLevelKeys } from "../sections/top-level.ts";
import { Lexer } from "../syntax/lexer.ts";
import { type ConfigContent, nodeOf } from "../syntax/tree.ts";

export interface Schema {
  readonly $schema?: string;
  readonly $defs?: Readonly<Record<string, Schema>>;
  readonly $ref?: string;
  readonly description?: string;
  readonly anyOf?: readonly Schema[];
  readonly type?: string | readonly string[];
  readonly enum?: readonly string[];
  readonly items?: Schema;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly additionalProperties?: Schema | false;
}

type KeyTable = Readonly<Record<string, unknown>>;

/**
 * The position of a value in the configuration. `around` wraps a value in an otherwise empty
 * configuration at that position.
 */
interface KeyContext {
  readonly topKey: string;
  readonly key: string;
  readonly around: (content: ConfigContent) => ConfigContent;
}

/** The loader's response to a sample value. */
interface ProbeResult {
  /** The loader's description of the expected value, or null if it accepted this kind of value. */
  readonly takes: string | null;
  /** The first error for the value, or "" if there is none. */
  readonly reason: string;
  /**
   * The key table that decoded the value. Null if the value is not a block or the block has
   * arbitrary keys.
   */
  readonly table: KeyTable | null;
}

const source = { path: "", lines: new Lexer("").lines };
const token = new Lexer("").next();
const unsupported = /\bis not supported\b.*/;
const nothing: ConfigContent = { kind: "null" };
const emptyList: ConfigContent = { kind: "array", items: [] };
const freeKey = "a";
const include: Schema = {
  type: "string",
  description: "path of another configuration file whose keys are included here",
};

/** One sample of each scalar type that most keys of that type accept. */
const scalars: readonly (readonly [type: string, sample: ConfigContent])[] = [
  ["boolean", { kind: "boolean", value: true, written: "true" }],
  ["integer", { kind: "integer", value: 7n, written: "7" }],
  ["number", { kind: "float", value: 1.5, written: "1.5" }],
  ["string", text("a.b")],
];
/** Additional samples for keys that accept only strings of a certain form. */
const formedTexts: readonly string[] = [
  "10s",
  "7",
  "10G",
  "127.0.0.1:4222",
  "MEMORY",
  "s2_fast",
  "enable",
];

function text(value: string): ConfigContent {
  return { kind: "string", text: value };
}

function block(key: string, content: ConfigContent): ConfigContent {
  return { kind: "map", entries: [nodeOf(content, source, token, key, false)] };
}

export function configSchema(): Schema {
  return new SchemaBuilder().make();
}

class SchemaBuilder {
  /**
   * The definition name of each key table, so that blocks decoded by the same table share one
   * definition.
   */
  readonly #names: Map<KeyTable, string> = new Map();
  readonly #definitions: Record<string, Schema> = {};

  make(): Schema {
    const keys = topLevelKeys.toSorted();
    const properties = keys.map((key) => {
      const context: KeyContext = { topKey: key, key, around: (content) => content };
      return [key, this.#valueAt(context)] as const;
    });
    return {
      $schema: "https://json-schema.org/draft/2020-12/schema",
      type: "object",
      properties: { include, ...Object.fromEntries(properties) },
      additionalProperties: false,
      $defs: this.#definitions,
    };
  }

  #valueAt(context: KeyContext): Schema {
    const { takes, reason } = probe(nothing, context);
    const notSupported = unsupported.exec(reason || probe(text("a.b"), context).reason)?.[0];
    if (notSupported !== undefined) {
      return { description: notSupported };
    }
    if (isIgnored(context)) {
      return {};
    }
    const description = takes ?? probe(text("?"), context).takes ?? "";
    const forms = [
      ...scalarsAt(context, description),
      ...this.#blockAt(context),
      ...this.#listAt(context),
    ];
    const [only = { type: "string" }, ...others] = forms;
    return {
      ...(description === "" ? {} : { description }),
      ...(others.length === 0 ? only : { anyOf: forms }),
    };
  }

  #blockAt(context: KeyContext): readonly Schema[] {
    const { takes, table } = probe(block(freeKey, text("a")), context);
    if (takes !== null) {
      return [];
    }
    return table === null
      ? [{ type: "object", additionalProperties: this.#valueAt(below(context, freeKey)) }]
      : [{ $ref: `#/$defs/${this.#definitionOf(table, context)}` }];
  }

  #definitionOf(table: KeyTable, context: KeyContext): string {
    const known = this.#names.get(table);
    if (known !== undefined) {
      return known;
    }
    const taken = new Set(this.#names.values());
    const base = context.key === freeKey ? "account" : context.key;
    const name = taken.has(base) ? `${context.topKey}_${base}_${taken.size}` : base;
    this.#names.set(table, name);
    const byReader = new Map<unknown, Schema>();
    const properties: Record<string, Schema> = { include };
    for (const [key, reader] of Object.entries(table)) {
      const schema = byReader.get(reader) ?? this.#valueAt(below(context, key));
      byReader.set(reader, schema);
      properties[key] = schema;
    }
    this.#definitions[name] = { type: "object", properties, additionalProperties: false };
    return name;
  }

  #listAt(context: KeyContext): readonly Schema[] {
    if (probe(emptyList, context).takes !== null) {
      return [];
    }
    const { around, key } = context;
    const items = this.#valueAt({
      ...context,
      around: (content) =>
        around({ kind: "array", items: [nodeOf(content, source, token, key, true)] }),
    });
    return [{ type: "array", items }];
  }
}

function below(context: KeyContext, key: string): KeyContext {
  return { ...context, key, around: (content) => context.around(block(key, content)) };
}

/** Returns true if the loader accepts any value at this position. */
function isIgnored(context: KeyContext): boolean {
  const samples = [scalars[0]?.[1] ?? nothing, block(freeKey, nothing), emptyList];
  const results = samples.map((sample) => probe(sample, context));
  return results.every(({ takes, table }) => takes === null && table === null);
}

/**
 * Returns the schemas of the scalars accepted at a position. A key that accepts any string also
 * accepts numbers.
 */
function scalarsAt(context: KeyContext, description: string): readonly Schema[] {
  const isTaken = (content: ConfigContent): boolean => probe(content, context).takes === null;
  const types = scalars.filter(([, sample]) => isTaken(sample)).map(([type]) => type);
  const isText = types.includes("string") || formedTexts.some((one) => isTaken(text(one)));
  const words = isText ? [] : wordsIn(description).filter((word) => isTaken(text(word)));
  const named = types
    .filter((type) => type !== "string" && (type !== "integer" || !types.includes("number")))
    .concat(isText ? ["string"] : []);
  const [only] = named;
  return [
    ...(only === undefined ? [] : [{ type: named.length === 1 ? only : named }]),
    ...(words.length === 0 ? [] : [{ enum: words }]),
  ];
}

/** Splits a description such as "a, b or c" into candidate enum values. */
function wordsIn(description: string): readonly string[] {
  return description.split(/, | or /).map((word) => word.replace(/^"(.*)"$/, "$1"));
}

function probe(content: ConfigContent, { topKey, around }: KeyContext): ProbeResult {
  const diagnostics = new Diagnostics();
  let table: KeyTable | null = null;
  diagnostics.onKeys = (entries, keys): void => {
    if (content.kind === "map" && entries === content.entries) {
      table = keys;
    }
  };
  atOnce(decodeTopLevel([nodeOf(around(content), source, token, topKey, false)], diagnostics));
  const reasons = diagnostics.errors
    .filter(({ node }) => node.content === content)
    .map(({ reason }) => reason);
  const takes = reasons.map(
    (reason) => / takes (.+)/.exec(reason)?.[1]?.split(", got ")[0] ?? null,
  );
  return { takes: takes.find((one) => one !== null) ?? null, reason: reasons[0] ?? "", table };
}
