// Carries a peer's bytes over TCP, TLS, a WebSocket or an in-process pipe, and ends the connection
// with an exact goodbye. Texts have one character for each byte.

import { required } from "../../src/base/assert.ts";
import type { InProcessConnection } from "../../types/index.d.ts";
import { frame, handshake, opcode } from "../support/raw-websocket.ts";
import { waitUntil } from "../support/wait-until.ts";

/** A busy machine runs many cells at once. */
export const patienceMillis = 40_000;
const frameBytes = 32 * 1024;

/** Each goodbye is followed by those of the lower layers, which come earlier in this list. */
export type Goodbye = "FIN" | "close_notify" | "close frame" | "DISCONNECT";

export class Line implements Disposable {
  /** The received text that no parser has taken yet. */
  text = "";
  onText: () => void = () => undefined;
  isClosed = false;
  #pauseMillisAfter: ((bytes: number) => number) | null = null;
  #socket: Bun.Socket<{ line: Line | null }> | null = null;
  readonly #pipe: { writer: WritableStreamDefaultWriter<Uint8Array>; close(): void } | null;
  #resumed: PromiseWithResolvers<void> | null = null;
  readonly #unsent: (Uint8Array | (() => void))[] = [];
  #isSecure = false;
  /** The incomplete frame. Null unless this is a WebSocket. */
  #frames: Buffer | null = null;

  constructor(pipe: InProcessConnection | null = null) {
    this.#pipe = pipe && { writer: pipe.writable.getWriter(), close: pipe.close };
    if (pipe !== null) {
      void this.#readPipe(pipe.readable);
    }
  }

  static async dial(port: number): Promise<Line> {
    const line = new Line();
    const socket = Line.#handlers;
    line.#socket = await Bun.connect({ hostname: "127.0.0.1", port, data: { line }, socket });
    return line;
  }

  static readonly #handlers: Bun.SocketHandler<{ line: Line | null }> = {
    data: ({ data: { line } }, chunk) => (line === null ? undefined : line.#receive(chunk)),
    drain: ({ data: { line } }) => (line === null ? undefined : line.#write()),
    handshake: ({ data: { line } }) => (line === null ? undefined : line.#onSecured()),
    close: ({ data: { line } }) => {
      if (line !== null) {
        line.isClosed = true;
      }
    },
    error: () => undefined,
  };

  #onSecured(): void {
    this.#isSecure = true;
  }

  async #readPipe(readable: ReadableStream<Uint8Array>): Promise<void> {
    for await (const chunk of readable) {
      this.#receive(Buffer.from(chunk));
      await this.#resumed?.promise;
    }
    this.isClosed = true;
  }

  get localPort(): number {
    return this.#socket?.localPort ?? 0;
  }

  async secure(tls: Bun.TLSOptions): Promise<void> {
    const plain = required(this.#socket, "the socket");
    const options = { data: { line: this }, tls, socket: Line.#handlers };
    const [raw, secured] = plain.upgradeTLS<{ line: Line | null }>(options);
    raw.data = { line: null };
    this.#socket = secured;
    await this.until("the TLS handshake", () => this.#isSecure);
  }

  async upgrade(path: string): Promise<void> {
    this.send(handshake(path === "/mqtt" ? { "sec-websocket-protocol": "mqtt" } : {}, path));
    await this.take("\r\n\r\n");
    const rest = Buffer.from(this.text, "latin1");
    this.text = "";
    this.#frames = Buffer.alloc(0);
    this.#receive(rest);
  }

  /** Removes and returns the received text up to this mark. */
  async take(mark: string): Promise<string> {
    await this.until(JSON.stringify(mark), () => this.text.includes(mark));
    const taken = this.text.slice(0, this.text.indexOf(mark) + mark.length);
    this.text = this.text.slice(taken.length);
    return taken;
  }

  async until(what: string, isMet: () => boolean): Promise<void> {
    await waitUntil(what, () => isMet() || this.isClosed, patienceMillis, 2);
    if (!isMet()) {
      throw new Error(`the server closed before ${what}, after "${this.text.slice(-200)}"`);
    }
  }

  #receive(chunk: Buffer): void {
    this.text += this.#frames === null ? chunk.toString("latin1") : this.#unframe(chunk);
    this.onText();
    if (this.#pauseMillisAfter !== null && this.#resumed === null) {
      this.pause();
      setTimeout(() => this.resume(), this.#pauseMillisAfter(chunk.length));
    }
  }

  #unframe(chunk: Buffer): string {
    let bytes = Buffer.concat([this.#frames ?? Buffer.alloc(0), chunk]);
    let text = "";
    while (bytes.length >= 2) {
      const short = bytes.readUInt8(1);
      const head = short < 126 ? 2 : short === 126 ? 4 : 10;
      const end = bytes.length < head ? head : head + lengthOfFrame(bytes, head);
      if (bytes.length < end) {
        break;
      }
      const isData = (bytes.readUInt8(0) & 0x0f) < opcode.close;
      text += isData ? bytes.toString("latin1", head, end) : "";
      bytes = bytes.subarray(end);
    }
    this.#frames = bytes;
    return text;
  }

  pause(): void {
    this.#resumed ??= Promise.withResolvers();
    this.#socket?.pause();
  }

  resume(): void {
    this.#resumed?.resolve();
    this.#resumed = null;
    this.#socket?.resume();
  }

  /** Resumes the line, which from now on waits after each read. */
  readSlowly(pauseMillisAfter: (bytes: number) => number): void {
    this.#pauseMillisAfter = pauseMillisAfter;
    this.resume();
  }

  send(text: string): void {
    const bytes = Buffer.from(text, "latin1");
    if (this.#pipe !== null) {
      this.#pipe.writer.write(bytes).catch(() => undefined);
    } else if (this.#frames === null) {
      this.#unsent.push(bytes);
    } else {
      for (let at = 0; at < bytes.length; at += frameBytes) {
        this.#unsent.push(frame(opcode.binary, bytes.subarray(at, at + frameBytes)));
      }
    }
    this.#write();
  }

  /** The line reads on until the server closes it, so that this side causes no reset. */
  end(goodbye: Goodbye): void {
    void this.#pipe?.writer.close();
    if (this.#frames !== null && goodbye !== "FIN" && goodbye !== "close_notify") {
      this.#unsent.push(frame(opcode.close, Uint8Array.of(3, 0xe8)));
    }
    // On a TLS socket, Bun's `shutdown` sends only FIN, and `end` sends close_notify.
    const sendsNotify = this.#isSecure && goodbye !== "FIN";
    this.#unsent.push(() => (sendsNotify ? this.#socket?.end() : this.#socket?.shutdown()));
    this.#write();
  }

  #write(): void {
    for (let first = this.#unsent[0]; first !== undefined; first = this.#unsent[0]) {
      if (typeof first === "function") {
        this.#unsent.shift();
        first();
        continue;
      }
      const taken = this.#socket?.write(first) ?? -1;
      if (taken >= 0 && taken < first.length) {
        this.#unsent[0] = first.subarray(taken);
        return;
      }
      this.#unsent.shift();
    }
  }

  [Symbol.dispose](): void {
    this.resume();
    this.#socket?.terminate();
    this.#pipe?.close();
  }
}

function lengthOfFrame(bytes: Buffer, head: number): number {
  if (head === 2) {
    return bytes.readUInt8(1);
  }
  return head === 4 ? bytes.readUInt16BE(2) : bytes.readUInt32BE(6);
}
