// Fetches the messages that a replica has lost from the other replicas. One intact copy is enough
// to restore a message. A lost message counts as removed, or as unrecoverable, only after every
// other replica has said that it does not have it.

import { SequenceSet } from "../../../base/sequence-set.ts";
import type { ReplicaId } from "../../../replication/replica-id.ts";
import { MessageView } from "../../store/message-view.ts";
import { runAt, type SequenceView } from "../../store/store-integrity.ts";
import { MessageDraft } from "../../stream/publish/message-draft.ts";
import { readEntry } from "../log/entry-reader.ts";
import { EntryWriter } from "../log/entry-writer.ts";
import { draftedFrom } from "../snapshot/stream-snapshot.ts";
import { FetchPipeline } from "./fetch-pipeline.ts";
import { addRun, eachRun, type Fetched, type RepairContext, type Runs } from "./repair-message.ts";

const maxWantedRuns = 500;
/**
 * A reply ends after this many messages and ranges, or after the message that reaches this size.
 */
const maxReplyItems = 500;
const maxReplyBytes = 256 * 1024;

export class LostMessageRepair {
  readonly #context: RepairContext;
  /** For each peer, the awaited messages that it does not have. */
  readonly #lacking: Map<ReplicaId, SequenceSet> = new Map();
  /** The awaited messages that at least one peer calls removed. */
  readonly #removed: SequenceSet = new SequenceSet();
  readonly #pipelines: Map<ReplicaId, FetchPipeline> = new Map();
  #restored = 0;

  constructor(context: RepairContext) {
    this.#context = context;
  }

  /** Called once a second. */
  tick(): void {
    const { integrity, stream, where } = this.#context;
    if (this.#restored > 0) {
      stream.log.notice(`${where}: restored ${this.#restored} messages from other replicas`);
      this.#restored = 0;
    }
    if (integrity.awaited.size === 0) {
      this.#lacking.clear();
      this.#removed.clear();
      this.#pipelines.clear();
      return;
    }
    this.#settle();
    for (const peer of this.#context.peers()) {
      this.#pipelineTo(peer).tick();
    }
  }

  // --- requests

  #pipelineTo(peer: ReplicaId): FetchPipeline {
    const pipeline =
      this.#pipelines.get(peer) ??
      new FetchPipeline(this.#context, peer, (from, count) => this.#wanted(from, count));
    this.#pipelines.set(peer, pipeline);
    return pipeline;
  }

  #wanted(from: number, count: number = Number.POSITIVE_INFINITY): Runs {
    const { awaited } = this.#context.integrity;
    const wanted: number[] = [];
    for (let next = from, left = count; left > 0 && wanted.length < maxWantedRuns * 2;) {
      const first = awaited.nextPresent(next);
      if (first < 0) {
        break;
      }
      next = Math.min(first + left, awaited.nextAbsent(first));
      left -= next - first;
      addRun(wanted, first, next - 1);
    }
    return wanted;
  }

  take(peer: ReplicaId, reply: Fetched): void {
    this.#record(peer, reply);
    const { messages } = reply;
    const bytes = messages.reduce((sum, { length }) => sum + length, 0);
    const isSmall = messages.length <= maxReplyItems / 2 && bytes <= maxReplyBytes / 2;
    this.#pipelines.get(peer)?.take(reply, isSmall);
  }

  #record(peer: ReplicaId, { messages, lost, removed }: Fetched): void {
    for (const bytes of messages) {
      this.#restore(bytes);
    }
    const lacking = this.#lacking.get(peer) ?? new SequenceSet();
    this.#lacking.set(peer, lacking);
    for (const [first, last] of [...eachRun(lost), ...eachRun(removed)]) {
      lacking.addRange(first, last);
    }
    for (const [first, last] of eachRun(removed)) {
      this.#removed.addRange(first, last);
    }
  }

  #restore(bytes: Uint8Array): void {
    const { store, ids } = this.#context.stream;
    const entry = readEntry(bytes);
    if (entry?.kind !== "append" || entry.isUnwanted) {
      return;
    }
    const { sequence, timeMicros } = entry;
    if (store.restore?.(entry)) {
      this.#restored++;
      if (entry.hasId) {
        ids.duplicates.add(entry.id.text, sequence, timeMicros);
        ids.gone?.unsaved(sequence);
      }
    }
  }

  /** Ends the wait for the messages that no peer has. */
  #settle(): void {
    const { integrity, peers, stream, where } = this.#context;
    const { awaited } = integrity;
    const votes = peers().map((peer) => this.#lacking.get(peer) ?? new SequenceSet());
    let unrecoverable = 0;
    for (const [first, last] of [...commonRuns([awaited, ...votes])]) {
      for (const [from, to] of commonRuns([this.#removed], first, last)) {
        integrity.removeLost(from, to);
      }
      unrecoverable += awaited.countBetween(first, last);
      integrity.giveUp(first, last);
    }
    if (unrecoverable > 0) {
      stream.log.error(`${where}: ${unrecoverable} messages are lost on every replica`);
    }
    let probablyRemoved = 0;
    for (const [first, last] of commonRuns([awaited, this.#removed])) {
      probablyRemoved += last - first + 1;
    }
    if (awaited.size > probablyRemoved) {
      integrity.keepWaiting();
    }
  }

  // --- replies

  answer(wanted: Runs): Fetched {
    const { stream, integrity } = this.#context;
    const reply = { messages: [] as Uint8Array[], lost: [] as number[], removed: [] as number[] };
    const writer = new EntryWriter(stream.createdNanos);
    const [view, draft] = [new MessageView(), new MessageDraft()];
    let [items, bytes] = [0, 0];
    for (const [first, last] of eachRun(wanted)) {
      const end = Math.min(last, stream.store.state.lastSequence);
      for (let next = first; next <= end; items++) {
        if (items >= maxReplyItems || bytes >= maxReplyBytes) {
          return { kind: "fetched", ...reply, next };
        }
        const run = runAt(integrity, next);
        const to = run.state === "present" ? next : Math.min(end, run.last);
        if (run.state !== "present") {
          addRun(reply[run.state], next, to);
        } else if (integrity.peekStored(next, view)) {
          const entry = writer.write(draftedFrom(view, draft)).slice();
          reply.messages.push(entry);
          bytes += entry.length;
        }
        next = to + 1;
      }
    }
    return { kind: "fetched", ...reply, next: (wanted.at(-1) ?? 0) + 1 };
  }
}

/** The ranges between `from` and `to` that are in all of the sets. */
function* commonRuns(
  sets: readonly SequenceView[],
  from = 0,
  to: number = Number.MAX_SAFE_INTEGER,
): Generator<readonly [first: number, last: number]> {
  for (let next = from; next <= to;) {
    const firsts = sets.map((set) => set.nextPresent(next));
    if (firsts.includes(-1)) {
      return;
    }
    const first = next;
    if (firsts.every((one) => one === first)) {
      next = Math.min(to + 1, ...sets.map((set) => set.nextAbsent(first)));
      yield [first, next - 1];
    } else {
      next = Math.max(...firsts);
    }
  }
}
