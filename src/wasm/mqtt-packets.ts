// Declares the fabric's fast path for MQTT. It covers the common message: a PUBLISH packet with QoS 0, without flags or
// properties, whose topic is printable ASCII of at most 512 bytes and does not begin with $. src/mqtt handles all others.

import type { Outcome, SlotIndex } from "./fabric.ts";

export interface MqttPackets {
  /**
   * Publishes the common messages at the beginning of `packets`, like `Fabric.ingest` of an HPUB with `Nmqtt-Pub:0` for each. It
   * stops before any other packet and before one that is incomplete, exceeds the slot's payload limit, has * or > in its topic,
   * or belongs to Sparkplug. It also stops when the frames fill the input window. `packets` has at most `maxChunkBytes`.
   */
  ingest(slot: SlotIndex, version: 4 | 5, packets: Uint8Array, nowMillis: number): Outcome;
  /** The number of bytes that the last `ingest` has read. If it is 0, nothing was done and the outcome was `done`. */
  readonly taken: number;
  /**
   * From now on, the slot's subscriptions with a `receiver` get common messages as packets of this version instead of rows. With
   * 0, they get only rows again. Overlapping subscriptions outside queue groups get one packet together. These stay rows: messages
   * with a reply subject, with headers other than `Nmqtt-Pub:0`, under a changed subject or from the slot itself, and all messages
   * while a row waits for the slot.
   */
  deliverAs(slot: SlotIndex, version: 0 | 4 | 5): void;
}
