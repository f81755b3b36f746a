// Chooses ports for servers whose ports must be known before they start, and must stay free while
// they are down. A port that the kernel assigned would go to another socket in the meantime.

import { randomInt } from "node:crypto";

/**
 * Linux, macOS and Windows assign only higher ports to outgoing connections and to listeners on
 * port 0.
 */
const firstPort = 20_100;
const portsPerBlock = 200;
const blockCount = 59;

/**
 * Blocks are taken in sequence, so that the clients of a stopped server do not find a new one. The
 * first is random, because `bun --hot` evaluates this module again while those clients reconnect.
 */
let nextBlock: number = randomInt(blockCount);

/** A range of ports from which no other PortBlock takes any, in this process or another. */
export class PortBlock implements Disposable {
  /**
   * Listens on the block's last port, because other programs prefer round numbers. Null if no block
   * was free: then the kernel assigns ports.
   */
  readonly #lock: Bun.TCPSocketListener | null;
  /** Starts at random, so that successive owners of a block rarely have the same ports. */
  #nextPort: number = randomInt(portsPerBlock);

  /** The block contains none of the `reserved` ports, which the caller is going to bind. */
  constructor(reserved: readonly number[] = []) {
    this.#lock = lockFreeBlock(reserved);
  }

  /** Calls `listen` with the next ports until it does not throw, and returns its result. */
  listenOnNext<Listener>(listen: (port: number) => Listener): Listener {
    if (this.#lock === null) {
      return listen(0);
    }
    for (let attempt = 1; ; attempt++) {
      try {
        return listen(this.#lock.port - 1 - (this.#nextPort++ % (portsPerBlock - 1)));
      } catch (failure) {
        if (attempt === portsPerBlock) {
          throw failure;
        }
      }
    }
  }

  [Symbol.dispose](): void {
    this.#lock?.stop(true);
  }
}

function lockFreeBlock(reserved: readonly number[]): Bun.TCPSocketListener | null {
  const socket = { open: (peer: Bun.Socket) => peer.terminate(), data: () => undefined };
  for (let attempt = 0; attempt < blockCount; attempt++) {
    const first = firstPort + (nextBlock++ % blockCount) * portsPerBlock;
    const port = first + portsPerBlock - 1;
    if (reserved.some((other) => other >= first && other <= port)) {
      continue;
    }
    try {
      const lock = Bun.listen({ hostname: "127.0.0.1", port, exclusive: true, socket });
      lock.unref();
      return lock;
    } catch {
      // The block is in use.
    }
  }
  return null;
}
