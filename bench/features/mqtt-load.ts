// Generates MQTT 3.1.1 load. Packets are built once and have a fixed size, so the generator counts
// bytes instead of parsing, and costs little more than its system calls.

import type { Socket } from "bun";
import { connectPacket, publishPacket, subscribePacket } from "../../test/support/raw-mqtt.ts";
import { within } from "../../test/support/wait-until.ts";

const payload: string = "x".repeat(128);
const timeoutMillis = 120_000;
/**
 * QoS 0 publishers stay at most this many messages ahead of the slowest subscriber, so that no
 * broker has to drop any.
 */
const maxAhead = 16_384;
const batchSize = 2048;

function bytesOf(text: string): Buffer {
  return Buffer.from(text, "latin1");
}

export interface DeviceOptions {
  readonly isPersistent?: boolean;
  readonly filter?: string;
  readonly qos?: number;
}

export class Device {
  /** Receives the input after the handshake. */
  onData: (data: Buffer) => void = () => undefined;
  onDrain: () => void = () => undefined;
  isSessionPresent = false;
  isClosed = false;
  #socket: Socket | null = null;
  #unsent: Buffer | null = null;

  /** Connects and subscribes. Throws if the broker rejects either. */
  static async open(port: number, id: string, options: DeviceOptions = {}): Promise<Device> {
    const { isPersistent = false, filter, qos = 0 } = options;
    const device = new Device();
    const { promise, resolve, reject } = Promise.withResolvers<Device>();
    let replies = "";
    device.onData = (data) => {
      replies += data.toString("latin1");
      if (replies.length >= (filter === undefined ? 4 : 9)) {
        device.isSessionPresent = replies[2] === "\x01";
        device.onData = () => undefined;
        const isAccepted = replies[3] === "\0" && replies[8] !== "\x80";
        if (isAccepted) {
          resolve(device);
        } else {
          reject(new Error(`${id} was rejected: ${bytesOf(replies).toHex()}`));
        }
      }
    };
    await Bun.connect({
      hostname: "127.0.0.1",
      port,
      socket: {
        open: (socket) => device.#attach(socket),
        data: (_, data) => device.onData(data),
        drain: () => device.#drain(),
        close: () => {
          device.isClosed = true;
          reject(new Error(`${id} was disconnected`));
        },
      },
    });
    const subscribe = filter === undefined ? "" : subscribePacket(filter, qos);
    device.write(bytesOf(connectPacket(id, { isPersistent, keepaliveSeconds: 600 }) + subscribe));
    return await promise;
  }

  #attach(socket: Socket): void {
    this.#socket = socket;
    socket.setNoDelay(true);
  }

  get isFull(): boolean {
    return this.#unsent !== null;
  }

  write(bytes: Buffer): void {
    const taken = this.#unsent === null ? Math.max(0, this.#socket?.write(bytes) ?? 0) : 0;
    if (taken < bytes.length) {
      this.#unsent = Buffer.concat([this.#unsent ?? Buffer.alloc(0), bytes.subarray(taken)]);
    }
  }

  #drain(): void {
    const unsent = this.#unsent;
    this.#unsent = null;
    if (unsent !== null) {
      this.write(unsent);
    }
    this.onDrain();
  }

  close(): void {
    this.#socket?.terminate();
  }
}

/** Opens devices with at most `atOnce` handshakes in progress. */
export async function openMany(
  count: number,
  atOnce: number,
  open: (at: number) => Promise<Device>,
): Promise<Device[]> {
  const devices: Device[] = [];
  let next = 0;
  const work = async (): Promise<void> => {
    for (let at = next++; at < count; at = next++) {
      devices[at] = await open(at);
    }
  };
  await within("the devices", Promise.all(Array.from({ length: atOnce }, work)), timeoutMillis);
  return devices;
}

/**
 * Publishes for the given time and waits until everything has been delivered. Returns the number of
 * messages published.
 */
export type Load = (millis: number) => Promise<number>;

export async function qos0Load(port: number, subscriberCount: number): Promise<Load> {
  const packet = publishPacket("plant/7/temp", payload);
  const batch = bytesOf(packet.repeat(batchSize));
  const publisher = await Device.open(port, "publisher");
  const subscribers = await openMany(subscriberCount, 1, (at) =>
    Device.open(port, `subscriber${at}`, { filter: "plant/7/temp" }),
  );
  return (millis) => {
    const { promise, resolve } = Promise.withResolvers<number>();
    const end = performance.now() + millis;
    const receivedBytes = subscribers.map(() => 0);
    let sent = 0;
    const pump = (): void => {
      const received = Math.min(...receivedBytes) / packet.length;
      while (performance.now() < end && !publisher.isFull && sent - received < maxAhead) {
        publisher.write(batch);
        sent += batchSize;
      }
      if (received === sent) {
        resolve(sent);
      }
    };
    for (const [at, subscriber] of subscribers.entries()) {
      subscriber.onData = (data) => {
        receivedBytes[at] = (receivedBytes[at] ?? 0) + data.length;
        pump();
      };
    }
    publisher.onDrain = pump;
    pump();
    return within("all messages", promise, timeoutMillis);
  };
}

const publisherCount = 100;
const sessionCount = 10;
const ackBytes = 4;

function qos1Packet(at: number, id: number): string {
  const topic = `plant/${at % sessionCount}/${String(at).padStart(2, "0")}`;
  return publishPacket(topic, payload, { qos: 1, id });
}

/** Sends a PUBACK for each PUBLISH, and reports how many have arrived. */
function acknowledge(device: Device, onReceived: (count: number) => void): void {
  const { length } = qos1Packet(0, 1);
  const idOffset = length - payload.length - 2;
  let rest: Buffer = Buffer.alloc(0);
  device.onData = (data) => {
    const input = rest.length === 0 ? data : Buffer.concat([rest, data]);
    const count = Math.floor(input.length / length);
    const acks = Buffer.allocUnsafe(count * ackBytes);
    for (let at = 0; at < count; at++) {
      acks.writeUInt32BE(0x40020000 + input.readUInt16BE(at * length + idOffset), at * ackBytes);
    }
    rest = Buffer.from(input.subarray(count * length));
    device.write(acks);
    onReceived(count);
  };
}

/**
 * 100 publishers, each with up to `window` unacknowledged messages, send to 10 connected persistent
 * sessions.
 */
export async function qos1Load(port: number, window: number): Promise<Load> {
  const sessions = await openMany(sessionCount, 1, (at) =>
    Device.open(port, `session${at}`, { isPersistent: true, filter: `plant/${at}/+`, qos: 1 }),
  );
  const publishers = await openMany(publisherCount, 10, (at) => Device.open(port, `sensor${at}`));
  const { length } = qos1Packet(0, 1);
  return (millis) => {
    const { promise, resolve } = Promise.withResolvers<number>();
    const end = performance.now() + millis;
    let [sent, acknowledgedBytes, received] = [0, 0, 0];
    const check = (): void => {
      if (received === sent && acknowledgedBytes === sent * ackBytes) {
        resolve(sent);
      }
    };
    for (const session of sessions) {
      acknowledge(session, (count) => {
        received += count;
        check();
      });
    }
    for (const [at, publisher] of publishers.entries()) {
      // Two cycles of identifiers, so that any `window` consecutive packets are one range.
      const ids = Array.from({ length: 2 * window }, (_, index) => (index % window) + 1);
      const packets = bytesOf(ids.map((id) => qos1Packet(at, id)).join(""));
      let [ownSent, ownBytes] = [0, 0];
      const pump = (): void => {
        const count = window - ownSent + Math.floor(ownBytes / ackBytes);
        if (count > 0 && (ownSent === 0 || performance.now() < end)) {
          const start = (ownSent % window) * length;
          publisher.write(packets.subarray(start, start + count * length));
          ownSent += count;
          sent += count;
        }
      };
      publisher.onData = (data) => {
        ownBytes += data.length;
        acknowledgedBytes += data.length;
        pump();
        check();
      };
      pump();
    }
    return within("all messages and acknowledgements", promise, timeoutMillis);
  };
}
