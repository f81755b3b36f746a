// Free ports for servers that must know each other's before they start. They are held until all are drawn: the system gives a port
// that was given back to the next who asks, about once in some thousand times.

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
