// Implements the network port with Bun.listen and Bun.connect. Each connection is one small object,
// and the connections of a listener share the handlers that Bun calls.

import type { NetworkError } from "../../base/server-error.ts";
import type {
  DialAddress,
  ListenAddress,
  Listener,
  Network,
  Socket,
  SocketHandlers,
} from "../../ports/network.ts";
import { timerMillis } from "../bun-clock.ts";
import { ownCgroup } from "../cgroup.ts";
import { exitingOnError } from "../fatal-errors.ts";
import { descriptorLimit, isSpare } from "../open-limit.ts";
import { occupyingThread } from "../shared-pool.ts";
import { type Accept, type BunSocket, placeholderHandlers, sharedHandlers } from "./bun-socket.ts";
import { interfaceAddresses } from "./interface-addresses.ts";
import { listenOn, prepareForMany } from "./listening.ts";
import { dialFailure, dialTimeout, lookupFailure } from "./network-failure.ts";

/**
 * A listener is prepared for many connections after this many connections, because loading libc
 * through FFI costs a small server 1 MiB.
 */
const busyListenerConnections = 32;

/** Descriptors belong to the process, so all its servers and listeners share these. */
const descriptorWatchers: Set<(limit: number) => void> = new Set();

/**
 * Bun does not report a failed accept, and the peer would wait in the backlog. So the listener
 * rejects it a little earlier.
 */
function isOutOfDescriptors(socket: object): boolean {
  if (!("fd" in socket && typeof socket.fd === "number" && isSpare(socket.fd))) {
    return false;
  }
  for (const onRejected of descriptorWatchers) {
    exitingOnError(() => onRejected(descriptorLimit()));
  }
  return true;
}

class BunListener implements Listener {
  readonly host: string;
  readonly port: number;
  readonly #listener: Bun.TCPSocketListener<BunSocket>;
  #stopped = false;
  #accepted = 0;

  constructor(host: string, listener: Bun.TCPSocketListener<BunSocket>) {
    this.host = host;
    this.port = listener.port;
    this.#listener = listener;
  }

  onAccepted(): void {
    if (++this.#accepted === busyListenerConnections && !this.#stopped) {
      prepareForMany(this.#listener, ownCgroup().limitBytes);
    }
  }

  stop(): void {
    if (!this.#stopped) {
      this.#stopped = true;
      this.#listener.stop(false);
    }
  }

  [Symbol.dispose](): void {
    this.stop();
  }
}

/** An outgoing connection attempt, until it succeeds, fails or is cancelled. */
class Attempt implements Disposable {
  readonly #timer: ReturnType<typeof setTimeout>;
  readonly #fail: (error: NetworkError) => void;
  #isOver = false;

  constructor(address: DialAddress, open: Accept, fail: (error: NetworkError) => void) {
    const { ip, port, timeoutMillis } = address;
    const host = ip ?? address.host;
    this.#fail = fail;
    const giveUp = (): void => this.#failWith(dialTimeout(host, port));
    this.#timer = setTimeout(exitingOnError, timerMillis(timeoutMillis), giveUp);
    const socket = sharedHandlers((opened) => this.#open(opened, open));
    // Bun throws synchronously for an invalid port. The promise turns that into an asynchronous
    // failure like any other.
    const connected = new Promise((resolve) => {
      resolve(Bun.connect<BunSocket>({ hostname: host, port, socket } as never));
    });
    occupyingThread(connected, `dial ${host}`).catch((cause: unknown) => {
      exitingOnError(() => this.#failWith(dialFailure(host, port, cause)));
    });
  }

  [Symbol.dispose](): void {
    this.#isOver = true;
    clearTimeout(this.#timer);
  }

  /**
   * Bun cannot cancel a connect, so a connection that completes after the attempt has ended is
   * closed here.
   */
  #open(socket: Socket, open: Accept): SocketHandlers {
    if (this.#isOver) {
      socket.terminate();
      return placeholderHandlers;
    }
    this[Symbol.dispose]();
    return open(socket);
  }

  #failWith(error: NetworkError): void {
    if (!this.#isOver) {
      this[Symbol.dispose]();
      this.#fail(error);
    }
  }
}

export class BunNetwork implements Network {
  dial(address: DialAddress, open: Accept, fail: (error: NetworkError) => void): Disposable {
    return new Attempt(address, open, fail);
  }

  resolve(
    host: string,
    found: (addresses: readonly string[]) => void,
    fail: (error: NetworkError) => void,
  ): Disposable {
    let isWanted = true;
    const finish = (report: () => void): void => (isWanted ? exitingOnError(report) : undefined);
    // The system resolver honours /etc/hosts, nsswitch.conf and search domains.
    const lookup = new Promise<Bun.DNSLookup[]>((resolve) => {
      resolve(Bun.dns.lookup(host, { backend: "system", socketType: "tcp" }));
    });
    occupyingThread(lookup).then(
      (records) => finish(() => found(records.map(({ address }) => address))),
      (cause: unknown) => finish(() => fail(lookupFailure(host, cause))),
    );
    return {
      [Symbol.dispose]: (): void => {
        isWanted = false;
      },
    };
  }

  listen(address: ListenAddress, accept: Accept): Listener {
    const handlers = sharedHandlers((socket) => {
      listener.onAccepted();
      return accept(socket);
    }, isOutOfDescriptors);
    const { host, port } = address;
    const listener: BunListener = listenOn(host, port, (hostname) => {
      const options = { hostname, port, socket: handlers, allowHalfOpen: true };
      return new BunListener(host, Bun.listen<BunSocket>(options as never));
    });
    return listener;
  }

  watchDescriptors(onRejected: (limit: number) => void): Disposable {
    descriptorWatchers.add(onRejected);
    return { [Symbol.dispose]: () => void descriptorWatchers.delete(onRejected) };
  }

  interfaceAddresses(): readonly string[] {
    return interfaceAddresses();
  }
}
