// Relays TCP connections on loopback through one queue per direction, with a fixed rate and delay.
// The queues are unlimited, like those of an oversized modem buffer, so a sender that does not pace
// itself delays everything else.

import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";

const packetMillis = 5;
const minPacketBytes = 1400;

class Direction {
  readonly #bytesPerMilli: number;
  readonly #delayMillis: number;
  #packets: { readonly dueMillis: number; readonly to: Socket; readonly bytes: Uint8Array }[] = [];
  #busyUntil = 0;

  constructor(bitsPerSecond: number, delayMillis: number) {
    this.#bytesPerMilli = bitsPerSecond / 8000;
    this.#delayMillis = delayMillis;
  }

  send(chunk: Uint8Array, to: Socket): void {
    const size = Math.max(minPacketBytes, this.#bytesPerMilli * packetMillis);
    for (let at = 0; at < chunk.length; at += size) {
      const bytes = chunk.subarray(at, at + size);
      this.#busyUntil =
        Math.max(this.#busyUntil, performance.now()) + bytes.length / this.#bytesPerMilli;
      this.#packets.push({ dueMillis: this.#busyUntil + this.#delayMillis, to, bytes });
    }
  }

  deliver(): void {
    while ((this.#packets[0]?.dueMillis ?? Number.POSITIVE_INFINITY) <= performance.now()) {
      const packet = this.#packets.shift();
      packet?.to.write(packet.bytes);
    }
  }

  clear(): void {
    this.#packets = [];
    this.#busyUntil = 0;
  }
}

export class ThinLine implements Disposable {
  readonly #server: Server;
  readonly #sockets: Set<Socket> = new Set();
  readonly #directions: readonly [Direction, Direction];
  readonly #timer: Timer;
  #downUntil = 0;

  constructor(targetPort: number, bitsPerSecond: number, roundTripMillis: number) {
    const up = new Direction(bitsPerSecond, roundTripMillis / 2);
    const down = new Direction(bitsPerSecond, roundTripMillis / 2);
    this.#directions = [up, down];
    this.#server = createServer((near) => {
      if (performance.now() < this.#downUntil) {
        near.destroy();
        return;
      }
      const far = connect(targetPort, "127.0.0.1");
      this.#forward(near, far, up);
      this.#forward(far, near, down);
    });
    this.#timer = setInterval(() => {
      up.deliver();
      down.deliver();
    }, packetMillis);
  }

  /** Returns the port that leads to the target. */
  async listen(): Promise<number> {
    await new Promise<void>((resolve) => this.#server.listen(0, "127.0.0.1", resolve));
    return (this.#server.address() as AddressInfo).port;
  }

  #forward(from: Socket, to: Socket, direction: Direction): void {
    this.#sockets.add(from.setNoDelay(true));
    from.on("data", (chunk: Uint8Array) => direction.send(chunk, to));
    from.on("error", () => to.destroy());
    from.on("close", () => to.destroy());
  }

  /** Loses what is on the line, closes its connections, and accepts none for a while. */
  drop(millis: number): void {
    this.#downUntil = performance.now() + millis;
    for (const socket of this.#sockets) {
      socket.destroy();
    }
    this.#sockets.clear();
    for (const direction of this.#directions) {
      direction.clear();
    }
  }

  [Symbol.dispose](): void {
    this.drop(0);
    clearInterval(this.#timer);
    this.#server.close();
  }
}
