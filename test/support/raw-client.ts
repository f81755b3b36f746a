// Implements a client that sends exact bytes and records what it receives, for input that no client
// library would send. The only protocol that it knows is the handshake in `open`.

import { waitUntil } from "./wait-until.ts";

const decoder: TextDecoder = new TextDecoder("latin1");

/** Encodes each character as one byte, so "\xff" is one byte on the wire. */
function bytesOf(text: string): Uint8Array {
  return Uint8Array.from(text, (character) => character.charCodeAt(0) & 0xff);
}

export class RawClient implements Disposable {
  #socket: Bun.Socket | null = null;
  readonly #waiting: Uint8Array[] = [];
  #text = "";
  #keeps = true;
  #receivedBytes = 0;
  #isClosed = false;

  /**
   * Connects and reads INFO; with `connect`, also sends CONNECT (with these fields) and waits for
   * PONG.
   */
  static async open(port: number, connect: object | null = {}): Promise<RawClient> {
    const client = new RawClient();
    await client.#dial(port);
    await client.until("INFO {", 8000);
    await client.until("\r\n");
    client.#text = client.#text.slice(client.#text.indexOf("\r\n") + 2);
    if (connect !== null) {
      const fields = { verbose: false, headers: true, ...connect };
      client.send(`CONNECT ${JSON.stringify(fields)}\r\nPING\r\n`);
      await client.until("PONG\r\n");
      client.forget();
    }
    return client;
  }

  async #dial(port: number): Promise<void> {
    this.#socket = await Bun.connect({
      hostname: "127.0.0.1",
      port,
      socket: {
        data: (_socket, chunk) => {
          this.#receivedBytes += chunk.length;
          if (this.#keeps) {
            this.#text += decoder.decode(chunk);
          }
        },
        drain: () => this.#write(),
        close: () => {
          this.#isClosed = true;
        },
        error: () => {
          this.#isClosed = true;
        },
      },
    });
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  get receivedBytes(): number {
    return this.#receivedBytes;
  }

  /** The data received since the last `forget`, one character per byte. */
  get received(): string {
    return this.#text;
  }

  /** Bytes passed to `send` that the kernel has not accepted yet. */
  get unsentBytes(): number {
    return this.#waiting.reduce((sum, chunk) => sum + chunk.length, 0);
  }

  forget(): void {
    this.#text = "";
  }

  /** Resets the byte count, then counts received bytes without storing them. */
  countOnly(): void {
    this.#keeps = false;
    this.#receivedBytes = 0;
    this.#text = "";
  }

  send(data: string | Uint8Array): void {
    this.#waiting.push(typeof data === "string" ? bytesOf(data) : data);
    this.#write();
  }

  #write(): void {
    const socket = this.#socket;
    while (socket !== null && !this.#isClosed) {
      const first = this.#waiting[0];
      if (first === undefined) {
        return;
      }
      const taken = socket.write(first);
      if (taken < 0) {
        this.#isClosed = true;
        return;
      }
      if (taken < first.length) {
        this.#waiting[0] = first.subarray(taken);
        return;
      }
      this.#waiting.shift();
    }
  }

  /** Stops reading, so that data backs up in the kernel's buffers and then in the server. */
  stopReading(): void {
    this.#socket?.pause();
  }

  readAgain(): void {
    this.#socket?.resume();
  }

  /** Waits until the received data contains this text, and returns all of the data. */
  async until(text: string, limitMillis = 5000): Promise<string> {
    try {
      return await waitUntil(
        `"${text.slice(0, 60)}"`,
        () => {
          if (this.#text.includes(text)) {
            return this.#text;
          }
          if (this.#isClosed) {
            throw new Error("the server closed the connection");
          }
          return null;
        },
        limitMillis,
      );
    } catch (cause) {
      throw new Error(`waiting for "${text.slice(0, 60)}", got "${this.#text.slice(0, 300)}"`, {
        cause,
      });
    }
  }

  /**
   * Sends PING and waits for its PONG, which shows that the server has processed everything sent
   * before.
   */
  async roundTrip(limitMillis = 5000): Promise<string> {
    const pongs = this.#text.split("PONG\r\n").length;
    this.send("PING\r\n");
    return await waitUntil(
      "PONG",
      () => {
        if (this.#text.split("PONG\r\n").length > pongs) {
          return this.#text;
        }
        if (this.#isClosed) {
          throw new Error(`the server closed the connection after "${this.#text.slice(-200)}"`);
        }
        return null;
      },
      limitMillis,
    );
  }

  /** Waits for the server to close the connection, and returns the data received. */
  async untilClosed(limitMillis = 5000): Promise<string> {
    await waitUntil("the server's closing", () => this.#isClosed, limitMillis);
    return this.#text;
  }

  /** Closes the connection with a reset, like a process that is killed with unread data. */
  reset(): void {
    this.#socket?.terminate();
    this.#isClosed = true;
  }

  [Symbol.dispose](): void {
    this.#socket?.terminate();
    this.#isClosed = true;
  }
}
