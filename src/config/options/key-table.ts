// Defines the rows of a key table, which declares the configuration keys of one block. The type of
// the block's options, their defaults, their decoders and their comparison for a reload follow from
// the table.
//
// A table is a class with one property for each option. An object literal would not do, because
// `isolatedDeclarations` cannot derive an exported type from a literal that names functions.

import type { Diagnostics } from "../sections/diagnostics.ts";
import type { ConfigNode } from "../syntax/tree.ts";

/** A key of a block that a reload compares as a whole. */
export interface InnerKey<Value> {
  /** The spellings of the key, separated by spaces. Messages use the first. */
  readonly names: string;
  /** Throws WrongType. `former` is the default, or the value from an earlier use of the key. */
  readonly read: (node: ConfigNode, diagnostics: Diagnostics, former: Value) => Value;
  readonly default: Value;
  readonly zeroMeansDefault?: true;
}

export interface Key<Value> extends InnerKey<Value> {
  /**
   * What a reload does with a new value:
   * - `apply`: logs it. Modules read the current options.
   * - `restart`: fails.
   * - `restart-while-enabled`: fails, unless it also disables JetStream, so that the whole block
   *   can be removed.
   * - `custom`: a function in diff/ decides.
   */
  readonly reload: "apply" | "restart" | "restart-while-enabled" | "custom";
  /** The name of the option in the error of a failed reload, if that is not the key's name. */
  readonly restartName?: string;
  /** Prints the value in the messages of a reload. Without it they omit the value. */
  readonly format?: (value: Value) => string;
  /** The kind of the change, if a service must act when a new value is applied. */
  readonly effect?: KeyEffect;
}

export type KeyEffect = "authorization" | "max-payload" | "no-auth-user";

/** The options that a table declares. */
export type ValuesOf<Table> = {
  readonly [Field in keyof Table]: Table[Field] extends InnerKey<infer Value> ? Value : never;
};

export type InnerKeyTable<Values> = { readonly [Field in keyof Values]: InnerKey<Values[Field]> };
export type KeyTable<Values> = { readonly [Field in keyof Values]: Key<Values[Field]> };

export function defaultsOf<Values>(table: InnerKeyTable<Values>): Values {
  const defaults: Partial<Values> = {};
  for (const field in table) {
    defaults[field] = table[field].default;
  }
  return defaults as Values;
}

/** Prints a value as nats-server does, and null as nothing. */
export function formatPlain(value: unknown): string {
  if (typeof value !== "object" || value === null) {
    return String(value ?? "");
  }
  const pairs = Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1));
  return `map[${pairs.map(([key, entry]) => `${key}:${String(entry)}`).join(" ")}]`;
}
