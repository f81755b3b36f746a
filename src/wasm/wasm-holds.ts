// Implements the Holds interface over the WASM module, and reads the traffic log and the tallies of
// assembly/delivery/.

import { concatBytes } from "../base/bytes.ts";
import {
  type HoldRole,
  type LoggedMessage,
  maxLoggedPayloadBytes,
  type Tally,
} from "../base/holds.ts";
import { textAt } from "../base/text.ts";
import type { Holds, PublishOptions } from "./fabric.ts";
import type { AccountIndex, SubscriptionRef } from "./fabric-handles.ts";
import type { InternalMessages } from "./internal-messages.ts";
import { type FabricExports, unsigned } from "./module.ts";
import type { Stage } from "./staged-text.ts";

const entryHeadBytes = 24;
const responseKind = 1;
const statusKind = 2;
const payloadKind = 3;
const kindBits = 2;
const tallyOffset = { messages: 0, bytes: 8, deliveredMillis: 16, ackLength: 24, ack: 48 } as const;

export interface WasmHoldsDeps {
  readonly exports: FabricExports;
  readonly bytes: Uint8Array;
  readonly stage: Stage;
  readonly inside: InternalMessages;
  readonly handleOf: (account: AccountIndex) => number;
}

export class WasmHolds implements Holds {
  readonly #deps: WasmHoldsDeps;
  readonly #view: DataView;
  #copy: WeakRef<Uint8Array> | null = null;
  #copiedEnd = 0;

  constructor(deps: WasmHoldsDeps) {
    this.#deps = deps;
    this.#view = new DataView(deps.bytes.buffer);
  }

  assign(subscription: SubscriptionRef, role: HoldRole, key: number): void {
    this.#deps.exports.assignHold(subscription | 0, role, key);
  }

  release(message: PublishOptions, key: number, isLocal: boolean): number {
    const { exports, inside, handleOf } = this.#deps;
    const account = handleOf(message.account);
    exports.beginRelease(key, isLocal ? 1 : 0);
    try {
      return inside.publish(account, message, false);
    } finally {
      exports.endHeld();
    }
  }

  setLogsTraffic(account: AccountIndex, isOn: boolean): void {
    const { exports, handleOf } = this.#deps;
    exports.setLogsTraffic(handleOf(account) | 0, isOn ? 1 : 0);
  }

  openTally(account: AccountIndex, reply: string, mutes = false): Tally | null {
    const { exports, stage } = this.#deps;
    const { start, length } = stage.text(reply);
    const address = unsigned(exports.openTally(account, start | 0, length, mutes ? 1 : 0));
    stage.clear();
    return address === 0 ? null : new WasmTally(this.#deps, this.#view, address);
  }

  get logPosition(): number {
    return this.#deps.exports.trafficLogPosition();
  }

  get logStartPosition(): number {
    return this.logPosition - this.#half(1).length - this.#half(0).length;
  }

  get logStartMillis(): number {
    return this.logStartPosition === 0
      ? Number.NEGATIVE_INFINITY
      : this.#view.getFloat64(this.#half(1).byteOffset, true);
  }

  findInLog(
    account: AccountIndex,
    from: number,
    matches: (link: number, millis: number) => boolean,
  ): number | null {
    let origin = this.logStartPosition;
    for (const { buffer, byteOffset, length } of [1, 0].map(this.#half)) {
      const view = new DataView(buffer, byteOffset, length);
      for (let at = 0; at < length; at += entryBytesAt(view, at)) {
        if (
          origin + at >= from &&
          view.getUint32(at + 8, true) === account &&
          matches(view.getUint32(at + 20, true) >>> kindBits, view.getFloat64(at, true))
        ) {
          return origin + at;
        }
      }
      origin += length;
    }
    return null;
  }

  readLog(account: AccountIndex, from: number, sinceMillis = 0): Iterable<LoggedMessage> {
    const end = this.logPosition;
    // After a failure the log is read once for each account, and they share one copy.
    const bytes =
      (this.#copiedEnd === end && this.#copy?.deref()) || concatBytes([1, 0].map(this.#half));
    this.#copy = new WeakRef(bytes);
    this.#copiedEnd = end;
    return entriesOf(bytes, end - bytes.length, account, from, sinceMillis);
  }

  payloadOf({ payload }: LoggedMessage): ReturnType<Holds["payloadOf"]> {
    const { exports, bytes } = this.#deps;
    if (
      payload === null ||
      exports.payloadRingPosition() - payload.position > maxLoggedPayloadBytes
    ) {
      return null;
    }
    const start = unsigned(exports.payloadRingStart()) + (payload.position % maxLoggedPayloadBytes);
    const body = start + payload.headerLength;
    return { headers: bytes.slice(start, body), body: bytes.slice(body, start + payload.length) };
  }

  readonly #half = (isOlder: number): Uint8Array => {
    const { exports, bytes } = this.#deps;
    const start = unsigned(exports.trafficLogStart(isOlder));
    return bytes.subarray(start, start + exports.trafficLogBytes(isOlder));
  };
}

class WasmTally implements Tally {
  readonly #deps: WasmHoldsDeps;
  readonly #view: DataView;
  readonly #address: number;

  constructor(deps: WasmHoldsDeps, view: DataView, address: number) {
    this.#deps = deps;
    this.#view = view;
    this.#address = address;
  }

  get messages(): number {
    return this.#view.getFloat64(this.#address + tallyOffset.messages, true);
  }

  set messages(count: number) {
    this.#view.setFloat64(this.#address + tallyOffset.messages, count, true);
  }

  get bytes(): number {
    return this.#view.getFloat64(this.#address + tallyOffset.bytes, true);
  }

  set bytes(count: number) {
    this.#view.setFloat64(this.#address + tallyOffset.bytes, count, true);
  }

  get deliveredMillis(): number {
    return this.#view.getFloat64(this.#address + tallyOffset.deliveredMillis, true);
  }

  get lastAck(): string {
    const length = this.#view.getUint32(this.#address + tallyOffset.ackLength, true);
    return textAt(this.#deps.bytes, this.#address + tallyOffset.ack, length);
  }

  close(): void {
    this.#deps.exports.closeTally(this.#address | 0);
  }
}

function entryBytesAt(view: DataView, at: number): number {
  const subjectBytes = view.getUint16(at + 12, true) + view.getUint16(at + 14, true);
  return (entryHeadBytes + subjectBytes + view.getUint32(at + 16, true) + 7) & ~7;
}

function payloadAt(view: DataView, at: number): LoggedMessage["payload"] {
  return {
    position: view.getFloat64(at, true),
    headerLength: view.getUint32(at + 8, true),
    length: view.getUint32(at + 12, true),
  };
}

/** `origin` is the position of the first byte. */
function* entriesOf(
  bytes: Uint8Array,
  origin: number,
  account: AccountIndex,
  from: number,
  sinceMillis: number,
): Iterable<LoggedMessage> {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  for (let at = 0; at < bytes.length; at += entryBytesAt(view, at)) {
    if (
      origin + at >= from &&
      view.getUint32(at + 8, true) === account &&
      view.getFloat64(at, true) >= sinceMillis
    ) {
      const subject = at + entryHeadBytes;
      const reply = subject + view.getUint16(at + 12, true);
      const body = reply + view.getUint16(at + 14, true);
      const kind = view.getUint32(at + 20, true);
      yield {
        position: origin + at,
        millis: view.getFloat64(at, true),
        isResponse: kind === responseKind || kind === statusKind,
        isStatus: kind === statusKind,
        link: kind >>> kindBits,
        subject: textAt(bytes, subject, reply - subject),
        reply: textAt(bytes, reply, body - reply),
        body: kind === payloadKind ? "" : textAt(bytes, body, view.getUint32(at + 16, true)),
        payload: kind === payloadKind ? payloadAt(view, body) : null,
      };
    }
  }
}
