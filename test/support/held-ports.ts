// Reserves free ports for servers that must know each other's ports before they start. The ports are held until all are chosen,
// because the kernel reuses a released port for the next request about once in a few thousand times.

export class HeldPorts implements Disposable {
  readonly #listeners: Bun.TCPSocketListener[] = [];

  take(): number {
    const listener = Bun.listen({
      hostname: "127.0.0.1",
      port: 0,
      socket: { data: () => undefined },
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
