// Builds the header blocks that consumers send: status messages, and headers added to a delivered
// message. Clients match the status texts exactly.

import { utf8Bytes, writeText } from "../../../base/text.ts";
import { oneLine } from "../../../protocol/headers.ts";
import { copyLinesBut } from "../../stream/header-lines.ts";
import type { OpenPull } from "../../stream/receiver-state.ts";

const versionLine: Uint8Array = utf8Bytes("NATS/1.0\r\n");
const lineEndLength = 2;

type StatusName =
  | "noMessages"
  | "requestsPending"
  | "pushBased"
  | "beyondGrant"
  | "exceededMaxWaiting"
  | "requiredApiLevel"
  | "flowControlRequest";

export const status: Readonly<Record<StatusName, Uint8Array>> = {
  noMessages: block("404 No Messages"),
  requestsPending: block("408 Requests Pending"),
  pushBased: block("409 Consumer is push based"),
  beyondGrant: block("409 Consumer filter exceeds the grant; update the consumer"),
  exceededMaxWaiting: block("409 Exceeded MaxWaiting"),
  requiredApiLevel: block("412 Required Api Level"),
  flowControlRequest: block("100 FlowControl Request"),
};

/** Builds a status without any headers. */
export function block(statusLine: string): Uint8Array {
  return utf8Bytes(`NATS/1.0 ${oneLine(statusLine)}\r\n\r\n`);
}

/**
 * Builds a status that reports how many messages and bytes of a pull request were not delivered.
 */
export function endOfRequest(statusLine: string, messages: number, bytes: number): Uint8Array {
  return utf8Bytes(
    `NATS/1.0 ${oneLine(statusLine)}\r\nNats-Pending-Messages: ${messages}\r\nNats-Pending-Bytes: ${bytes}\r\n\r\n`,
  );
}

/**
 * Builds the status of a request that came through a service import of a server that stops or has
 * failed.
 */
export function endOfImport({
  batch,
  maxBytes,
  expiresAt,
}: Pick<OpenPull, "batch" | "maxBytes" | "expiresAt">): Uint8Array {
  const line = Number.isFinite(expiresAt) ? "408 Request Timeout" : "409 Server Shutdown";
  return endOfRequest(line, batch, maxBytes);
}

/**
 * `stalled` is the subject of an unanswered flow control request, or "" if there is none. Only
 * paced consumers report `pending`.
 */
export function idleHeartbeat(
  consumerSequence: number,
  streamSequence: number,
  stalled: string,
  pending: number | null = null,
): Uint8Array {
  const lag = pending === null ? "" : `Nats-Pending-Messages: ${pending}\r\n`;
  const stall = stalled === "" ? "" : `Nats-Consumer-Stalled: ${stalled}\r\n`;
  return utf8Bytes(
    `NATS/1.0 100 Idle Heartbeat\r\nNats-Last-Consumer: ${consumerSequence}\r\nNats-Last-Stream: ${streamSequence}\r\n${stall}${lag}\r\n`,
  );
}

/** A header key with its colon, in the list form that `copyLinesBut` takes. */
export type AddedKey = readonly [string];
export const messageSizeKey: AddedKey = ["Nats-Msg-Size:"];
export const pinIdKey: AddedKey = ["Nats-Pin-Id:"];

/** A reusable buffer for a message's header block plus one added header. */
export class AddedHeader {
  /** The block occupies the bytes from 0 to `length`. */
  bytes: Uint8Array = new Uint8Array(0);
  length = 0;

  /**
   * Copies the header block at `start`, which may be empty, and adds the header. It replaces an
   * existing header with the same key. `value` must be ASCII.
   */
  write(header: Uint8Array, start: number, length: number, key: AddedKey, value: string): void {
    const own = Math.max(0, length - lineEndLength);
    const needed = versionLine.length + own + key[0].length + 1 + value.length + 2 * lineEndLength;
    if (this.bytes.length < needed) {
      this.bytes = new Uint8Array(needed * 2);
    }
    let kept = versionLine.length;
    if (own === 0) {
      this.bytes.set(versionLine);
    } else {
      kept = copyLinesBut(key, header, start, start + own, this.bytes, 0);
    }
    this.length = kept;
    this.#append(key[0]);
    this.#append(" ");
    this.#append(value);
    this.#append("\r\n\r\n");
  }

  #append(text: string): void {
    this.length = writeText(text, this.bytes, this.length);
  }
}
