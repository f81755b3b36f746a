// Keeps a new watch alive if its leader fails before the consumer is in the log. The leader
// announces the consumer to the other replicas without a log entry or a sync, and they hand it to
// the next leader.

import { VarintReader } from "../../../../formats/varint-reader.ts";
import { VarintWriter } from "../../../../formats/varint-writer.ts";
import type { ReplicaMessage } from "../../../../replication/frame.ts";
import type { ReplicaGroup } from "../../../../replication/replica-group.ts";
import {
  type ConsumerDescription,
  decodeConsumerDescription,
  encodeConsumerDescription,
} from "../../../consumer/config/consumer-config-json.ts";
import { snapshotOf } from "../../../consumer/state/consumer-state.ts";
import type { LoggedConsumer } from "../../../consumer/state/consumer-store.ts";
import { maxAnnouncementSeconds } from "../../timing.ts";

/**
 * Consumers that a follower remembers for one stream until they are logged. It ignores further
 * announcements.
 */
const maxAnnouncedConsumers = 4096;

/**
 * The prefix of repair messages and a byte that MessagePack never uses, so that servers which do
 * not know announcements ignore them.
 */
const prefix: Uint8Array = Uint8Array.of(0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xc1);

interface Announcement {
  /**
   * The encoded announcement: the name, then the stored configuration and the initial state. A
   * withdrawal has only the name.
   */
  readonly bytes: Uint8Array;
  readonly term: number;
  ageSeconds: number;
}

export interface AnnouncedConsumersDeps {
  readonly group: () => ReplicaGroup | null;
  /** Whether the replica has applied the consumer's creation. */
  readonly isLogged: (name: string) => boolean;
  /** Starts the consumer unless it exists. */
  readonly adopt: (description: ConsumerDescription, snapshot: Uint8Array) => void;
  readonly isLeading: () => boolean;
}

export class AnnouncedConsumers {
  readonly #deps: AnnouncedConsumersDeps;
  readonly #announced: Map<string, Announcement> = new Map();

  constructor(deps: AnnouncedConsumersDeps) {
    this.#deps = deps;
  }

  announce({ name, config, createdNanos, ledger, clock, resume }: LoggedConsumer): void {
    const description = encodeConsumerDescription({ name, config, createdNanos });
    this.#send(name, [description, snapshotOf(ledger, clock, resume)]);
  }

  /** Notifies the other replicas that the consumer was deleted. */
  withdraw(name: string): void {
    this.#send(name, []);
  }

  #send(name: string, parts: readonly Uint8Array[]): void {
    const group = this.#deps.group();
    if (group === null) {
      return;
    }
    writer.clear();
    for (const byte of prefix) {
      writer.byte(byte);
    }
    writer.text(name);
    for (const part of parts) {
      writer.range(part, 0, part.length);
    }
    const bytes = writer.bytes.slice();
    for (const peer of group.peers) {
      group.sendToReplica("response", peer, bytes);
    }
  }

  /** Returns false if the message is not an announcement or a withdrawal. */
  receive({ bytes }: ReplicaMessage): boolean {
    if (!prefix.every((byte, at) => bytes[at] === byte)) {
      return false;
    }
    const reader = new VarintReader(bytes.subarray(prefix.length));
    const name = reader.text();
    if (reader.isAtEnd) {
      this.#announced.delete(name);
    } else if (this.#deps.isLeading()) {
      this.#adopt(bytes.slice());
    } else if (this.#announced.size < maxAnnouncedConsumers) {
      const term = this.#deps.group()?.term ?? 0;
      this.#announced.set(name, { bytes: bytes.slice(), term, ageSeconds: 0 });
    }
    return true;
  }

  /** Call this when the replica has become the leader and has started the consumers of the log. */
  lead(): void {
    for (const { bytes } of this.#announced.values()) {
      this.#adopt(bytes);
    }
    this.#announced.clear();
  }

  /**
   * Call this once a second. A new leader may have missed an announcement that this replica has
   * received.
   */
  maintain(): void {
    const group = this.#deps.group();
    for (const [name, announcement] of this.#announced) {
      announcement.ageSeconds += 1;
      if (this.#deps.isLogged(name) || announcement.ageSeconds > maxAnnouncementSeconds) {
        this.#announced.delete(name);
      } else if (group?.peers.includes(group.leader) && group.term > announcement.term) {
        group.sendToReplica("response", group.leader, announcement.bytes);
        this.#announced.delete(name);
      }
    }
  }

  #adopt(bytes: Uint8Array): void {
    const reader = new VarintReader(bytes.subarray(prefix.length));
    reader.text();
    const description = decodeConsumerDescription(reader.range());
    const snapshot = reader.range();
    if (description.ok && !reader.isBroken) {
      this.#deps.adopt(description.value, snapshot);
    }
  }
}

const writer: VarintWriter = new VarintWriter();
