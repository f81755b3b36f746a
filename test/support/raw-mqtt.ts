// Builds MQTT packets as byte text and exchanges them over a plain socket, for tests that must send
// exact or invalid bytes. It shares no code with the server.

import type { Socket } from "bun";
import { within } from "./wait-until.ts";

export type Level = 4 | 5;

export const pingRequest = "\xc0\0";
export const pingResponse = "\xd0\0";

/** Returns one character for each byte of the text in UTF-8. */
export function byteText(text: string): string {
  return Buffer.from(text).toString("latin1");
}

export function twoBytes(value: number): string {
  return String.fromCharCode(value >> 8, value & 0xff);
}

export function field(text: string): string {
  return twoBytes(text.length) + text;
}

export function varint(value: number): string {
  return value < 0x80
    ? String.fromCharCode(value)
    : String.fromCharCode(0x80 | (value & 0x7f)) + varint(value >> 7);
}

export function packet(first: number, body = ""): string {
  return String.fromCharCode(first) + varint(body.length) + body;
}

function propertiesOf(level: Level, properties = ""): string {
  return level === 5 ? varint(properties.length) + properties : "";
}

export interface ConnectFields {
  readonly level?: Level;
  /** A version 5 session is then kept for an hour. */
  readonly isPersistent?: boolean;
  readonly keepaliveSeconds?: number;
  readonly user?: string;
  readonly password?: string;
  readonly will?: { readonly topic: string; readonly payload: string; readonly flags?: number };
}

export function connectPacket(id: string, fields: ConnectFields = {}): string {
  const { level = 4, isPersistent = false, keepaliveSeconds = 0, user, password, will } = fields;
  const flags =
    (isPersistent ? 0 : 0x02) |
    (will === undefined ? 0 : 0x04 | (will.flags ?? 0)) |
    (password === undefined ? 0 : 0x40) |
    (user === undefined ? 0 : 0x80);
  return packet(
    0x10,
    field("MQTT") +
      String.fromCharCode(level, flags) +
      twoBytes(keepaliveSeconds) +
      propertiesOf(level, isPersistent ? "\x11\0\0\x0e\x10" : "") +
      field(id) +
      (will === undefined ? "" : propertiesOf(level) + field(will.topic) + field(will.payload)) +
      (user === undefined ? "" : field(user)) +
      (password === undefined ? "" : field(password)),
  );
}

export interface PublishFields {
  readonly level?: Level;
  readonly qos?: number;
  readonly id?: number;
  readonly retain?: boolean;
  readonly properties?: string;
}

export function publishPacket(topic: string, payload: string, fields: PublishFields = {}): string {
  const { level = 4, qos = 0, id = 1, retain = false, properties } = fields;
  const head = field(topic) + (qos === 0 ? "" : twoBytes(id)) + propertiesOf(level, properties);
  return packet(0x30 | (qos << 1) | Number(retain), head + payload);
}

export function subscribePacket(filter: string, options = 0, level: Level = 4): string {
  const body = twoBytes(1) + propertiesOf(level) + field(filter) + String.fromCharCode(options);
  return packet(0x82, body);
}

export function unsubscribePacket(filter: string, level: Level = 4): string {
  return packet(0xa2, twoBytes(1) + propertiesOf(level) + field(filter));
}

/**
 * Returns the lengths of the fixed header and of the whole packet at the beginning of the text, or
 * null if it is incomplete.
 */
export function extentOf(text: string): { head: number; whole: number } | null {
  let length = 0;
  for (let at = 1; at < Math.min(text.length, 5); at++) {
    const byte = text.charCodeAt(at);
    length += (byte & 0x7f) * 128 ** (at - 1);
    if (byte < 0x80) {
      return at + 1 + length <= text.length ? { head: at + 1, whole: at + 1 + length } : null;
    }
  }
  return null;
}

/** Splits a version 5 PUBLISH with QoS 1 or 2, whose properties are shorter than 128 bytes. */
export function publishIn(text: string): {
  topic: string;
  id: number;
  properties: string;
  payload: string;
} {
  const body = Buffer.from(text.slice(extentOf(text)?.head), "latin1");
  const idAt = 2 + body.readUInt16BE(0);
  const payloadAt = idAt + 3 + body.readUInt8(idAt + 2);
  return {
    topic: body.toString("utf8", 2, idAt),
    id: body.readUInt16BE(idAt),
    properties: body.toString("latin1", idAt + 3, payloadAt),
    payload: body.toString("utf8", payloadAt),
  };
}

export class RawMqtt implements Disposable {
  isClosed = false;
  readonly #packets: string[] = [];
  #socket: Socket | null = null;
  #input = "";
  #output: Buffer = Buffer.alloc(0);
  #wake: () => void = () => undefined;

  static async open(port: number): Promise<RawMqtt> {
    const client = new RawMqtt();
    await Bun.connect({
      hostname: "127.0.0.1",
      port,
      socket: {
        open: (socket) => client.#attach(socket),
        data: (_, data) => client.#receive(data.toString("latin1")),
        drain: () => client.send(""),
        close: () => {
          client.isClosed = true;
          client.#wake();
        },
        error: () => undefined,
      },
    });
    return client;
  }

  /** Opens a connection, and throws unless the server accepts its CONNECT. */
  static async connect(port: number, id: string, fields: ConnectFields = {}): Promise<RawMqtt> {
    const client = await RawMqtt.open(port);
    client.send(connectPacket(id, fields));
    const reply = await client.next();
    if (reply?.[0] !== "\x20" || reply[3] !== "\0") {
      throw new Error(`client ${id} was not accepted: ${JSON.stringify(reply)}`);
    }
    return client;
  }

  #attach(socket: Socket): void {
    this.#socket = socket;
    socket.setNoDelay(true);
  }

  #receive(text: string): void {
    this.#input += text;
    for (let extent = extentOf(this.#input); extent !== null; extent = extentOf(this.#input)) {
      this.#packets.push(this.#input.slice(0, extent.whole));
      this.#input = this.#input.slice(extent.whole);
    }
    this.#wake();
  }

  send(text: string): void {
    const bytes = Buffer.from(text, "latin1");
    const output = text === "" ? this.#output : Buffer.concat([this.#output, bytes]);
    this.#output = output.subarray(Math.max(0, this.#socket?.write(output) ?? 0));
  }

  /** Returns the next packet, or null if the connection was closed. */
  async next(limitMillis = 30_000): Promise<string | null> {
    while (this.#packets.length === 0 && !this.isClosed) {
      const woken = new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
      await within("an MQTT packet", woken, limitMillis);
    }
    return this.#packets.shift() ?? null;
  }

  async take(count: number): Promise<(string | null)[]> {
    const packets: (string | null)[] = [];
    while (packets.length < count) {
      packets.push(await this.next());
    }
    return packets;
  }

  /**
   * Sends the text and a PINGREQ. Returns the packets before the PINGRESP, followed by "closed" if
   * that never came.
   */
  async exchange(text = ""): Promise<string[]> {
    this.send(text + pingRequest);
    return await this.#until(pingResponse);
  }

  /** Returns the remaining packets, followed by "closed". */
  untilClosed(): Promise<string[]> {
    return this.#until(null);
  }

  async #until(last: string | null): Promise<string[]> {
    const packets: string[] = [];
    for (let next = await this.next(); next !== null; next = await this.next()) {
      if (next === last) {
        return packets;
      }
      packets.push(next);
    }
    return [...packets, "closed"];
  }

  [Symbol.dispose](): void {
    this.#socket?.end();
  }
}
