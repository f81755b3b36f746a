// Protects an existing stream in a last step, if the file also changes it in a way that a protected
// stream may refuse. Any other stream gets the key at once, as `required_guarantees` may demand.

import { inParallel } from "../client/concurrency.ts";
import { isProtected, protectedKey } from "../formats/stream-protection.ts";
import type { Change } from "./comparison.ts";
import { updatedConfig } from "./differences.ts";
import { ownMetadata } from "./field-kinds.ts";
import { failed, type Outcome, outcomeOf, type Send } from "./outcome.ts";
import type { Update } from "./staged-updates.ts";

const keyField = `metadata ${JSON.stringify(protectedKey)}`;

/** `perform` makes the changes that it is given. The outcomes are in the order of `changes`. */
export async function protectLast(
  changes: readonly Change[],
  send: Send,
  perform: (changes: readonly Change[]) => Promise<readonly Outcome[]>,
): Promise<readonly Outcome[]> {
  const reduced = new Set(changes.filter(mayBeRefused).map(({ definition }) => definition.stream));
  const firstParts = new Map<Change, Update>(
    changes
      .filter((change) => reduced.has(change.definition.stream))
      .filter(addsProtection)
      .map((change) => [change, withoutKey(change)]),
  );
  if (firstParts.size === 0) {
    return perform(changes);
  }
  const parts = changes.map((change) => firstParts.get(change) ?? change);
  const outcomes = await perform(
    parts.filter((part) => part.kind === "missing" || part.differences.length > 0),
  );
  const byChange = new Map(outcomes.map((outcome) => [outcome.change, outcome]));
  const failures = new Map(
    outcomes.flatMap(({ change, failure }) =>
      failure ? [[change.definition.stream, failure]] : [],
    ),
  );
  const completed = await inParallel(changes, async (change) => {
    const part = firstParts.get(change);
    const outcome = byChange.get(part ?? change);
    if (part === undefined || outcome?.failure) {
      return outcome && { ...outcome, change };
    }
    const failure = failures.get(change.definition.stream);
    const description = "it gets its protection when its consumers are as defined";
    return failure
      ? failed(change, { ...failure, description })
      : { ...outcome, ...(await protect(change, send)) };
  });
  return completed.filter((outcome) => outcome !== undefined);
}

function mayBeRefused(change: Change): boolean {
  return (
    change.kind === "different" &&
    change.differences.some(({ field, risk }) => risk !== null || field === "retention")
  );
}

function addsProtection(change: Change): change is Update {
  return (
    change.kind === "different" &&
    change.definition.consumer === null &&
    isProtected(ownMetadata(change.definition.given["metadata"])) &&
    !isProtected(ownMetadata(change.config["metadata"]))
  );
}

function withoutKey(change: Update): Update {
  const { definition, differences } = change;
  const { [protectedKey]: _value, ...metadata } = ownMetadata(definition.given["metadata"]);
  return {
    ...change,
    definition: { ...definition, given: { ...definition.given, metadata } },
    differences: differences.filter(({ field }) => field !== keyField),
  };
}

async function protect(change: Change, send: Send): Promise<Outcome> {
  const { definition } = change;
  const current = await send(`STREAM.INFO.${definition.stream}`);
  const reply = current.ok
    ? await send(`STREAM.UPDATE.${definition.stream}`, updatedConfig(definition, current.value))
    : current;
  return outcomeOf(change, reply);
}
