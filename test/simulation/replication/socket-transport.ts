// Carries replication frames over simulated sockets. Each server sends on the connections that it
// dials and reads from those that it accepts. Frames are length-prefixed, and the first in each
// direction identifies the sender.

import { concatBytes, utf8Text } from "../../../src/base/bytes.ts";
import { utf8Bytes } from "../../../src/base/text.ts";
import type { Network, Socket, SocketHandlers } from "../../../src/ports/network.ts";
import type { Timers } from "../../../src/ports/timers.ts";
import type { PeerListener, PeerTransport } from "../../../src/replication/peer-transport.ts";
import type { PeerId } from "../../../src/replication/replica-id.ts";

const framePort = 7000;
const redialMillis = 200;
const dialMillis = 1000;
/**
 * As on routes, pings are needed: a connection to a machine that lost power is detected as dead
 * only by writing to it.
 */
const pingMillis = 20_000;
/** Frames are dropped when this many bytes are already queued for a connection. */
const maxWaiting = 8 * 1024 * 1024;

/** Reassembles frames from a byte stream. */
class FrameReader {
  #bytes: Uint8Array = new Uint8Array(0);
  readonly #onFrame: (frame: Uint8Array) => void;

  constructor(onFrame: (frame: Uint8Array) => void) {
    this.#onFrame = onFrame;
  }

  add(chunk: Uint8Array): void {
    this.#bytes = concatBytes([this.#bytes, chunk]);
    let at = 0;
    while (at + 4 <= this.#bytes.length) {
      const end = at + 4 + new DataView(this.#bytes.buffer).getUint32(at, true);
      if (end > this.#bytes.length) {
        break;
      }
      this.#onFrame(this.#bytes.subarray(at + 4, end));
      at = end;
    }
    this.#bytes = this.#bytes.slice(at);
  }
}

class Sender {
  readonly #socket: Socket;
  readonly #waiting: Uint8Array[] = [];
  #waitingBytes = 0;

  constructor(socket: Socket) {
    this.#socket = socket;
  }

  send(frame: Uint8Array): void {
    if (this.#waitingBytes > maxWaiting) {
      return;
    }
    const head = new Uint8Array(4);
    new DataView(head.buffer).setUint32(0, frame.length, true);
    this.#waiting.push(concatBytes([head, frame]));
    this.#waitingBytes += frame.length + 4;
    this.drain();
  }

  drain(): void {
    for (let [next] = this.#waiting; next !== undefined; [next] = this.#waiting) {
      const taken = Math.max(0, this.#socket.write(next, 0, next.length));
      this.#waitingBytes -= taken;
      if (taken < next.length) {
        this.#waiting[0] = next.subarray(taken);
        return;
      }
      this.#waiting.shift();
    }
  }
}

export class SocketTransport implements PeerTransport {
  readonly #network: Network;
  readonly #timers: Timers;
  readonly #addresses: readonly string[];
  readonly #port: number;
  readonly #senders: Map<PeerId, Sender> = new Map();
  /** The peer that was last seen at each address. */
  readonly #peerAt: Map<string, PeerId> = new Map();
  #self: PeerId = "" as PeerId;
  #listener: PeerListener | null = null;

  constructor(
    network: Network,
    timers: Timers,
    addresses: readonly string[],
    port: number = framePort,
  ) {
    this.#network = network;
    this.#timers = timers;
    this.#addresses = addresses;
    this.#port = port;
  }

  /** The peers that are currently connected. */
  get reached(): readonly PeerId[] {
    return [...this.#senders.keys()];
  }

  listen(self: PeerId, listener: PeerListener): void {
    this.#self = self;
    this.#listener = listener;
    const here = { host: "0.0.0.0", port: this.#port };
    this.#network.listen(here, (socket) => this.#accept(socket, listener));
    for (const address of this.#addresses) {
      this.#dial(address);
    }
    this.#timers.every(pingMillis, () => {
      for (const sender of this.#senders.values()) {
        sender.send(new Uint8Array(0));
      }
    });
  }

  send(to: PeerId, parts: readonly Uint8Array[]): void {
    this.#senders.get(to)?.send(concatBytes(parts));
  }

  #accept(socket: Socket, listener: PeerListener): SocketHandlers {
    const sender = new Sender(socket);
    sender.send(utf8Bytes(this.#self));
    let from: PeerId | null = null;
    const reader = new FrameReader((frame) => {
      if (from === null) {
        from = utf8Text(frame) as PeerId;
      } else if (frame.length > 0) {
        listener.frame(from, frame);
      }
    });
    return {
      data: (chunk) => reader.add(chunk),
      drain: () => sender.drain(),
      close: () => undefined,
    };
  }

  #dial(address: string): void {
    const again = (): void => {
      this.#timers.after(redialMillis, () => this.#dial(address));
    };
    this.#network.dial(
      { host: address, port: this.#port, timeoutMillis: dialMillis },
      (socket) => {
        const sender = new Sender(socket);
        sender.send(utf8Bytes(this.#self));
        const reader = new FrameReader((frame) => {
          const peer = utf8Text(frame) as PeerId;
          this.#peerAt.set(address, peer);
          this.#senders.set(peer, sender);
          this.#listener?.connected(peer);
        });
        return {
          data: (chunk) => reader.add(chunk),
          drain: () => sender.drain(),
          close: () => {
            const peer = this.#peerAt.get(address);
            if (peer !== undefined && this.#senders.get(peer) === sender) {
              this.#senders.delete(peer);
            }
            again();
          },
        };
      },
      (error) => {
        const peer = this.#peerAt.get(address);
        if (peer !== undefined && error.code === "ECONNREFUSED") {
          this.#listener?.refused(peer);
        }
        again();
      },
    );
  }
}
