// Adapts definitions to `midge dev`, where the file is edited between starts and is often the one
// that production uses.

import { isJsonObject } from "../formats/json-fields.ts";
import { type Change, isChange } from "./comparison.ts";
import type { Definition } from "./definition.ts";
import type { Difference } from "./differences.ts";
import { integerIn } from "./field-kinds.ts";
import { Reconciler, type Requester } from "./reconciler.ts";

export function isReplicated({ given }: Definition): boolean {
  return integerIn(given["num_replicas"]) > 1n;
}

export function withOneReplica(definition: Definition): Definition {
  const given = { ...definition.given, num_replicas: 1 };
  return isReplicated(definition) ? { ...definition, given } : definition;
}

/**
 * Does what `midge apply` does without `--force`, except that an unsafe difference keeps only its
 * own field unchanged. Returns a line for each difference. Failed creations are not reported.
 */
export async function applySafeUpdates(
  client: Requester,
  definitions: readonly Definition[],
): Promise<readonly string[]> {
  const reconciler = new Reconciler(client);
  const lines: string[] = [];
  const skip = (change: Change, differences: readonly Difference[], cause: string): void => {
    const parts = differences.map(
      ({ field, current, defined }) => `${field} is ${current}, not ${defined}`,
    );
    lines.push(`${change.definition.label} was not updated: ${parts.join("; ")} (${cause})`);
  };
  // Returns the differences that it has reported.
  const skipUnsafe = (change: Change): readonly Difference[] => {
    const unsafe = differencesIn(change).filter(({ risk }) => risk !== null);
    for (const difference of unsafe) {
      skip(
        change,
        [difference],
        `the update ${difference.risk}, so it needs "midge apply --force"`,
      );
    }
    return unsafe;
  };
  const safe = (await reconciler.compare(definitions)).map((one) =>
    isChange(one) ? without(one.definition, skipUnsafe(one)) : one.definition,
  );
  // The safety of one field can depend on another, which now keeps its stored value.
  const changes = (await reconciler.compare(safe))
    .filter(isChange)
    .filter((change) => skipUnsafe(change).length === 0);
  const outcomes = await reconciler.perform(changes, safe, (text) => lines.push(text));
  for (const { change, failure, returned } of outcomes) {
    const differences = differencesIn(change);
    if (differences.length > 0 && failure !== null) {
      skip(change, differences, failure.description);
    } else if (differences.length > 0) {
      const parts = differences.map(
        ({ field, current, defined }) => `${field}: ${current} -> ${defined}`,
      );
      lines.push(`updated ${change.definition.label}: ${parts.join("; ")}`);
    }
    if (returned !== undefined) {
      lines.push(returned);
    }
  }
  return lines;
}

function differencesIn(change: Change): readonly Difference[] {
  return change.kind === "different" ? change.differences : [];
}

function without(definition: Definition, differences: readonly Difference[]): Definition {
  const skipped = new Set(differences.map(({ field }) => field));
  const { metadata, ...fields } = definition.given;
  const keys = Object.entries(isJsonObject(metadata) ? metadata : {});
  const given = {
    ...Object.fromEntries(Object.entries(fields).filter(([field]) => !skipped.has(field))),
    metadata: Object.fromEntries(
      keys.filter(([key]) => !skipped.has(`metadata ${JSON.stringify(key)}`)),
    ),
  };
  return differences.length === 0 ? definition : { ...definition, given };
}
