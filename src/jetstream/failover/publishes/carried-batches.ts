// Carries a stream's open batches across a planned change of leader or a scaling, so that their
// publishers can complete them. They are not in the Raft log. The leader sends them to the other
// replicas when no more messages arrive, before it gives up the leadership.

import { PendingTable } from "../../../base/pending-table.ts";
import type { Timers } from "../../../ports/timers.ts";
import { type PeerId, peerOf, type ReplicaId } from "../../../replication/replica-id.ts";
import type { AccountClient } from "../../client/account-client.ts";
import { bytes, decode, encode, flag, list, number, record, text } from "../../codec.ts";
import type { StagedBatch, StagedMessage } from "../../stream/batch/atomic-batch.ts";
import type { UnfinishedBatches } from "../../stream/batch/batch.ts";
import type { FastBatchState } from "../../stream/batch/fast-batch.ts";
import type { Stream } from "../../stream/stream.ts";
import { idOf, nameOf } from "../../stream/stream-name.ts";
import { carriedBatchMillis } from "../timing.ts";

/** Followed by a peer id. */
const prefix = "$MIDGE.BATCHES.";
/**
 * The staged messages of a stream's atomic batches that are carried to its next leader. Batches
 * that do not fit fail.
 */
const maxCarriedBytes = 8 * 1024 * 1024;

interface Carried extends UnfinishedBatches {
  readonly stream: string;
  /**
   * If the stream has grown since, its former leader has resumed and may have completed the
   * batches.
   */
  readonly lastSequence: number;
}

const codec = record<Carried>({
  stream: text(),
  lastSequence: number,
  atomic: list(
    record<StagedBatch>({
      id: text(),
      staged: list(record<StagedMessage>({ subject: text(), bytes, headerLength: number })),
    }),
  ),
  fast: list(
    record<FastBatchState>({
      id: text(),
      allowsGaps: flag,
      maxFlow: number,
      flow: number,
      last: number,
      storedSequence: number,
      ackedSequence: number,
    }),
  ),
});

export class CarriedBatches implements Disposable {
  readonly #systemClient: AccountClient;
  readonly #timers: Timers;
  /** By stream id. */
  readonly #kept = new PendingTable<string, Carried>();
  #subscription: Disposable | null = null;

  constructor(systemClient: AccountClient, timers: Timers) {
    this.#systemClient = systemClient;
    this.#timers = timers;
  }

  listen(self: PeerId): void {
    this.#subscription = this.#systemClient.subscribe(prefix + self, {
      deliver: ({ body }) => this.#keep(body),
    });
  }

  /** This server keeps a copy, because it may reopen the stream or be elected again. */
  carry(stream: Stream, replicas: readonly ReplicaId[] = []): void {
    const { atomic, fast } = stream.batches.unfinished(maxCarriedBytes);
    if (atomic.length + fast.length > 0) {
      const { lastSequence } = stream.view;
      const body = encode(codec, { stream: idOf(nameOf(stream)), lastSequence, atomic, fast });
      this.#keep(body);
      for (const replica of replicas) {
        this.#systemClient.publish(prefix + peerOf(replica), body);
      }
    }
  }

  /** Call when the stream starts to serve here. */
  restore(stream: Stream): void {
    const carried = this.#kept.take(idOf(nameOf(stream)));
    if (carried?.lastSequence === stream.view.lastSequence) {
      stream.batches.adopt(carried);
    }
  }

  #keep(body: Uint8Array): void {
    const carried = decode(codec, body);
    if (carried !== null) {
      this.#kept.add(carried.stream, carried, this.#timers, carriedBatchMillis);
    }
  }

  [Symbol.dispose](): void {
    this.#subscription?.[Symbol.dispose]();
    this.#kept.takeAll();
  }
}
