// Reserves free ports for servers that must know each other's ports before they start. The ports are held until all are chosen,
// because the kernel reuses a released port for the next request about once in a few thousand times.

/** Linux and macOS assign only higher ports to outgoing connections and to listeners on port 0. */
const unassigned = { first: 20_000, count: 12_000 } as const;
const maxAttempts = 100;

export class HeldPorts implements Disposable {
  readonly #listeners: Bun.TCPSocketListener[] = [];

  take(): number {
    return this.#listen(0);
  }

  /** For a peer that must be unreachable: while the port is held, every connection to it is closed at once. */
  takeClosing(): number {
    return this.#listen(0, (socket) => socket.terminate());
  }

  /** For a server that restarts: no other socket is given this port while the server is down. */
  takeUnassigned(): number {
    for (let attempt = 1; ; attempt++) {
      try {
        return this.#listen(unassigned.first + Math.floor(Math.random() * unassigned.count));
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
