// Decides whether the manual allows a difference between a run with breaks and the run
// without them, which nats-server may have played. The model still checks each run by itself.

import type { Delivery } from "./consumer-steps.ts";
import type { Step } from "./script.ts";
import type { Allowance, ConsumerModel, StreamModel } from "./stream-model.ts";

export interface Difference {
  /** The key of the observation. */
  readonly key: string;
  readonly step: Step["kind"];
  /** The JSON values without breaks and with them. */
  readonly wanted: string;
  readonly seen: string;
  /** nats-server has played the run without breaks. */
  readonly hasOracle: boolean;
  /** The cluster has given the stream another leader since the last break. */
  readonly isRebalanced: boolean;
}

export const lateRedelivery = "a new leader redelivers later";

/** Returns the reason why the difference is allowed, or "". */
export function allowanceFor(model: StreamModel, difference: Difference): string {
  const { key, step, wanted, seen } = difference;
  if (key === "stored" && model.config.retention === "workqueue") {
    return forJobs(model, difference);
  }
  if (key === "stored") {
    return model.config.retention === "interest" ? forStored(model, JSON.parse(wanted)) : "";
  }
  if (difference.hasOracle && step === "batch" && wanted === "[10077]" && evictsPerSubject(model)) {
    return "nats-server rejects a batch that evicts a subject's message";
  }
  const [aspect, name = ""] = key.split(":");
  const consumer = model.consumers.get(name);
  if (consumer === undefined) {
    return "";
  }
  if (aspect === "pending") {
    return forPending(model, consumer, difference);
  }
  if (aspect === "unacknowledged") {
    // nats-server does not go back for the jobs of added subjects.
    const hasGoneBack = difference.hasOracle && model.config.retention === "workqueue";
    return Number(seen) < Number(wanted) || hasGoneBack
      ? ifGranted(consumer, "changed filter")
      : "";
  }
  return ["fetch", "timeout", "drain"].includes(step) ? forDeliveries(consumer, difference) : "";
}

function ifGranted({ allowances }: ConsumerModel, reason: Allowance): string {
  return allowances.has(reason) ? reason : "";
}

function forPending(model: StreamModel, consumer: ConsumerModel, difference: Difference): string {
  const seen = Number(difference.seen);
  const undelivered = model.owedTo(consumer).filter((one) => !consumer.deliveries.has(one));
  if (difference.hasOracle && undelivered.length === seen) {
    return "nats-server's num_pending differs from the model";
  }
  const hasLostInitial = !consumer.initial.isSubsetOf(model.stored);
  const mayListAgain = seen < Number(difference.wanted) || hasLostInitial;
  return (
    (seen > Number(difference.wanted) ? ifGranted(consumer, "changed filter") : "") ||
    (mayListAgain ? ifGranted(consumer, "last_per_subject") : "")
  );
}

function evictsPerSubject({ config }: StreamModel): boolean {
  return (
    config.discard === "new" && config.max_msgs_per_subject > 0 && !config.discard_new_per_subject
  );
}

/** An interest stream keeps some unneeded messages until it next checks them, as at a restart. */
function forStored({ stored, lingering, skipped }: StreamModel, wanted: readonly number[]): string {
  const differing = new Set(wanted).symmetricDifference(stored);
  if (differing.isSubsetOf(lingering)) {
    return "given-up messages are removed";
  }
  return differing.isSubsetOf(skipped.union(lingering)) ? "skipped messages are removed" : "";
}

function forJobs(model: StreamModel, { step, wanted, seen, hasOracle }: Difference): string {
  const before = new Set<number>(JSON.parse(wanted));
  const after = new Set<number>(JSON.parse(seen));
  if (!after.isSubsetOf(before)) {
    if (
      hasOracle &&
      before.isSubsetOf(after) &&
      after.difference(before).isSubsetOf(model.reserved)
    ) {
      return "jobs wait for a worker that has left";
    }
    const isKept = before.isSubsetOf(after) && after.difference(before).isSubsetOf(model.unproven);
    return hasOracle && isKept ? "jobs stay after a reset or a change of filter" : "";
  }
  const removed = before.difference(after);
  if (step === "break" && removed.isSubsetOf(model.drainedAgain)) {
    return "a restored copy drains jobs without a worker";
  }
  // The model has checked that they were finished.
  if (hasOracle && removed.isSubsetOf(model.contested)) {
    return "one worker finishes a job that two match";
  }
  const isRefiltered = model.consumers.values().some((one) => one.allowances.has("changed filter"));
  if (hasOracle && isRefiltered && removed.isSubsetOf(model.unproven)) {
    return "a worker finishes the older jobs of an added subject";
  }
  const isReleased = hasOracle && removed.isSubsetOf(model.released);
  return isReleased ? "finished jobs are removed with the copy" : "";
}

function forDeliveries(consumer: ConsumerModel, difference: Difference): string {
  const { settings, allowances, rejected, postponed, exhausted } = consumer;
  const wanted: readonly Delivery[] = JSON.parse(difference.wanted) ?? [];
  const seen: readonly Delivery[] = JSON.parse(difference.seen) ?? [];
  const counts = (all: readonly Delivery[]): string => `${all.map(([, count]) => count)}`;
  const firsts = (all: readonly Delivery[]): string => `${all.filter(([, count]) => count === 1)}`;
  // A key is free only when the removal of its message is durable, and others go first meanwhile.
  const isReordered = counts(wanted) === counts(seen) && firsts(wanted) !== firsts(seen);
  if (settings.order && difference.step === "fetch" && isReordered) {
    return "order between keys";
  }
  if (difference.isRebalanced && seen.length < wanted.length && firsts(wanted) === firsts(seen)) {
    return lateRedelivery;
  }
  const isMissed = ([sequence, count]: Delivery): boolean =>
    count > 1 && rejected.has(sequence) && wanted.every(([other]) => other !== sequence);
  if (difference.hasOracle && seen.some(isMissed)) {
    return "nats-server forgets a -NAK at a purge or an edit";
  }
  const isRevived = ([sequence, count]: Delivery): boolean =>
    count > 1 && exhausted.has(sequence) && seen.every(([other]) => other !== sequence);
  if (difference.hasOracle && wanted.some(isRevived)) {
    return "nats-server gives up on a job only at the next pull";
  }
  if (difference.hasOracle && !postponed.isDisjointFrom(exhausted)) {
    return "nats-server gives up on a job only after the delay of its last -NAK";
  }
  return [...allowances].at(-1) ?? "";
}
