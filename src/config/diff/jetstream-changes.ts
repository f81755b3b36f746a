// Compares the running JetStream options with reloaded ones, and lists the changes that a reload
// can apply and those that it must reject. The messages contain no secrets.

import { type JetStreamOptions, jetStreamKeys } from "../options/jetstream-options.ts";
import { bucketUrlOf } from "../options/tiered-storage-options.ts";
import { friendlyBytes } from "../syntax/quantity.ts";
import { keyChanges, keyRefusals } from "./key-changes.ts";
import { sameValue } from "./same-value.ts";

export interface JetStreamChange {
  readonly kind: "jetstream" | "jetstream-limits";
  /** The log line. */
  readonly text: string;
}

type SizeField = "maxMemory" | "maxStore";

const sizes: readonly (readonly [SizeField, string])[] = [
  ["maxMemory", "max_mem_store"],
  ["maxStore", "max_file_store"],
];

export function jetStreamChanges(
  old: JetStreamOptions,
  next: JetStreamOptions,
): readonly JetStreamChange[] {
  const changes: JetStreamChange[] = [];
  if (old.isEnabled !== next.isEnabled) {
    changes.push({ kind: "jetstream", text: "Reloaded: JetStream" });
  }
  for (const [field, name] of sizes) {
    const size = next[field];
    if (old.isEnabled && next.isEnabled && size !== null && size !== old[field]) {
      const text = `Reloaded: JetStream ${name} = ${friendlyBytes(size)}`;
      changes.push({ kind: "jetstream-limits", text });
    }
  }
  if (!sameValue(old.limits, next.limits)) {
    changes.push({ kind: "jetstream-limits", text: "Reloaded: JetStream limits" });
  }
  if (next.isEnabled) {
    for (const { text } of keyChanges(jetStreamKeys, old, next, "JetStream ")) {
      changes.push({ kind: "jetstream-limits", text });
    }
  }
  if (old.isEnabled && next.isEnabled && !sameValue(old.tieredStorage, next.tieredStorage)) {
    changes.push({ kind: "jetstream-limits", text: "Reloaded: JetStream tiered_storage" });
  }
  return changes;
}

/** Returns one message for each change that needs a restart. */
export function jetStreamRefusals(
  old: JetStreamOptions,
  next: JetStreamOptions,
): readonly string[] {
  const refusals = old.isEnabled ? [...storeRefusals(old, next), ...sizeRefusals(old, next)] : [];
  const fixed = keyRefusals(jetStreamKeys, old, next, next.isEnabled).map(({ text }) => text);
  return [...refusals, ...bucketRefusals(old, next), ...fixed];
}

function bucketRefusals(old: JetStreamOptions, next: JetStreamOptions): readonly string[] {
  const [before, after] = [old, next].map(({ tieredStorage: tier }) =>
    tier === null ? "none" : `${bucketUrlOf(tier)} at ${tier.endpoint ?? "the default endpoint"}`,
  );
  return old.isEnabled && next.isEnabled && before !== after
    ? [`config reload not supported for the bucket of tiered_storage: old=${before}, new=${after}`]
    : [];
}

function storeRefusals(old: JetStreamOptions, next: JetStreamOptions): readonly string[] {
  if (old.storeDir === next.storeDir || (next.storeDir === null && !next.isEnabled)) {
    return [];
  }
  const what = next.storeDir === null ? "storage dir" : "storage directory";
  return [`config reload not supported for jetstream ${what}`];
}

function sizeRefusals(old: JetStreamOptions, next: JetStreamOptions): readonly string[] {
  const texts = new Set<string>();
  for (const [field] of sizes) {
    const before = old[field];
    const after = next[field];
    if (before === after) {
      continue;
    }
    if (before === null) {
      texts.add("dynamic max memory and store");
    } else if (after !== null && after < before) {
      texts.add("decreasing jetstream max memory and store");
    } else if (after === null && next.isEnabled) {
      texts.add("max memory and max store");
    }
  }
  return [...texts].map((text) => {
    const what = text.startsWith("decreasing") ? text : `jetstream ${text}`;
    return `config reload not supported for ${what}`;
  });
}
