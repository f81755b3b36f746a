// Defines what each server of a cluster advertises about the nats-server store that it imported. All servers derive the same plan
// from the same inventories.

import {
  bytes,
  type Codec,
  flag,
  list,
  nullable,
  number,
  record,
  text,
} from "../meta-group/codec.ts";
import type { EncodedConsumer } from "./stream-writer.ts";

export interface HeldConsumer extends EncodedConsumer {
  /** The last index of its Raft group on this server; 0 if it has none. */
  readonly logIndex: number;
  readonly deliveries: number;
  readonly deliveredSequence: number;
  /** The number of unacknowledged messages. */
  readonly pending: number;
}

/** One server's replica of a stream. */
export interface HeldStream {
  readonly account: string;
  readonly name: string;
  readonly description: Uint8Array;
  readonly lastSequence: number;
  readonly messages: number;
  /** Some of its messages could not be read. */
  readonly isDamaged: boolean;
  readonly consumers: readonly HeldConsumer[];
}

/** A stream or consumer according to nats-server's meta group. */
export interface Assigned {
  readonly name: string;
  readonly description: Uint8Array;
  /** The creation time as nats-server wrote it. It distinguishes an asset from a deleted one of the same name. */
  readonly created: string;
  /** nats-server's IDs of the servers that have its replicas. */
  readonly peers: readonly string[];
}

export interface AssignedStream extends Assigned {
  readonly account: string;
  readonly consumers: readonly Assigned[];
}

export interface Assignments {
  /** The last Raft index of the meta group that they reflect. */
  readonly index: number;
  readonly streams: readonly AssignedStream[];
}

export interface Inventory {
  /** nats-server's IDs of all servers of the meta group. */
  readonly peers: readonly string[];
  /** Null if this server's copy of the meta group's state is unreadable. */
  readonly assignments: Assignments | null;
  readonly streams: readonly HeldStream[];
}

export const emptyInventory: Inventory = { peers: [], assignments: null, streams: [] };

const assignedFields = {
  name: text<string>(),
  description: bytes,
  created: text<string>(),
  peers: list(text<string>()),
};

export const inventoryCodec: Codec<Inventory> = record<Inventory>({
  peers: list(text()),
  assignments: nullable(
    record<Assignments>({
      index: number,
      streams: list(
        record<AssignedStream>({
          ...assignedFields,
          account: text(),
          consumers: list(record<Assigned>(assignedFields)),
        }),
      ),
    }),
  ),
  streams: list(
    record<HeldStream>({
      account: text(),
      name: text(),
      description: bytes,
      lastSequence: number,
      messages: number,
      isDamaged: flag,
      consumers: list(
        record<HeldConsumer>({
          name: text(),
          description: bytes,
          snapshot: nullable(bytes),
          logIndex: number,
          deliveries: number,
          deliveredSequence: number,
          pending: number,
        }),
      ),
    }),
  ),
});
