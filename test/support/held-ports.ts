// Chooses free ports for servers whose ports must be known before they start. The ports are
// reserved until all are chosen.

/** Linux and macOS assign only higher ports to outgoing connections and to listeners on port 0. */
const unassigned = { first: 20_000, count: 12_000 } as const;
const portsPerBlock = 200;
const blockCount: number = unassigned.count / portsPerBlock;

/**
 * Each process takes its ports from a block of its own, so it never takes the port of another
 * process's server that is down. This listener on the block's first port is the lock.
 */
let blockLock: Bun.TCPSocketListener | undefined;
/** Ports are taken in sequence, so that a process does not soon reuse one of its own either. */
let portsTaken = 0;

function listen(
  port: number,
  open: (socket: Bun.Socket) => void = () => undefined,
): Bun.TCPSocketListener {
  const socket = { open, data: () => undefined };
  return Bun.listen({ hostname: "127.0.0.1", port, exclusive: true, socket });
}

function listenOnFirstFree(
  maxAttempts: number,
  portOf: (attempt: number) => number,
): Bun.TCPSocketListener {
  for (let attempt = 1; ; attempt++) {
    try {
      return listen(portOf(attempt));
    } catch (failure) {
      if (attempt === maxAttempts) {
        throw failure;
      }
    }
  }
}

function ownBlock(): number {
  blockLock ??= listenOnFirstFree(
    blockCount,
    (attempt) => unassigned.first + ((process.pid + attempt) % blockCount) * portsPerBlock,
  );
  blockLock.unref();
  return blockLock.port;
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
    const block = ownBlock();
    return this.#hold(
      listenOnFirstFree(portsPerBlock, () => block + (portsTaken++ % portsPerBlock)),
    );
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
