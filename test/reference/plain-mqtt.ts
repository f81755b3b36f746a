// Implements the fabric's fast path for MQTT. It converts topics and subjects with the functions of
// src/mqtt, so the fuzzer also proves that the fast path and the general path write the same bytes.

import { subjectOfTopic, topicOfSubject } from "../../src/mqtt/message/topics.ts";
import { twoBytes, variableInteger } from "../../src/mqtt/packet/properties.ts";
import { type Fabric, type MqttPackets, type Outcome, outcome } from "../../src/wasm/fabric.ts";
import type { SlotIndex } from "../../src/wasm/fabric-handles.ts";
import { maxChunkBytes } from "../../src/wasm/ingress.ts";
import { bytesOf, inward, textOf } from "./plain-bytes.ts";
import type { Message, PlainSlot, PlainState } from "./plain-state.ts";

const plainHeader = "NATS/1.0\r\nNmqtt-Pub:0\r\n\r\n";
const maxTopicBytes = 512;
const maxFrameOverhead = 3 * maxTopicBytes + 64;

function isCommonText(text: string): boolean {
  return /^[ -~]+$/.test(text) && text.length <= maxTopicBytes && !text.startsWith("$");
}

/**
 * Returns the packet's bytes after the fixed header, or null if it is not a complete PUBLISH
 * without flags.
 */
function contentAt(input: string, start: number): { content: string; end: number } | null {
  const digits = /^0([\x80-\xff]{0,2}[^\0\x80-\xff])/.exec(input.slice(start, start + 4))?.[1];
  if (digits === undefined) {
    return null;
  }
  const length = [...digits].reduceRight((sum, one) => sum * 128 + (one.charCodeAt(0) % 128), 0);
  const end = start + 1 + digits.length + length;
  return end > input.length ? null : { content: input.slice(end - length, end), end };
}

function commonMessage(content: string, version: 4 | 5): { subject: string; body: string } | null {
  const topicEnd = 2 + content.charCodeAt(0) * 256 + content.charCodeAt(1);
  const topic = content.slice(2, topicEnd);
  const isWhole = version === 5 ? content[topicEnd] === "\0" : topicEnd <= content.length;
  const isCommon = isWhole && isCommonText(topic) && !/[*>]|^spBv1\.0\//.test(topic);
  const subject = isCommon ? subjectOfTopic(topic) : null;
  return subject === null
    ? null
    : { subject, body: content.slice(version === 5 ? topicEnd + 1 : topicEnd) };
}

export class PlainMqttPackets implements MqttPackets {
  taken = 0;
  readonly #state: PlainState;
  readonly #fabric: Fabric;

  constructor(state: PlainState, fabric: Fabric) {
    this.#state = state;
    this.#fabric = fabric;
  }

  ingest(slot: SlotIndex, version: 4 | 5, packets: Uint8Array, nowMillis: number): Outcome {
    const { maxPayload } = this.#state.slot(slot).options;
    const input = textOf(packets);
    let frames = "";
    this.taken = 0;
    for (let packet = contentAt(input, 0); packet !== null; packet = contentAt(input, packet.end)) {
      const message = commonMessage(packet.content, version);
      if (message === null) {
        break;
      }
      const { subject, body } = message;
      const size = plainHeader.length + body.length;
      if (size > maxPayload || frames.length + maxFrameOverhead + body.length > maxChunkBytes) {
        break;
      }
      frames += `HPUB ${subject} ${plainHeader.length} ${size}\r\n${plainHeader}${body}\r\n`;
      this.taken = packet.end;
    }
    return frames === "" ? outcome.done : this.#fabric.ingest(slot, bytesOf(frames), nowMillis);
  }

  deliverAs(slot: SlotIndex, version: 0 | 4 | 5): void {
    this.#state.slot(slot).mqttVersion = version;
  }
}

/** Returns the packet for this slot, or null if the message must become a row. */
export function packetFor(state: PlainState, slot: PlainSlot, message: Message): string | null {
  const { subject, reply, headers, body, displaySubject = "" } = message;
  const isCommon =
    isCommonText(subject) &&
    reply === "" &&
    displaySubject === "" &&
    ["", plainHeader].includes(headers);
  const topic = isCommon ? topicOfSubject(subject) : null;
  const takesPackets =
    slot.mqttVersion !== 0 && slot.index !== message.origin && !state.handedSlots.has(slot.index);
  if (topic === null || !takesPackets) {
    return null;
  }
  const content =
    inward(twoBytes(topic.length)) + topic + (slot.mqttVersion === 5 ? "\0" : "") + body;
  return `0${inward(variableInteger(content.length))}${content}`;
}
