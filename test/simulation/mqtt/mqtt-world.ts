// Runs complete servers with MQTT listeners on simulated machines, and connects devices to them
// that exchange exact bytes.

import type { Socket } from "../../../src/ports/network.ts";
import { extentOf, field, packet, twoBytes, varint } from "../../support/raw-mqtt.ts";
import { ConfiguredServers, ip } from "../cluster/configured-servers.ts";
import type { SimulatedClient } from "../host/simulated-client.ts";
import type { SimulatedHost } from "../host/simulated-host.ts";

export type Shape = "one server" | "a cluster" | "leaf nodes without JetStream";
export const shapes: readonly Shape[] = ["one server", "a cluster", "leaf nodes without JetStream"];

/** Long enough for a packet to take effect on every server. */
const settleMillis = 200;

export interface Hello {
  readonly level?: 4 | 5;
  /** By default, a session without expiry starts clean and any other is resumed. */
  readonly cleanStart?: boolean;
  /** For 3.1.1, any value above 0 makes the session persistent. */
  readonly expiry?: number;
  readonly keepalive?: number;
  readonly properties?: string;
  /** The password is the same. */
  readonly user?: string;
  readonly will?: { readonly topic: string; readonly flags?: number; readonly properties?: string };
}

export function fourBytes(value: number): string {
  return twoBytes(value >>> 16) + twoBytes(value & 0xffff);
}

/** The payload of a will is "gone". */
export function hello(
  id: string,
  {
    level = 4,
    expiry = 0,
    cleanStart = expiry === 0,
    keepalive = 0,
    properties = "",
    user,
    will,
  }: Hello = {},
): string {
  const block = (text = ""): string => (level === 5 ? varint(text.length) + text : "");
  const flags = (cleanStart ? 2 : 0) | (will ? 4 | (will.flags ?? 0) : 0) | (user ? 0xc0 : 0);
  const own = (expiry === 0 ? "" : `\x11${fourBytes(expiry)}`) + properties;
  const last =
    (will ? block(will.properties) + field(will.topic) + field("gone") : "") +
    (user ? field(user).repeat(2) : "");
  return packet(
    0x10,
    field("MQTT") +
      String.fromCharCode(level, flags) +
      twoBytes(keepalive) +
      block(own) +
      field(id) +
      last,
  );
}

export function ack(first: number, id: number, rest = ""): string {
  return packet(first, twoBytes(id) + rest);
}

export class Wire {
  isClosed = false;
  /** If set, it gets the packets instead of `take`. */
  onPacket: ((received: string) => void) | null = null;
  readonly #packets: string[] = [];
  #socket: Socket | null = null;
  #input = "";
  #output: Buffer = Buffer.alloc(0);

  constructor(host: SimulatedHost, server: number) {
    const close = (): void => {
      this.isClosed = true;
      this.#packets.push("closed");
    };
    const open = (socket: Socket): ReturnType<Parameters<SimulatedHost["network"]["dial"]>[1]> => {
      this.#socket = socket;
      this.send("");
      return {
        data: (chunk) => this.#receive(Buffer.from(chunk).toString("latin1")),
        drain: () => this.send(""),
        close,
      };
    };
    host.network.dial({ host: ip(server), port: 1883, timeoutMillis: 1000 }, open, close);
  }

  #receive(text: string): void {
    this.#input += text;
    for (let extent = extentOf(this.#input); extent !== null; extent = extentOf(this.#input)) {
      const received = this.#input.slice(0, extent.whole);
      this.#input = this.#input.slice(extent.whole);
      if (this.onPacket === null) {
        this.#packets.push(received);
      } else {
        this.onPacket(received);
      }
    }
  }

  send(text: string): void {
    const output =
      text === "" ? this.#output : Buffer.concat([this.#output, Buffer.from(text, "latin1")]);
    const taken =
      output.length === 0 || this.isClosed
        ? 0
        : (this.#socket?.write(output, 0, output.length) ?? 0);
    this.#output = output.subarray(Math.max(0, taken));
  }

  get hasPackets(): boolean {
    return this.#packets.length > 0;
  }

  /** Returns the packets since the last call, and "closed" at the end of the connection. */
  take(): string[] {
    return this.#packets.splice(0);
  }

  /** Ends the connection without DISCONNECT. */
  drop(): void {
    this.isClosed = true;
    this.#socket?.end();
  }
}

export interface Device extends Wire {
  readonly connack: string;
}

export class MqttWorld {
  readonly servers: ConfiguredServers;
  readonly outside: SimulatedHost;
  /** The servers that have an MQTT listener. */
  readonly fronts: readonly number[];
  readonly #shape: Shape;
  #turn = 0;

  static async start(shape: Shape, mqtt = "", more = "", seed = 1): Promise<MqttWorld> {
    const world = new MqttWorld(shape, seed);
    for (const at of shape === "one server" ? [0] : [0, 1, 2]) {
      world.servers.start(at, world.config(at, mqtt, more));
    }
    await world.run(shape === "one server" ? settleMillis : 3000);
    return world;
  }

  private constructor(shape: Shape, seed: number) {
    this.#shape = shape;
    this.servers = new ConfiguredServers(seed);
    this.outside = this.servers.simulation.machine("10.0.2.1").begin();
    this.fronts = {
      "one server": [0],
      "a cluster": [0, 1, 2],
      "leaf nodes without JetStream": [1, 2],
    }[shape];
  }

  config(at: number, mqtt: string, more = ""): string {
    const jetStream = 'jetstream { store_dir: "/data", sync_interval: always }';
    const routes = [0, 1, 2].map((other) => `"nats://${ip(other)}:6222"`).join();
    const own = {
      "one server": `${jetStream}\nmqtt { port: 1883\n${mqtt} }`,
      "a cluster": `${jetStream}\nmqtt { port: 1883\n${mqtt} }\ncluster { name: C, port: 6222, routes: [${routes}] }`,
      "leaf nodes without JetStream":
        at === 0
          ? `${jetStream.replace("{", "{ domain: hub,")}\nleafnodes { port: 7422 }`
          : `mqtt { port: 1883, js_domain: hub\n${mqtt} }\nleafnodes { remotes: [{ url: "nats://${ip(0)}:7422" }] }`,
    }[this.#shape];
    return `http_port: 8222\n${own}\n${more}`;
  }

  run(millis: number = settleMillis): Promise<void> {
    return this.servers.run(millis);
  }

  #nextFront(): number {
    this.#turn += 1;
    return this.fronts[(this.#turn - 1) % this.fronts.length] ?? 0;
  }

  /** Successive devices connect to different servers. */
  async connect(id: string, fields: Hello = {}, at: number = this.#nextFront()): Promise<Device> {
    const wire = new Wire(this.outside, at);
    const packets: string[] = [];
    wire.onPacket = (received) => {
      packets.push(received);
      wire.onPacket = null;
    };
    wire.send(hello(id, fields));
    await this.servers.millisUntil(() => packets.length > 0 || wire.isClosed, 20_000);
    await this.run();
    return Object.assign(wire, { connack: packets[0] ?? "" });
  }

  /** Sends the packets, and returns those that the device has received when all is quiet again. */
  async say(device: Wire, ...packets: readonly string[]): Promise<string[]> {
    device.send(packets.join(""));
    await this.run();
    return device.take();
  }

  async nats(user?: string): Promise<SimulatedClient> {
    const client = this.servers.client(this.fronts[0] ?? 0, user);
    await this.run();
    return client;
  }

  async request(
    client: SimulatedClient,
    subject: string,
    body: object = {},
  ): Promise<Record<string, unknown>> {
    return JSON.parse(
      (await this.servers.finish(client.request(subject, JSON.stringify(body))))?.body ?? "",
    );
  }

  /** The state of one of the two streams. */
  async streamState(name: string): Promise<Record<string, number>> {
    const client = this.servers.client(0);
    await this.run();
    const { state } = await this.request(client, `$JS.API.STREAM.INFO.${name}`);
    client.close();
    return state as Record<string, number>;
  }
}
