// Parses the server-to-client side of the NATS protocol into lines and messages, from chunks of any
// size.

import { concatBytes, freeBuffer } from "../base/bytes.ts";
import { textAt } from "../base/text.ts";

export type ServerLine =
  | { readonly kind: "info"; readonly json: string }
  | {
      readonly kind: "message";
      readonly subject: string;
      readonly sid: string;
      /** "" if there is none. */
      readonly reply: string;
      /** Empty if the message has no headers. */
      readonly header: Uint8Array;
      readonly payload: Uint8Array;
    }
  | { readonly kind: "ping" }
  | { readonly kind: "pong" }
  | { readonly kind: "error"; readonly text: string };

const lineFeed = 0x0a;
const lineEndBytes = 2;
const minFreedBytes: number = 16 * 1024;

export class WireReader {
  readonly #maxBytes: number;
  readonly #freesChunks: boolean;
  #waiting: Uint8Array[] = [];
  #waitingBytes = 0;
  /** Parsing cannot make progress until this many bytes are buffered. */
  #neededBytes = 1;

  /**
   * Messages longer than `maxBytes` are refused. With `freesChunks`, each chunk must have a buffer
   * that nothing else uses.
   */
  constructor(maxBytes: number, freesChunks = false) {
    this.#freesChunks = freesChunks;
    this.#maxBytes = maxBytes;
  }

  /** Returns null if a message exceeds the size limit. */
  read(chunk: Uint8Array): readonly ServerLine[] | null {
    this.#waiting.push(chunk);
    this.#waitingBytes += chunk.length;
    if (this.#waitingBytes < this.#neededBytes) {
      return [];
    }
    const isWhole = this.#freesChunks && this.#waiting.length === 1;
    const bytes = isWhole ? chunk : concatBytes(this.#waiting);
    const lines: ServerLine[] = [];
    let at = 0;
    this.#neededBytes = 1;
    while (at < bytes.length) {
      const end = bytes.indexOf(lineFeed, at);
      if (end < 0) {
        this.#neededBytes = bytes.length - at + 1;
        break;
      }
      const words = textAt(bytes, at, end - at).trimEnd();
      const size = sizeOf(words);
      if (size > this.#maxBytes) {
        return null;
      }
      const next = end + 1 + (size < 0 ? 0 : size + lineEndBytes);
      if (next > bytes.length) {
        this.#neededBytes = next - at;
        break;
      }
      const line = lineOf(words, bytes.subarray(end + 1, end + 1 + Math.max(0, size)));
      if (line !== null) {
        lines.push(line);
      }
      at = next;
    }
    this.#keepFrom(bytes, at);
    return lines;
  }

  #keepFrom(bytes: Uint8Array, at: number): void {
    const used = this.#waiting;
    this.#waitingBytes = bytes.length - at;
    if (at === 0) {
      this.#waiting = [bytes];
    } else {
      this.#waiting = at === bytes.length ? [] : [bytes.slice(at)];
    }
    if (this.#freesChunks && bytes.length >= minFreedBytes) {
      // During a fast transfer, the garbage collector would free these too late.
      for (const part of new Set([bytes, ...used]).difference(new Set(this.#waiting))) {
        freeBuffer(part.buffer);
      }
    }
  }
}

/** The size of the payload that follows the line; -1 if it has none. */
function sizeOf(words: string): number {
  return /^H?MSG /.test(words) ? Number(words.slice(words.lastIndexOf(" ") + 1)) : -1;
}

/** Returns null for lines that need no handling, such as +OK. */
function lineOf(words: string, body: Uint8Array): ServerLine | null {
  const [verb = "", ...parts] = words.split(" ");
  switch (verb) {
    case "INFO":
      return { kind: "info", json: parts.join(" ") };
    case "PING":
      return { kind: "ping" };
    case "PONG":
      return { kind: "pong" };
    case "-ERR":
      return { kind: "error", text: parts.join(" ").replace(/^'|'$/g, "") };
    case "MSG":
    case "HMSG": {
      const sizes = verb === "MSG" ? 1 : 2;
      const headerLength = verb === "MSG" ? 0 : Number(parts.at(-2));
      const [subject = "", sid = "", reply = ""] = parts.slice(0, -sizes);
      const header = body.slice(0, headerLength);
      return { kind: "message", subject, sid, reply, header, payload: body.slice(headerLength) };
    }
    default:
      return null;
  }
}
