// Applies log entries to a replica of a stream and its consumers. On a follower, the log is the
// only source of changes.

import { equalBytes } from "../../base/bytes.ts";
import { forEachInBatches, type Gradual } from "../../base/gradual.ts";
import { bytesAsLatin1 } from "../../base/latin1-text.ts";
import { clearList } from "../../base/lists.ts";
import { VarintWriter } from "../../formats/varint-writer.ts";
import { unorderedDigest } from "../../replication/state-digest.ts";
import type { ConsumerConfig } from "../consumer/config/consumer-config.ts";
import type { ConsumerDescription } from "../consumer/config/consumer-config-json.ts";
import type { StateClock } from "../consumer/state/consumer-state.ts";
import { MessageView } from "../store/message-view.ts";
import { attemptRead } from "../store/unreadable.ts";
import { MessageDraft } from "../stream/publish/message-draft.ts";
import type { Stream } from "../stream/stream.ts";
import type { StreamEntry } from "../stream/stream-entry.ts";
import { ConsumerCapture } from "./consumer-capture.ts";
import { type ChangeWatcher, ConsumerReplica } from "./consumer-replica.ts";
import { ChangesReader, hasConsumerChanges, isChanges } from "./log/changes-reader.ts";
import { consumerEntry } from "./log/consumer-recorder.ts";
import { consumerChange, entryKind } from "./log/entry-layout.ts";
import { type ConsumerEntry, readEntry } from "./log/entry-reader.ts";
import { originEntries } from "./log/entry-writer.ts";

/** The entries that one step of `take` applies. */
const takeBatchSize = 32;
/** A larger consumer state is decoded in several steps. */
const maxBatchedBytes = 4096;
/** Applying a message keeps nothing of its draft, so all replicas share one. */
const spareDraft: MessageDraft = new MessageDraft();

/**
 * Whether a consumer outlives the loss of all volatile replicas. Clients replace their ordered
 * consumers themselves.
 */
export function isKept(config: ConsumerConfig | null): boolean {
  return config !== null && !config.direct && (config.durable !== "" || !config.memoryStorage);
}

/**
 * How to treat a message whose sequence the store has passed: as a replay, as a contradiction, or
 * by comparing the timestamps.
 */
export type ReplayRule = "accept" | "reject" | "compare";

export class StreamReplica {
  readonly stream: Stream;
  readonly consumers: Map<string, ConsumerReplica> = new Map();
  readonly clock: StateClock;
  /**
   * A snapshot from this replica had consumers that were ahead of its index, so a receiver before
   * 1.2.4 applies some changes twice.
   */
  hasSentAhead = false;
  /**
   * The store has a message that every log has lost, and an entry has used its sequence again. The
   * replica must be rebuilt.
   */
  isContradicted = false;
  /** Counts the creations, updates and deletions of the consumers that are kept. */
  definitionChanges = 0;
  /**
   * The consumers that this replica must create as the leader, because the log that had them is
   * lost.
   */
  forgotten: Iterable<ConsumerDescription> = [];
  /** The consumers that the entry being applied has changed. */
  readonly #changed: ConsumerReplica[] = [];
  readonly #reader: ChangesReader = new ChangesReader();
  readonly #captures: Set<ChangeWatcher> = new Set();
  readonly #replayRuleAt: (index: number) => ReplayRule;
  #isLocalLeader = false;

  /** The stream must not be running. */
  constructor(
    stream: Stream,
    clock: StateClock,
    replayRuleAt: (index: number) => ReplayRule = () => "compare",
  ) {
    this.#replayRuleAt = replayRuleAt;
    this.stream = stream;
    this.clock = clock;
  }

  /**
   * Applies the entry at log index `index` (1-based). Entries arrive in order, but may be replayed
   * from any earlier index: a consumer skips the entries that it has, and applying a stream entry
   * twice changes nothing. Returns false for a malformed entry, one of a later version or one that
   * contradicts the store; the replica must then stop.
   */
  apply(index: number, bytes: Uint8Array): boolean {
    if (isChanges(bytes)) {
      return this.#applyChanges(index, bytes, true);
    }
    const entry = readEntry(bytes, spareDraft);
    if (entry === null) {
      return false;
    }
    if (entry.kind === "consumer") {
      const known = this.consumers.get(entry.name);
      return (known !== undefined && index <= known.index) || this.#change(index, entry);
    }
    this.#replay(index, entry);
    return !this.isContradicted;
  }

  /**
   * Like `apply`, but only for the consumers. The leader's committer applies the changes of the
   * stream.
   */
  applyToConsumers(index: number, bytes: Uint8Array): boolean {
    if (isChanges(bytes)) {
      return !hasConsumerChanges(bytes) || this.#applyChanges(index, bytes, false);
    }
    return bytes[1] !== entryKind.consumer || this.apply(index, bytes);
  }

  /**
   * Whether the consumers are running on this server, in addition to their replicas that follow the
   * log.
   */
  set isLocalLeader(isLocalLeader: boolean) {
    this.#isLocalLeader = isLocalLeader;
    for (const consumer of this.consumers.values()) {
      consumer.isLocalLeader = isLocalLeader;
    }
  }

  /**
   * Covers the last sequence and the consumers' positions. digest-comparison.ts compares the
   * messages.
   */
  digest(): number {
    const consumers = this.consumers
      .values()
      .map(({ name, ledger }) => `${bytesAsLatin1(name)} ${ledger.deliveredConsumer}`);
    return unorderedDigest([String(this.stream.store.state.lastSequence), ...consumers]);
  }

  /**
   * Entries that recreate this replica's state other than its messages. The consumers come last.
   */
  entries(): readonly Uint8Array[] {
    return [...originEntries(this.stream), ...this.captureConsumers()].filter(
      ({ length }) => length > 0,
    );
  }

  /**
   * During a replay, `recoveredIndex` omits the consumers that exist again although they were
   * deleted before that index.
   */
  captureConsumers(writer: VarintWriter = new VarintWriter(), recoveredIndex = 0): ConsumerCapture {
    const consumers = this.consumers.values().filter(({ index }) => index >= recoveredIndex);
    return new ConsumerCapture(consumers, this.#captures, this.clock, writer);
  }

  /**
   * Appends the entries that recreate the consumers as they are at the first step, each as a range.
   */
  *writeConsumers(writer: VarintWriter, recoveredIndex = 0): Gradual<void> {
    using capture = this.captureConsumers(writer, recoveredIndex);
    while (capture.step()) {
      yield;
    }
  }

  /**
   * Restores the state from `entries()` of this or another replica, taken at log index `index`.
   * Returns false if an entry is invalid. No entry may be applied between the steps.
   */
  *take(entries: readonly Uint8Array[], index: number): Gradual<boolean> {
    const isOfConsumer = (entry: Uint8Array): boolean => entry[1] === entryKind.consumer;
    const others = entries.filter((entry) => !isOfConsumer(entry));
    return (
      others.every((entry) => this.apply(index, entry)) &&
      (yield* this.#takeConsumers(entries.filter(isOfConsumer), index))
    );
  }

  #applyChanges(index: number, bytes: Uint8Array, includesStream: boolean): boolean {
    // The entry may change a consumer several times, so the consumers' indexes advance after the
    // last change.
    const changed = this.#changed;
    const reader = this.#reader.open(bytes);
    for (let change = reader.next(); change !== null; change = reader.next()) {
      if (change.kind === "consumer") {
        const consumer = this.consumers.get(change.name);
        if (consumer === undefined || index <= consumer.index) {
          continue;
        }
        if (!consumer.apply(change.change, change.bytes)) {
          clearList(changed);
          return false;
        }
        changed.push(consumer);
      } else if (includesStream) {
        this.#replay(index, change);
      }
    }
    for (const consumer of changed) {
      consumer.index = index;
    }
    clearList(changed);
    return !(reader.isBroken || this.isContradicted);
  }

  #replay(index: number, entry: StreamEntry): void {
    if (entry.kind === "append") {
      this.isContradicted ||= this.#contradicts(index, entry);
    } else if (entry.kind === "batch") {
      this.isContradicted ||= entry.drafts.some((draft) => this.#contradicts(index, draft));
    }
    if (!this.isContradicted) {
      this.stream.replay(entry);
    }
  }

  /**
   * Whether the store has used a sequence of this draft for another message, so that the draft must
   * not be skipped as a replay.
   */
  #contradicts(index: number, draft: MessageDraft): boolean {
    const { store } = this.stream;
    if (draft.sequence > store.state.lastSequence) {
      return false;
    }
    const rule = this.#replayRuleAt(index);
    if (rule !== "compare") {
      return rule === "reject";
    }
    // A message that reuses a sequence is newer than the whole store. An uploaded message cannot be
    // read here.
    if (draft.timeMicros <= store.state.lastTimeMicros || store.tier?.archive) {
      return false;
    }
    const sequence = store.nextPresent(draft.sequence);
    const view = new MessageView();
    return (
      sequence <= draft.endSequence &&
      attemptRead(() => store.describe(sequence, view)) === true &&
      view.timeMicros < draft.timeMicros
    );
  }

  /**
   * A consumer whose configuration is unchanged only gets a new ledger, which is much cheaper than
   * creating it.
   */
  *#takeConsumers(entries: readonly Uint8Array[], index: number): Gradual<boolean> {
    const deleted = new Map(this.consumers);
    for (const [at, bytes] of entries.entries()) {
      const entry = readEntry(bytes);
      if (entry?.kind !== "consumer") {
        return false;
      }
      const known = deleted.get(entry.name)?.configEntry;
      deleted.delete(entry.name);
      if (!((known && equalBytes(known, bytes)) || (yield* this.#changeInSteps(index, entry)))) {
        return false;
      }
      if (at % takeBatchSize === takeBatchSize - 1) {
        yield;
      }
    }
    yield* forEachInBatches(deleted, takeBatchSize, ([name, consumer]) => {
      consumer.stop();
      this.consumers.delete(name);
    });
    return true;
  }

  *#changeInSteps(index: number, entry: ConsumerEntry): Gradual<boolean> {
    const isLarge =
      entry.change === consumerChange.snapshot && entry.bytes.length > maxBatchedBytes;
    const consumer = isLarge ? this.consumers.get(entry.name) : undefined;
    if (consumer === undefined) {
      return this.#change(index, entry);
    }
    yield;
    consumer.index = index;
    return yield* consumer.load(entry.bytes);
  }

  #change(index: number, { name, change, bytes }: ConsumerEntry): boolean {
    const known = this.consumers.get(name);
    const endsFilter = change === consumerChange.ended || change === consumerChange.configured;
    if (endsFilter && known?.isLocalLeader) {
      this.stream.reconcileInFlight();
    }
    if (change === consumerChange.ended) {
      this.definitionChanges += isKept(known?.config ?? null) ? 1 : 0;
      known?.stop();
      this.consumers.delete(name);
      return true;
    }
    const consumer = known ?? new ConsumerReplica(name, this.stream, this.clock, this.#captures);
    consumer.isLocalLeader = this.#isLocalLeader;
    this.consumers.set(name, consumer);
    consumer.index = index;
    const isValid = consumer.apply(change, bytes);
    if (isValid && change === consumerChange.configured) {
      this.definitionChanges += isKept(consumer.config) ? 1 : 0;
      consumer.configEntry = consumerEntry(new VarintWriter(), name, change, bytes);
    }
    return isValid;
  }
}
