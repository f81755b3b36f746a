// Implements MqttPackets over the WASM module.

import { assert } from "../base/assert.ts";
import { type MqttPackets, type Outcome, outcome, type SlotIndex } from "./fabric.ts";
import { maxChunkBytes } from "./ingress.ts";
import { type FabricExports, unsigned } from "./module.ts";

export class WasmMqttPackets implements MqttPackets {
  taken = 0;
  readonly #exports: FabricExports;
  readonly #bytes: Uint8Array;
  readonly #target: number;

  constructor(exports: FabricExports, bytes: Uint8Array) {
    this.#exports = exports;
    this.#bytes = bytes;
    this.#target = unsigned(exports.mqttTarget());
  }

  ingest(slot: SlotIndex, version: 4 | 5, packets: Uint8Array, nowMillis: number): Outcome {
    const exports = this.#exports;
    assert(packets.length <= maxChunkBytes, "the packets fit in the input window");
    this.#bytes.set(packets, this.#target);
    this.taken = exports.translateMqtt(slot, packets.length, version);
    return this.taken === 0
      ? outcome.done
      : (exports.ingest(slot, exports.mqttFrameBytes(), nowMillis) as Outcome);
  }

  deliverAs(slot: SlotIndex, version: 0 | 4 | 5): void {
    this.#exports.setMqttVersion(slot, version);
  }
}
