// Compares two values of each key in a key table, in the order of the table's rows.

import type { KeyEffect, KeyTable } from "../options/key-table.ts";
import { sameValue } from "./same-value.ts";

/** The kind `setting` needs no action, because modules read the current options. */
export interface KeyChange {
  readonly kind: KeyEffect | "setting";
  /** The log line. */
  readonly text: string;
}

export interface Refusal {
  /** The name of the option in the message. */
  readonly name: string;
  readonly text: string;
}

/** Lists the changes that a reload applies. `prefix` precedes the key's name in the log. */
export function keyChanges<Values>(
  table: KeyTable<Values>,
  old: NoInfer<Values>,
  next: NoInfer<Values>,
  prefix = "",
): readonly KeyChange[] {
  const changes: KeyChange[] = [];
  for (const field in table) {
    const { reload, names, format, effect = "setting" } = table[field];
    if (reload === "apply" && !sameValue(old[field], next[field])) {
      const value = format === undefined ? "" : ` = ${format(next[field])}`;
      changes.push({ kind: effect, text: `Reloaded: ${prefix}${firstOf(names)}${value}` });
    }
  }
  return changes;
}

/** Lists the changes that need a restart. `isEnabled` is false if `next` disables the block. */
export function keyRefusals<Values>(
  table: KeyTable<Values>,
  old: NoInfer<Values>,
  next: NoInfer<Values>,
  isEnabled = true,
): readonly Refusal[] {
  const refusals: Refusal[] = [];
  for (const field in table) {
    const { reload, names, restartName, format } = table[field];
    const isFixed = reload === "restart" || (reload === "restart-while-enabled" && isEnabled);
    if (isFixed && !sameValue(old[field], next[field])) {
      refusals.push(refusalOf(restartName ?? firstOf(names), old[field], next[field], format));
    }
  }
  return refusals;
}

/** Without `format`, the message omits the values. */
export function refusalOf<Value>(
  name: string,
  old: Value,
  next: Value,
  format?: (value: Value) => string,
): Refusal {
  const values = format === undefined ? "" : `: old=${format(old)}, new=${format(next)}`;
  return { name, text: `config reload not supported for ${name}${values}` };
}

/** Returns the options with defaults for all keys except those that need a restart. */
export function fixedPartOf<Values, Block extends Values>(
  table: KeyTable<Values>,
  options: Block,
): Block {
  const reset: Partial<Values> = {};
  for (const field in table) {
    if (table[field].reload !== "restart") {
      reset[field] = table[field].default;
    }
  }
  return { ...options, ...reset };
}

function firstOf(names: string): string {
  return names.split(" ")[0] ?? names;
}
