// Generates and runs the fuzz steps that send stored messages: a consumer's batch and the response
// to a direct get. The records are written by the stores' own encoders.

import { copyBytes } from "../../src/base/bytes.ts";
import { DeliveryBatch, maxAllowanceBytes, recordLayout } from "../../src/base/delivery-batch.ts";
import { TextBytes } from "../../src/base/text-bytes.ts";
import { MemoryBlock } from "../../src/jetstream/store/memory/memory-block.ts";
import { emptyMessage, type NewMessage } from "../../src/jetstream/store/message-store.ts";
import { MessageView } from "../../src/jetstream/store/message-view.ts";
import {
  messageLength,
  recordKind,
  recordOverhead,
  writeChange,
  writeMessage,
} from "../../src/storage/log/record.ts";
import type { Fabric } from "../../src/wasm/fabric.ts";
import type { AccountIndex } from "../../src/wasm/fabric-handles.ts";
import { bytes } from "../contract/fabric/fabric-stage.ts";
import type { Dice } from "./delivery-dice.ts";
import { body, headerBlock, literalSubject, validPattern } from "./delivery-vocabulary.ts";

interface Stored {
  readonly subject: string;
  readonly headers: string;
  readonly body: string;
  readonly timeMicros: number;
  readonly restNanos: number;
  readonly expiresMicros: number;
  /**
   * In a file, what precedes the record: nothing, a tombstone, or a record that was omitted because
   * of damage.
   */
  readonly after: "" | "tombstone" | "damage";
}

export interface BatchStep {
  readonly kind: "batch";
  readonly account: number;
  readonly isFile: boolean;
  readonly messages: readonly Stored[];
  readonly cutBytes: number;
  readonly filter: string;
  readonly targets: readonly (readonly [subject: string, allowance: number])[];
  readonly numbers: Pick<
    DeliveryBatch,
    | "firstSequence"
    | "sequenceCount"
    | "consumerSequence"
    | "pending"
    | "maxMessages"
    | "extraBytes"
  >;
}

/** Numbers just below a change in their count of digits, and near the limits of 32 and 53 bits. */
function number(dice: Dice): number {
  const near = dice.pick([1, 1, 10 ** dice.between(1, 15), 2 ** 31, 2 ** 32, 2 ** 53 - 100]);
  return Math.max(1, near - dice.below(4));
}

function stored(dice: Dice): Stored {
  const micros = dice.pick([0, 120_000, dice.below(1e6)]);
  return {
    subject: literalSubject(dice),
    headers: dice.onceIn(3) ? headerBlock(dice) : "",
    body: body(dice),
    timeMicros: dice.onceIn(8) ? number(dice) : dice.below(2 ** 32) * 1e6 + micros,
    restNanos: dice.onceIn(2) ? 0 : dice.below(1000),
    expiresMicros: dice.onceIn(4) ? number(dice) : 0,
    after: dice.onceIn(6) ? dice.pick(["tombstone", "tombstone", "damage"]) : "",
  };
}

export function batchStep(dice: Dice, account: number): BatchStep {
  const allowance = (): number => (dice.onceIn(4) ? dice.below(400) : maxAllowanceBytes);
  return {
    kind: "batch",
    account,
    isFile: dice.onceIn(2),
    messages: dice.many(1, 6, () => stored(dice)),
    cutBytes: dice.onceIn(4) ? dice.below(60) : 0,
    filter: dice.onceIn(2) ? "" : dice.many(1, 3, () => validPattern(dice)).join(" "),
    targets: dice.many(1, 2, () => [literalSubject(dice), allowance()] as const),
    numbers: {
      firstSequence: number(dice),
      sequenceCount: dice.between(1, 12),
      consumerSequence: number(dice),
      pending: number(dice),
      maxMessages: dice.between(1, 12),
      extraBytes: dice.below(9),
    },
  };
}

function newMessage(message: Stored, sequence: number): NewMessage {
  return {
    ...emptyMessage(),
    ...message,
    sequence,
    headerBytes: bytes(message.headers),
    headerLength: message.headers.length,
    bodyBytes: bytes(message.body),
    bodyLength: message.body.length,
  };
}

function fileRecords({ messages, numbers }: BatchStep): Uint8Array {
  let sequence = numbers.firstSequence;
  const records = messages.map((message) => {
    sequence += message.after === "damage" ? 1 : 0;
    const content = newMessage(message, sequence++);
    const at = message.after === "tombstone" ? recordOverhead : 0;
    const subject = new TextBytes().set(content.subject);
    const record = new Uint8Array(at + messageLength(content, subject));
    const view = new DataView(record.buffer);
    writeChange(record, view, 0, recordOverhead, recordKind.removed, content.sequence, 1);
    writeMessage(record, view, at, content, subject, 0, 1, copyBytes);
    return record;
  });
  return new Uint8Array(Buffer.concat(records));
}

function memoryBlock({ messages, numbers }: BatchStep): MemoryBlock {
  const block = new MemoryBlock(numbers.firstSequence, new Uint32Array(0));
  for (const [index, message] of messages.entries()) {
    const content = newMessage(message, numbers.firstSequence + index);
    const subject = new TextBytes().set(content.subject);
    block.makeRoom(MemoryBlock.recordBytes(content, subject), 2 ** 30);
    block.append(content, subject, 0, 1, copyBytes);
  }
  return block;
}

/**
 * Sends the batch, and then its first message as a direct get. Returns what the fabric reported.
 */
export function runBatch(fabric: Fabric, account: AccountIndex, step: BatchStep): string {
  const block = memoryBlock(step);
  const first = new MessageView();
  block.read(block.first, 0, first);
  const batch = Object.assign(new DeliveryBatch(), step.numbers);
  batch.layout = step.isFile ? recordLayout.file : recordLayout.memory;
  batch.bytes = step.isFile ? fileRecords(step) : first.bytes;
  batch.end = Math.max(0, (step.isFile ? batch.bytes.length : block.usedBytes) - step.cutBytes);
  batch.filter = bytes(step.filter);
  batch.ackPrefix = bytes("$JS.ACK.S.C.");
  for (const [subject, allowance] of step.targets) {
    batch.targets[batch.targetCount] = bytes(subject);
    batch.allowances[batch.targetCount++] = allowance;
  }
  const count = fabric.deliverBatch(account, batch);
  const ranges = batch.sent.numbers.subarray(0, 2 * batch.sent.count);
  const used = batch.usedBytes.subarray(0, batch.targetCount);
  const result = `batch sent ${count}: ${ranges.join()}; used ${used.join()}`;
  const subject = step.targets[0]?.[0] ?? "";
  const to = { bytes: bytes(`x${subject}`), replyStart: 1, replyLength: subject.length };
  const lines = bytes("NATS/1.0\r\n");
  for (const own of [lines, lines, bytes("NATS/1.0\r\nA: b\r\n"), lines].slice(0, 1 + count)) {
    fabric.queueStoredReply(to, own, first);
  }
  return `${result}; get reached ${fabric.sendStoredReplies(account)}`;
}
