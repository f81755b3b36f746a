// Implements the Holds interface over the WASM module, and reads the traffic log that assembly/delivery/traffic-log.ts writes.

import { byteTextAt } from "../base/byte-text.ts";
import type { HoldRole, LoggedMessage } from "../base/holds.ts";
import type { AccountIndex, Holds, PublishOptions, SlotIndex, SubscriptionRef } from "./fabric.ts";
import type { InternalMessages } from "./internal-messages.ts";
import { type FabricExports, unsigned } from "./module.ts";

const entryHeadBytes = 24;
const responseKind = 1;
const statusKind = 2;
const kindBits = 2;

export interface WasmHoldsDeps {
  readonly exports: FabricExports;
  readonly bytes: Uint8Array;
  readonly inside: InternalMessages;
  readonly handleOf: (account: AccountIndex) => number;
}

export class WasmHolds implements Holds {
  readonly #deps: WasmHoldsDeps;

  constructor(deps: WasmHoldsDeps) {
    this.#deps = deps;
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

  get logPosition(): number {
    return this.#deps.exports.trafficLogPosition();
  }

  readLog(account: AccountIndex, from: number): readonly LoggedMessage[] {
    const { bytes } = this.#deps;
    const found: LoggedMessage[] = [];
    this.#walk((view, at, position) => {
      if (position >= from && view.getUint32(at + 8, true) === account) {
        const subject = at + entryHeadBytes;
        const reply = subject + view.getUint16(at + 12, true);
        const body = reply + view.getUint16(at + 14, true);
        const kind = view.getUint32(at + 20, true);
        found.push({
          position,
          millis: view.getFloat64(at, true),
          isResponse: kind === responseKind || kind === statusKind,
          isStatus: kind === statusKind,
          link: kind >>> kindBits,
          subject: byteTextAt(bytes, subject, reply - subject),
          reply: byteTextAt(bytes, reply, body - reply),
          body: byteTextAt(bytes, body, view.getUint32(at + 16, true)),
        });
      }
    });
    return found;
  }

  firstGetOn(link: SlotIndex, sinceMillis: number): number | null {
    let first: number | null = null;
    this.#walk((view, at, position) => {
      if (
        view.getUint32(at + 20, true) >>> kindBits === link &&
        view.getFloat64(at, true) >= sinceMillis
      ) {
        first ??= position;
      }
    });
    return first;
  }

  /** Visits the address of each entry, oldest first. */
  #walk(visit: (view: DataView, at: number, position: number) => void): void {
    const { exports, bytes } = this.#deps;
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    let position = this.logPosition - exports.trafficLogBytes(0) - exports.trafficLogBytes(1);
    for (const isOlder of [1, 0]) {
      let at = unsigned(exports.trafficLogStart(isOlder));
      for (const end = at + exports.trafficLogBytes(isOlder); at < end; ) {
        visit(view, at, position);
        const subjectBytes = view.getUint16(at + 12, true) + view.getUint16(at + 14, true);
        const size = (entryHeadBytes + subjectBytes + view.getUint32(at + 16, true) + 7) & ~7;
        at += size;
        position += size;
      }
    }
  }
}
