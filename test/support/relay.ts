// Relays TCP connections between two programs on loopback. The relay can delay data, and can be cut
// and restored.

interface End {
  write(bytes: Uint8Array): number;
  terminate(): void;
}

interface Line {
  readonly near: End;
  far: End | null;
  /**
   * Data that arrived before the far end connected, or that its destination has not accepted yet.
   */
  readonly waiting: { readonly toNear: Uint8Array[]; readonly toFar: Uint8Array[] };
}

function write(to: End | null, waiting: Uint8Array[]): void {
  while (to !== null && waiting[0] !== undefined) {
    const taken = to.write(waiting[0]);
    if (taken < waiting[0].length) {
      waiting[0] = waiting[0].subarray(Math.max(taken, 0));
      return;
    }
    waiting.shift();
  }
}

export class Relay implements Disposable {
  readonly #targetPort: number;
  readonly #lines: Set<Line> = new Set();
  readonly #listener: Bun.TCPSocketListener<Line | null>;
  readonly #delayMillis: number;
  #isCut = false;

  constructor(targetPort: number, delayMillis = 0) {
    this.#delayMillis = delayMillis;
    this.#targetPort = targetPort;
    this.#listener = Bun.listen<Line | null>({
      hostname: "127.0.0.1",
      port: 0,
      data: null,
      socket: {
        open: (near) => this.#open(near),
        data: ({ data: line }, chunk) =>
          this.#delay(chunk, (bytes) => {
            line?.waiting.toFar.push(bytes);
            write(line?.far ?? null, line?.waiting.toFar ?? []);
          }),
        drain: (near) => write(near, near.data?.waiting.toNear ?? []),
        close: ({ data: line }) => this.#end(line),
      },
    });
  }

  get port(): number {
    return this.#listener.port;
  }

  /** Closes all existing connections and rejects new ones. */
  cut(): void {
    this.#isCut = true;
    for (const line of [...this.#lines]) {
      this.#end(line);
    }
  }

  repair(): void {
    this.#isCut = false;
  }

  #open(near: Bun.Socket<Line | null>): void {
    if (this.#isCut) {
      near.terminate();
      return;
    }
    const line: Line = { near, far: null, waiting: { toNear: [], toFar: [] } };
    near.data = line;
    this.#lines.add(line);
    const socket: Bun.SocketHandler = {
      open: (far) => {
        line.far = far;
        write(far, line.waiting.toFar);
      },
      data: (_far, chunk) =>
        this.#delay(chunk, (bytes) => {
          line.waiting.toNear.push(bytes);
          write(near, line.waiting.toNear);
        }),
      drain: (far) => write(far, line.waiting.toFar),
      close: () => this.#end(line),
      connectError: () => this.#end(line),
    };
    void Bun.connect({ hostname: "127.0.0.1", port: this.#targetPort, socket }).catch(
      () => undefined,
    );
  }

  #delay(chunk: Uint8Array, forward: (bytes: Uint8Array) => void): void {
    const bytes = new Uint8Array(chunk);
    if (this.#delayMillis > 0) {
      setTimeout(forward, this.#delayMillis, bytes);
    } else {
      forward(bytes);
    }
  }

  #end(line: Line | null): void {
    if (line !== null && this.#lines.delete(line)) {
      line.near.terminate();
      line.far?.terminate();
    }
  }

  [Symbol.dispose](): void {
    this.cut();
    this.#listener.stop(true);
  }
}
