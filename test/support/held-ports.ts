// Chooses free ports for servers whose ports must be known before they start. The ports are
// reserved until all are chosen.

import { PortBlock } from "../../src/host/network/port-block.ts";

/** Each process has one block, so it never takes the port of another's server that is down. */
let block: PortBlock | undefined;

function listen(
  port: number,
  open: (socket: Bun.Socket) => void = () => undefined,
): Bun.TCPSocketListener {
  const socket = { open, data: () => undefined };
  return Bun.listen({ hostname: "127.0.0.1", port, exclusive: true, socket });
}

export class HeldPorts implements Disposable {
  readonly #listeners: Bun.TCPSocketListener[] = [];

  /**
   * For a peer that must be unreachable: while the port is reserved, every connection to it is
   * closed at once.
   */
  takeClosing(): number {
    return this.#hold(listen(0, (socket) => socket.terminate()));
  }

  /**
   * The kernel gives this port to no other socket before the server starts, or while it is down.
   */
  take(): number {
    block ??= new PortBlock();
    return this.#hold(block.listenOnNext(listen));
  }

  #hold(listener: Bun.TCPSocketListener): number {
    this.#listeners.push(listener);
    return listener.port;
  }

  [Symbol.dispose](): void {
    for (const listener of this.#listeners.splice(0)) {
      listener.stop(true);
    }
  }
}

export function freePort(): number {
  using held = new HeldPorts();
  return held.take();
}

export function freePorts(count: number): number[] {
  using held = new HeldPorts();
  return Array.from({ length: count }, () => held.take());
}
