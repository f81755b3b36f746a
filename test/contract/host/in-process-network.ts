// Presents in-process pipes as a Network, so that the network contract can be run against them.

import { NetworkError } from "../../../src/base/server-error.ts";
import { openPipe } from "../../../src/host/network/in-process-network.ts";
import type {
  DialAddress,
  ListenAddress,
  Listener,
  Network,
  Socket,
  SocketHandlers,
} from "../../../src/ports/network.ts";
import type { Timers } from "../../../src/ports/timers.ts";

type Accept = (socket: Socket) => SocketHandlers;

const loopback = "127.0.0.1";

/** A network whose listeners only this program can reach. */
export class InProcessNetwork implements Network {
  readonly #timers: Timers;
  readonly #accepting: Map<number, Accept> = new Map();

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  listen(wanted: ListenAddress, accept: Accept): Listener {
    const port = wanted.port === 0 ? this.#freePort() : wanted.port;
    if (this.#accepting.has(port)) {
      const text = `listen tcp ${wanted.host}:${port}: bind: address already in use`;
      throw new NetworkError("EADDRINUSE", text);
    }
    this.#accepting.set(port, accept);
    const stop = (): void => {
      if (this.#accepting.get(port) === accept) {
        this.#accepting.delete(port);
      }
    };
    return { host: wanted.host, port, stop, [Symbol.dispose]: stop };
  }

  /** Connecting takes no time, so the timeout is ignored. */
  dial({ host, port }: DialAddress, open: Accept, fail: (error: NetworkError) => void): Disposable {
    let isWanted = true;
    this.#timers.endOfTurn(() => {
      const accept = this.#accepting.get(port);
      if (!isWanted) {
        return;
      }
      if (accept === undefined) {
        const text = `dial tcp ${host}:${port}: connect: connection refused`;
        fail(new NetworkError("ECONNREFUSED", text));
      } else {
        openPipe(this.#timers, { accept, dial: open }, port);
      }
    });
    return {
      [Symbol.dispose]: (): void => {
        isWanted = false;
      },
    };
  }

  /** Every name resolves to the loopback address. */
  resolve(_host: string, found: (addresses: readonly string[]) => void): Disposable {
    return this.#timers.after(0, () => found([loopback]));
  }

  interfaceAddresses(): readonly string[] {
    return [loopback];
  }

  #freePort(): number {
    let port = 40_000;
    while (this.#accepting.has(port)) {
      port += 1;
    }
    return port;
  }
}
