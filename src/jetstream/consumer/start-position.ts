// Moves a consumer's ledger and cursor to the sequence at which delivery begins: at its creation,
// after its recovery, and for a reset request.

import { bigNanosPerMicro } from "../../base/time-units.ts";
import { isMigrationCopy } from "../../protocol/migration-copy.ts";
import { unreadableNow } from "../api-error.ts";
import { firstExisting } from "../store/message-reads.ts";
import { MessageView } from "../store/message-view.ts";
import type { SubjectFilter } from "../store/subject-filter.ts";
import { attemptRead } from "../store/unreadable.ts";
import type { OwnedCore } from "./consumer-core.ts";
import { startSequenceOf } from "./cursor.ts";
import { Pacing } from "./pacing.ts";
import { applyMissedRemovals } from "./state/removals.ts";

/** `recovered` is the `resume` sequence of the stored state, or null if there is none. */
export function moveToStart(
  core: OwnedCore,
  recovered: number | null,
  arePendingStored: boolean,
): void {
  const { ledger, cursor, config } = core;
  const { store } = core.deps.stream;
  if (recovered === null) {
    const { isAdopted = false } = core.deps;
    if (isAdopted) {
      core.warn("has lost its state; it starts again from where it was created");
    }
    cursor.begin(config, new MessageView(), isAdopted ? core.deps.createdNanos : null, (start) => {
      ledger.startAt(start);
      core.stateStore.writeSnapshot();
    });
  } else {
    const { lastSequence } = store.state;
    // A replicated stream cannot have lost messages that its consumers' state refers to, so the
    // position is that of a reset.
    const mayBeAhead = config.optStartSequence > 0n || core.stateStore.isReplicated;
    const isAhead = ledger.deliveredConsumer === 0 && mayBeAhead;
    if (ledger.nextInStream - 1 > lastSequence && !isAhead) {
      core.warn(
        `delivered sequence ${ledger.deliveredStream} past last stream sequence of ${lastSequence}`,
      );
      ledger.cutTo(lastSequence);
      core.stateStore.writeSnapshot();
    }
    applyMissedRemovals(ledger, store, arePendingStored);
    cursor.moveTo(ledger.nextInStream, recovered);
  }
  if (config.replay === "original") {
    core.pacing ??= new Pacing();
    core.pacing.replayUpTo(store.state.lastSequence);
  }
}

/**
 * A reset without a sequence continues after the ack floor. On a work queue it also passes the jobs
 * that were given up before the first pending one, which the floor may not have passed yet. With
 * ordering per key, it has.
 */
function startOfPlainReset({ ledger, deps }: OwnedCore): number {
  const { pending, exceeded, order } = ledger;
  if (deps.stream.config.retention !== "workqueue" || exceeded.size === 0 || order !== null) {
    return ledger.floorStream + 1;
  }
  return pending.size === 0 ? ledger.nextInStream : pending.sequence(pending.first());
}

/** Returns the start sequence for a reset, or the reason why the deliver policy forbids it. */
export function startOfReset(core: OwnedCore, sequence: bigint): number | string {
  if (sequence === 0n) {
    return startOfPlainReset(core);
  }
  const { config } = core;
  const { store } = core.deps.stream;
  const wanted = startSequenceOf(sequence);
  switch (config.deliverPolicy) {
    case "all":
      return wanted;
    case "by_start_sequence":
      return sequence < config.optStartSequence ? "below start seq" : wanted;
    case "by_start_time": {
      const micros = Number((config.optStartTimeNanos ?? 0n) / bigNanosPerMicro);
      const first = attemptRead(() => store.sequenceAt(micros));
      if (first === "unavailable") {
        return unreadableNow;
      }
      return wanted < first ? "below start time" : wanted;
    }
    default:
      // No other request could give such a consumer the position that it had at the origin of a
      // migration.
      return isMigrationCopy(core.deps.stream.config.metadata) ? wanted : "not allowed";
  }
}

/** `isRequested` is false if the reset request named no sequence. */
export function moveForReset(core: OwnedCore, start: number, isRequested: boolean): void {
  core.ledger.startAt(start, (exceeded) => core.owner.deadLetters?.isOwed(exceeded) === true);
  // A migration or a source resets its consumer to continue where it was, and must skip nothing.
  const isContinued =
    isRequested || core.config.sourcing || core.config.ackPolicy === "flow_control";
  core.cursor.startAt(start, core.config, isContinued ? 0 : core.deps.stream.visibleSequence);
  core.lastDelivered = 0;
  core.lastAcknowledged = 0;
  core.stateStore.writeSnapshot();
}

/** `formerTrackedFrom` is the ledger's `trackedFrom` before the reset. */
export function whenResetIsDurable(
  { deps, ledger, stateStore }: OwnedCore,
  formerTrackedFrom: number,
  onDone: (failure: string | null) => void,
): void {
  const { store, config } = deps.stream;
  const losesProof = config.retention === "workqueue" && ledger.trackedFrom > formerTrackedFrom;
  if (losesProof && !stateStore.isReplicated && store.failure === null) {
    // Recovery can no longer repeat the removals of the jobs that were acknowledged so far.
    store.whenSynced(() => stateStore.whenDurable(onDone));
  } else {
    stateStore.whenDurable(onDone);
  }
}

/**
 * Gives up the proof of the acknowledgements so far, so that they cause no further removal from a
 * work queue. The promise resolves when that is durable, or when it has failed.
 */
export function forgetAcknowledged({
  deps,
  ledger,
  stateStore,
  hasEnded,
}: OwnedCore): Promise<unknown> {
  const first = Math.max(ledger.trackedFrom, firstExisting(deps.stream.store));
  if (!hasEnded && first <= ledger.floorStream) {
    ledger.trackedFrom = ledger.floorStream + 1;
    stateStore.writeSnapshot();
  }
  return new Promise((resolve) => stateStore.whenDurable(resolve));
}

/**
 * Removes the matching messages at or after `from` that were kept only for this consumer: those
 * of an interest stream, or a work queue's finished jobs that waited for a copy.
 */
export function releaseFrom(
  { deps, owner }: OwnedCore,
  from: number,
  filter?: SubjectFilter,
): void {
  if (deps.stream.config.retention === "interest" || owner.isSourcing) {
    deps.stream.reconcile(from, undefined, filter);
  }
}
