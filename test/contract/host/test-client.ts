// Implements the peer of a connection for the network contract tests, over any Socket.

import type { Socket, SocketHandlers } from "../../../src/ports/network.ts";

export class TestClient implements SocketHandlers {
  readonly #chunks: Uint8Array[] = [];
  #receivedBytes = 0;
  #closes = 0;
  #queue: Uint8Array[] = [];
  #socket: Socket | null = null;
  #wake: () => void = () => {};

  opened(socket: Socket): SocketHandlers {
    this.#socket = socket;
    this.#wake();
    return this;
  }

  get closes(): number {
    return this.#closes;
  }

  get receivedBytes(): number {
    return this.#receivedBytes;
  }

  get socket(): Socket {
    if (this.#socket === null) {
      throw new Error("not connected");
    }
    return this.#socket;
  }

  received(): string {
    return Buffer.concat(this.#chunks).toString("latin1");
  }

  /** Sends all of the text, even if the socket accepts only part of it at a time. */
  send(text: string): void {
    this.#queue.push(Buffer.from(text, "latin1"));
    this.#sendQueued();
  }

  get hasUnsent(): boolean {
    return this.#queue.length > 0;
  }

  /** Resolves once `condition` is true. It is checked after every event on this side. */
  async until(condition: () => boolean): Promise<void> {
    while (!condition()) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }

  data(chunk: Uint8Array): void {
    this.#chunks.push(chunk);
    this.#receivedBytes += chunk.length;
    this.#wake();
  }

  drain(): void {
    this.#sendQueued();
    this.#wake();
  }

  close(): void {
    this.#closes += 1;
    this.#wake();
  }

  #sendQueued(): void {
    while (this.#socket !== null) {
      const [first, ...rest] = this.#queue;
      if (first === undefined) {
        return;
      }
      const taken = this.#socket.write(first, 0, first.length);
      if (taken <= 0) {
        return;
      }
      this.#queue = taken === first.length ? rest : [first.subarray(taken), ...rest];
    }
  }
}

/** The server side of a connection, which records all events for a test to inspect. */
export class Recorder extends TestClient {
  #drains = 0;
  /** Called in the turn in which data arrives. */
  onData: () => void = () => {};
  #failure: Error | undefined;

  get drains(): number {
    return this.#drains;
  }

  get failure(): Error | undefined {
    return this.#failure;
  }

  override data(chunk: Uint8Array): void {
    super.data(chunk);
    this.onData();
  }

  override drain(): void {
    this.#drains += 1;
    super.drain();
  }

  override close(error?: Error): void {
    this.#failure = error;
    super.close();
  }
}
