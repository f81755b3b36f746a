// Reads a connection's packets for its session. While a published message passes through the
// fabric, the fabric's outcomes go to the connection unchanged, so flushing and back-pressure work
// as for a NATS client.

import { containedError } from "../../base/input-guard.ts";
import type { Connection } from "../../broker/connection/connection.ts";
import type { MeteredDecoder } from "../../broker/connection/connection-session.ts";
import { type Fabric, type Outcome, outcome } from "../../wasm/fabric.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";
import {
  PacketError,
  packetType,
  type ReasonCode,
  reasonCode,
  type Version,
} from "../packet/codes.ts";
import { PacketReader } from "../packet/packet-reader.ts";
import type { Outgoing } from "./publisher.ts";

const plainPublish: number = packetType.publish << 4;
const puback: number = packetType.puback << 4;
/** This many acknowledgements are handled before the connection checks its time budget. */
const ackBatchSize = 64;
/**
 * The most input that is offered to the fabric's fast path at once. Larger packets gain nothing
 * from it.
 */
const runBytes = 128 * 1024;

export interface PacketHandler {
  readonly version: Version;
  readonly connection: Connection;
  readonly maxPacketBytes: number;
  /** No packet may be read now. The handler calls the connection's `resumeInput` later. */
  readonly isWaiting: boolean;
  /** While it waits, the connection is suspended only once more input has arrived. */
  readonly readsAhead: boolean;
  /**
   * Called before packets are read. True if a rate limit suspends the connection before its session
   * begins, or if it was closed.
   */
  waitsToBegin(): boolean;
  /** Checks the first byte of a packet, which may be incomplete. Throws PacketError. */
  checkType(first: number): void;
  /**
   * Handles the reader's current packet. Returns a message to publish, or null. Throws PacketError.
   */
  onPacket(reader: PacketReader): Outgoing | null;
  /**
   * Returns a message that had to wait for storage, and is published before the next packet is
   * read.
   */
  takeDeferred(): Outgoing | null;
  onPublished(outgoing: Outgoing, subject: string | null): void;
  end(code: ReasonCode, text: string): void;
}

export class PacketInput implements MeteredDecoder {
  readonly keepsChunks = true;
  /**
   * The subject of the message in the fabric, after mappings; null if it was denied. The session
   * sets it when it decides an op.
   */
  subject: string | null = null;
  readonly #handler: PacketHandler;
  readonly #fabric: Fabric;
  readonly #reader: PacketReader = new PacketReader();
  /** The message in the fabric, or "run" for those of the fast path, which need nothing more. */
  #outgoing: Outgoing | "run" | null = null;
  /**
   * How many bytes beyond the next packet are passed to the fabric's fast path. They must be
   * copied, so the limit is four times what the last call consumed, up to `runBytes`.
   */
  #lookaheadBytes: number = runBytes;
  #nowMillis = 0;
  #stopsBeforePublish = false;

  constructor(handler: PacketHandler, fabric: Fabric) {
    this.#handler = handler;
    this.#fabric = fabric;
  }

  ingest(slot: SlotIndex, chunk: Uint8Array, nowMillis: number): Outcome {
    this.#nowMillis = nowMillis;
    this.#reader.add(chunk, this.#handler.connection.kind === "tcp");
    return this.#readPackets(slot);
  }

  resume(slot: SlotIndex): Outcome {
    return this.#outgoing === null
      ? this.#readPackets(slot)
      : this.#afterFabric(this.#outgoing, this.#fabric.resume(slot));
  }

  saveInput(slot: SlotIndex): void {
    this.#fabric.saveInput(slot);
  }

  /** Whether input has arrived that no packet has been read from. */
  get hasUnread(): boolean {
    return this.#reader.peek() !== null;
  }

  beginMetering(): void {
    this.#stopsBeforePublish = true;
  }

  takeInput(): Uint8Array {
    this.#stopsBeforePublish = false;
    return this.#reader.takeRest();
  }

  #readPackets(slot: SlotIndex): Outcome {
    const handler = this.#handler;
    if (handler.waitsToBegin()) {
      return outcome.done;
    }
    if (handler.isWaiting) {
      if (!handler.readsAhead || this.hasUnread) {
        handler.connection.suspendInput();
      }
      return outcome.done;
    }
    let outgoing = handler.takeDeferred();
    if (outgoing !== null) {
      return this.#publish(slot, outgoing);
    }
    try {
      let isComplete = this.#next();
      for (
        let left = ackBatchSize;
        isComplete && left > 0 && this.#reader.first === puback;
        left--
      ) {
        handler.onPacket(this.#reader);
        if (handler.connection.isClosed) {
          return outcome.done;
        }
        isComplete = this.#next();
      }
      if (!isComplete) {
        return outcome.done;
      }
      if (this.#stopsBeforePublish && this.#reader.first >> 4 === packetType.publish) {
        return outcome.beforePublish;
      }
      const result = this.#publishRun(slot);
      if (result !== null) {
        return result;
      }
      outgoing = handler.onPacket(this.#reader);
    } catch (error) {
      const isExpected = error instanceof PacketError;
      handler.end(
        isExpected ? error.code : reasonCode.unspecified,
        isExpected ? error.message : containedError(error),
      );
    }
    // Without a message, the connection checks its time budget and resumes.
    return outgoing === null ? outcome.rows : this.#publish(slot, outgoing);
  }

  #publish(slot: SlotIndex, outgoing: Outgoing): Outcome {
    this.#outgoing = outgoing;
    this.subject = outgoing.message.subject;
    return this.#afterFabric(outgoing, this.#fabric.ingest(slot, outgoing.frame, this.#nowMillis));
  }

  #next(): boolean {
    const first = this.#reader.peek();
    if (first !== null) {
      this.#handler.checkType(first);
    }
    return this.#reader.next(this.#handler.maxPacketBytes);
  }

  /**
   * Publishes the current packet and those after it, as far as they are common ones with QoS 0.
   * Returns null if it is not.
   */
  #publishRun(slot: SlotIndex): Outcome | null {
    const reader = this.#reader;
    const { mqtt } = this.#fabric;
    if (reader.first !== plainPublish || reader.remaining > runBytes) {
      return null;
    }
    const packets = reader.run(this.#lookaheadBytes);
    const result = mqtt.ingest(slot, this.#handler.version, packets, this.#nowMillis);
    this.#lookaheadBytes = Math.min(4 * mqtt.taken, runBytes);
    if (mqtt.taken === 0) {
      return null;
    }
    reader.skip(mqtt.taken);
    this.#outgoing = "run";
    return this.#afterFabric("run", result);
  }

  #afterFabric(outgoing: Outgoing | "run", result: Outcome): Outcome {
    if (result !== outcome.done) {
      return result;
    }
    this.#outgoing = null;
    if (outgoing !== "run") {
      this.#handler.onPublished(outgoing, this.subject);
    }
    return outcome.rows;
  }
}
