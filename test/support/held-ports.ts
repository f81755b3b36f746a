// Chooses free ports for servers whose ports must be known before they start. The ports are
// reserved until all are chosen.

/** Linux and macOS assign only higher ports to outgoing connections and to listeners on port 0. */
const unassigned = { first: 20_000, count: 12_000 } as const;
const maxAttempts = 1000;
/**
 * Ports are taken in sequence, so that a process does not reuse the port of a server that is down.
 * Each process starts elsewhere.
 */
let nextOffset = process.pid * 997;

export class HeldPorts implements Disposable {
  readonly #listeners: Bun.TCPSocketListener[] = [];

  /**
   * For a peer that must be unreachable: while the port is reserved, every connection to it is
   * closed at once.
   */
  takeClosing(): number {
    return this.#listen(0, (socket) => socket.terminate());
  }

  /**
   * The kernel gives this port to no other socket before the server starts, or while it is down.
   */
  take(): number {
    for (let attempt = 1; ; attempt++) {
      try {
        return this.#listen(unassigned.first + (nextOffset++ % unassigned.count));
      } catch (failure) {
        if (attempt === maxAttempts) {
          throw failure;
        }
      }
    }
  }

  #listen(port: number, open: (socket: Bun.Socket) => void = () => undefined): number {
    const listener = Bun.listen({
      hostname: "127.0.0.1",
      port,
      socket: { open, data: () => undefined },
    });
    this.#listeners.push(listener);
    return listener.port;
  }

  [Symbol.dispose](): void {
    for (const listener of this.#listeners.splice(0)) {
      listener.stop(true);
    }
  }
}

export function freePorts(count: number): number[] {
  using held = new HeldPorts();
  return Array.from({ length: count }, () => held.take());
}
