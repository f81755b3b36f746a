// Runs a feed through simulated servers to receivers of any kind, each behind a line of its own.
// The receivers only count bytes, so that a run can pass every buffer limit cheaply.

import { BunWebsockets } from "../../../src/host/network/bun-websocket.ts";
import type { HttpAddress, WebHandler, WebListener } from "../../../src/ports/http.ts";
import type { Socket } from "../../../src/ports/network.ts";
import { ConfiguredServers, ip } from "../cluster/configured-servers.ts";
import type { SimulatedHost } from "../host/simulated-host.ts";
import { SimulatedLine } from "../host/simulated-line.ts";

export const megabyte = 1_000_000;
const payloadBytes = 50_000;
const stepMillis = 5;

const accounts = `accounts {
  A { jetstream: enabled, users: [{ user: A, password: A }], exports: [{ stream: feed }] }
  B { users: [{ user: B, password: B }], imports: [{ stream: { account: A, subject: feed } }] }
}
no_auth_user: A`;

const ignore = (): void => undefined;

function bytesOf(text: string): Uint8Array {
  return Buffer.from(text, "latin1");
}

export function subscription(subject = "feed", user = "A"): string {
  return `CONNECT {"verbose":false,"user":"${user}","pass":"${user}"}\r\nSUB ${subject} 1\r\n`;
}

export class Peer {
  address = "";
  bytes = 0;
  socket: Socket | null = null;
  onDrain: () => void = ignore;

  send(text: string): void {
    this.socket?.write(bytesOf(text), 0, text.length);
  }

  /** Like `send`, for more than the socket accepts at once. */
  sendAll(text: string): void {
    const bytes = bytesOf(text);
    let sent = 0;
    this.onDrain = (): void => {
      for (let taken = 1; taken > 0 && sent < bytes.length; sent += taken) {
        taken = this.socket?.write(bytes, sent, bytes.length - sent) ?? 0;
      }
    };
    this.onDrain();
  }
}

export interface Feed {
  /** Megabytes per second. Infinity is a burst. */
  readonly rate: number;
  readonly megabytes: number;
  /** The payload of each message in bytes. */
  readonly size?: number;
  /** Protocol lines that follow each message. */
  readonly extra?: string;
  readonly server?: number;
}

export class FeedScene {
  readonly servers: ConfiguredServers = new ConfiguredServers();
  /** The size of each receiver's socket buffers. */
  windowBytes: number = megabyte;
  #machines = 0;
  readonly #web: PromiseWithResolvers<WebHandler> = Promise.withResolvers();

  async start(index: number, config = ""): Promise<void> {
    const serveWeb = (address: HttpAddress, handler: WebHandler): WebListener => {
      this.#web.resolve(handler);
      return { ...address, stop: ignore, renewTls: ignore, [Symbol.dispose]: ignore };
    };
    this.servers.start(index, `${accounts}\n${config}`, (host: SimulatedHost) => {
      Object.assign(host.http, { serveWeb });
      // Even the smallest memory budget then keeps its full shares.
      Object.assign(host.process, { residentBytes: () => megabyte });
      Object.assign(host, { websockets: new BunWebsockets(host.network) });
    });
    await this.servers.run(1000);
  }

  slowConsumers(server = 0): number {
    return this.servers.at(server).broker.status().slowConsumers;
  }

  /** Limits the line from a server to an address to `rate` megabytes per second. */
  limit(server: number, address: string, rate: number): void {
    this.#limitLine(ip(server), address, rate);
  }

  /** Like `limit`, for the line from an address to the first server. */
  limitInput(address: string, rate: number): void {
    this.#limitLine(address, ip(0), rate);
  }

  #limitLine(from: string, to: string, rate: number): void {
    this.servers.simulation.network.link(from, to).line = new SimulatedLine({
      roundTripMillis: 0,
      bitsPerSecond: rate * megabyte * 8,
      windowBytes: this.windowBytes,
    });
  }

  async connect(
    rate: number,
    greeting: string = subscription(),
    server = 0,
    port = 4222,
  ): Promise<Peer> {
    const address = `10.0.2.${++this.#machines}`;
    const { network } = this.servers.simulation.machine(address).begin();
    this.limit(server, address, rate);
    const peer = new Peer();
    peer.address = address;
    const data = (chunk: Uint8Array): void => {
      peer.bytes += chunk.length;
    };
    network.dial(
      { host: ip(server), port, timeoutMillis: 1000 },
      (socket) => {
        peer.socket = socket;
        peer.send(greeting);
        return { data, drain: () => peer.onDrain(), close: ignore };
      },
      ignore,
    );
    await this.servers.run(50);
    return peer;
  }

  /** Reads the feed from the HTTP gateway. */
  async readEvents(rate: number): Promise<void> {
    // The server loads the gateway's code in real time.
    const respond = await this.#web.promise;
    await this.servers.run(100);
    const { body } = await this.servers.finish(
      respond({
        method: "GET",
        path: "/v1/nats/subjects/feed",
        query: "",
        remoteAddress: "127.0.0.1",
        isHttp10: false,
        headers: new Map([
          ["host", "localhost"],
          ["authorization", `Basic ${btoa("A:A")}`],
        ]),
        isAborted: false,
        retryOutput: () => 0,
        onAborted: ignore,
        read: () => Promise.resolve(null),
      }),
    );
    if (!(body instanceof ReadableStream)) {
      throw new Error(`no event stream: ${body}`);
    }
    const reader = body.getReader();
    const read = async (): Promise<void> => {
      const { value } = await reader.read();
      if (value !== undefined) {
        this.servers.simulation.time.after(value.length / rate / 1000, () => void read());
      }
    };
    void read();
  }

  /**
   * Publishes until `progress`, the megabytes that have had their effect, reaches the end. Returns
   * its longest delay behind the schedule in milliseconds, and gives up after two minutes.
   */
  async publish(feed: Feed, progress: () => number): Promise<number> {
    const { rate, megabytes, size = payloadBytes, extra = "", server = 0 } = feed;
    const frame = bytesOf(`PUB feed ${size}\r\n${"x".repeat(size)}\r\n${extra}`);
    const publisher = await this.connect(1000, subscription("own"), server);
    let [dueBytes, sentBytes, worstMillis] = [0, 0, 0];
    publisher.onDrain = (): void => {
      for (let taken = 1; taken > 0 && sentBytes < dueBytes; sentBytes += taken) {
        const offset = sentBytes % frame.length;
        taken = publisher.socket?.write(frame, offset, frame.length - offset) ?? 0;
      }
    };
    for (
      let millis = stepMillis;
      millis < 120_000 && progress() < megabytes;
      millis += stepMillis
    ) {
      const due = Math.min(megabytes, (rate * millis) / 1000);
      dueBytes = Math.floor((due * megabyte) / size) * frame.length;
      publisher.onDrain();
      await this.servers.run(stepMillis);
      worstMillis = Math.max(worstMillis, millis - (progress() / rate) * 1000);
    }
    return worstMillis;
  }

  /** Like `publish`, with the progress of the slowest of these subscribers. */
  publishTo(peers: readonly Peer[], feed: Feed): Promise<number> {
    return this.publish(feed, () => Math.min(...peers.map(({ bytes }) => bytes)) / megabyte);
  }
}

export function megabytesOf(messages: number): number {
  return (messages * payloadBytes) / megabyte;
}
