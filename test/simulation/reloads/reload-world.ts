// Runs a few servers that can be reloaded together, and describes what can be seen of them from
// outside: logins, encryption, peers and delivery. The description omits ids and other details that
// differ between two runs.

import type { Socket, SocketHandlers } from "../../../src/ports/network.ts";
import type { Handshake } from "../../../src/ports/tls.ts";
import { ConfiguredServers, ip, monitorPort } from "../cluster/configured-servers.ts";
import type { SimulatedHost } from "../host/simulated-host.ts";
import { flipped, simulatedTls, writeText } from "./simulated-tls.ts";
import { simulatedWebsockets } from "./simulated-websockets.ts";

/** A connection that the test makes to the first server. */
export interface Visit {
  readonly port: number;
  /** Absent is plaintext. */
  readonly tls?: "first" | "after-info";
  /** The name of the certificate file. */
  readonly certificate?: string;
  /** The text to send. A function waits for INFO and receives its nonce. */
  readonly says: string | ((nonce: string) => string);
}

export interface Scene {
  /** The configuration of each server, for one value of the setting under test. */
  configs(value: string): readonly string[];
  readonly visits: readonly Visit[];
}

export type Observation = Readonly<Record<string, unknown>>;

/** Longer than the back-off of a link that has been rejected for a short time. */
const settleMillis = 3000;
const visitMillis = 6000;
/** The network has no latency, so a loop without a delay would never let the time advance. */
const maxSegments = 50_000;
const volatile =
  /"(?:server_id|client_id|nonce|xkey|gateway_urls|midge_import_token)":(?:"[^"]*"|\d+|\[[^\]]*\]),?|"server":\{.*?"time":"[^"]*"\}/g;
const connectFields = ["user", "pass", "auth_token", "jwt", "nkey", "cluster", "tls_required"];

/** Removes ids, times and the sizes that depend on them, and sorts lists of addresses. */
function comparable(text: string): string {
  return text
    .replaceAll(volatile, "")
    .replaceAll(/^(MSG .*) \d+/gm, "$1")
    .replaceAll(/(?<=_urls":\[)[^\]]*/g, (urls) => urls.split(",").sort().join());
}

export class ReloadWorld {
  readonly #servers = new ConfiguredServers();
  readonly #scene: Scene;
  readonly #files: Readonly<Record<string, string>>;
  readonly #indexes: readonly number[];
  readonly #visitor: SimulatedHost;
  /** The handshakes and CONNECTs of the servers, without their direction, which can vary. */
  readonly #traffic: Set<string> = new Set();
  #segments = 0;

  /** Every machine has the `files`, and the name `s<index>.example`. */
  constructor(scene: Scene, value: string, files: Readonly<Record<string, string>>) {
    const { simulation } = this.#servers;
    const configs = scene.configs(value);
    this.#scene = scene;
    this.#files = files;
    this.#indexes = [...configs.keys()];
    this.#visitor = simulation.machine("10.0.2.1").begin();
    simulation.network.onBytes = (bytes, _, from) => {
      if (++this.#segments > maxSegments) {
        throw new Error("the servers are caught in a loop");
      }
      this.#noteConnect(bytes, from.address);
    };
    for (const [index, config] of configs.entries()) {
      simulation.network.names.set(`s${index}.example`, [ip(index)]);
      this.#servers.start(index, `http: ${monitorPort}\n${config}`, (host) => this.#prepare(host));
    }
  }

  #prepare(host: SimulatedHost): void {
    for (const [name, text] of Object.entries(this.#files)) {
      host.disk.writeText(name, text);
    }
    const note = ({ side, settings, serverName, timeoutMillis }: Handshake): void => {
      const timeoutSeconds = Math.round(timeoutMillis / 1000);
      this.#traffic.add(JSON.stringify({ side, serverName, timeoutSeconds, ...settings }));
    };
    Object.assign(host, {
      tls: simulatedTls(host.timers, note),
      websockets: simulatedWebsockets(host.network),
    });
  }

  #noteConnect(bytes: Uint8Array, from: string): void {
    if (!from.startsWith("10.0.0.")) {
      return;
    }
    for (const [how, form] of Object.entries({ plaintext: bytes, encrypted: flipped(bytes) })) {
      const json = /CONNECT (\{[ -~]*\})\r\n/.exec(Buffer.from(form).toString("latin1"))?.[1];
      if (json !== undefined) {
        this.#traffic.add(`${how} CONNECT ${JSON.stringify(JSON.parse(json), connectFields)}`);
      }
    }
  }

  async settle(millis: number = settleMillis): Promise<void> {
    await this.#servers.run(millis);
  }

  /** Reloads the servers one after the other, as an operator does. */
  async reload(value: string): Promise<void> {
    for (const [index, config] of this.#scene.configs(value).entries()) {
      this.#servers.reload(index, `http: ${monitorPort}\n${config}`);
      await this.#servers.run(20);
    }
  }

  /** Breaks every link, and observes how the servers connect again. */
  async observeAfterReconnect(): Promise<Observation> {
    this.#traffic.clear();
    for (const one of this.#indexes) {
      for (const other of this.#indexes.slice(0, one)) {
        this.#servers.simulation.network.breakConnections(ip(one), ip(other));
      }
    }
    await this.settle();
    // A server that can no longer connect is still counted for some time.
    const { activeServers: _, ...links } = await this.observeLinks();
    const logins = await this.#visitAll();
    return { ...links, logins, traffic: [...this.#traffic].sort() };
  }

  async observeLinks(): Promise<Observation> {
    if (this.#indexes.length === 1) {
      return {};
    }
    const peers = await this.#servers.finish(
      Promise.all(this.#indexes.map((index) => this.#peersOf(index))),
    );
    return { peers, ...(await this.#delivery()) };
  }

  async #peersOf(index: number): Promise<readonly string[]> {
    const pages = await Promise.all(
      ["/routez", "/leafz", "/gatewayz"].map((path) => this.#servers.fetchJson(index, path)),
    );
    const [routez, leafz, gatewayz] = pages;
    const fields = ["remote_name", "name", "account", "compression", "is_spoke"];
    const links = [routez?.["routes"], leafz?.["leafs"]]
      .flat()
      .map((link) => JSON.stringify(link, fields) ?? "");
    const gateways = Object.entries(gatewayz?.["outbound_gateways"] ?? {}).filter(
      ([, { connection }]) => connection,
    );
    const limits = Array.from(
      this.#servers.at(index).broker.connections.links,
      ({ connection }) => connection.writeLimits,
    );
    return [
      ...links,
      ...gateways.map(([name]) => name),
      ...new Set(limits.map((one) => JSON.stringify(one))),
    ].sort();
  }

  /** Counts the copies that each server's subscriber gets of each server's messages. */
  async #delivery(): Promise<Observation> {
    const delivery: string[] = [];
    const activeServers: string[] = [];
    const clients = this.#indexes.map((index) => this.#servers.client(index, "a"));
    const system = this.#servers.client(0, "sys");
    for (const [index, client] of clients.entries()) {
      client.subscribe("news.>", ({ subject }) => delivery.push(`${subject} at s${index}`));
    }
    system.subscribe("reply", ({ body }) => {
      const { server, statsz } = JSON.parse(body);
      activeServers.push(`${server.name} of ${server.cluster} counts ${statsz.active_servers}`);
    });
    await this.#servers.run(200);
    for (const [index, client] of clients.entries()) {
      client.publishAll([`news.one.s${index}`, `news.two.s${index}`], "");
    }
    system.publish("$SYS.REQ.SERVER.PING", "", "reply");
    await this.#servers.run(200);
    for (const client of [...clients, system]) {
      client.close();
    }
    return { delivery: delivery.sort(), activeServers: activeServers.sort() };
  }

  async #visitAll(): Promise<readonly (readonly string[])[]> {
    using visits = new DisposableStack();
    const heard = this.#scene.visits.map((visit) => this.#visit(visit, visits));
    await this.#servers.run(visitMillis);
    return structuredClone(heard);
  }

  /** Returns a list that receives the lines from the server, each with its second of arrival. */
  #visit({ port, tls, certificate = "", says }: Visit, visits: DisposableStack): readonly string[] {
    const { network, timers, clock } = this.#visitor;
    const startMillis = clock.monotonicMillis();
    const heard: string[] = [];
    const note = (text: string): void => {
      const seconds = Math.floor((clock.monotonicMillis() - startMillis) / 1000);
      const lines = comparable(text).split("\r\n");
      // The first PING comes at a random time, and a link's interest has random subjects.
      heard.push(
        ...lines
          .filter((line) => !/^(?:$|PING|[LR]S[+-] )/.test(line))
          .map((line) => `${seconds} ${line}`),
      );
    };
    const listen = (onInfo: (nonce: string) => void): SocketHandlers => ({
      data: (chunk) => {
        const text = Buffer.from(chunk).toString("latin1");
        const isFirst = !heard.some((line) => line.includes("INFO "));
        note(text);
        if (isFirst && text.includes("INFO ")) {
          onInfo(/"nonce":"([^"]*)"/.exec(text)?.[1] ?? "");
        }
      },
      drain: () => undefined,
      close: () => note("closed"),
    });
    const talk = (socket: Socket, nonce: string | null): SocketHandlers => {
      const say = (known: string): void =>
        writeText(socket, typeof says === "string" ? says : says(known));
      if (typeof says === "function" && nonce === null) {
        return listen(say);
      }
      say(nonce ?? "");
      return listen(() => undefined);
    };
    const secure = (socket: Socket, nonce: string | null): void => {
      const own = this.#files[certificate] ?? null;
      const settings = {
        certificate: own,
        key: null,
        authorities: null,
        verifiesPeer: false,
        minVersion: "1.2",
      } as const;
      simulatedTls(timers, () => undefined).secure(
        socket,
        { side: "client", settings, serverName: null, received: null, timeoutMillis: 1000 },
        (secured, { peerCertificate }) => {
          note(`secured by ${peerCertificate?.subject}`);
          return talk(secured, nonce);
        },
        ({ code }) => note(code),
      );
    };
    const open = (socket: Socket): SocketHandlers => {
      visits.defer(() => socket.end());
      if (tls === "first") {
        secure(socket, null);
      }
      return tls === undefined ? talk(socket, null) : listen((nonce) => secure(socket, nonce));
    };
    network.dial({ host: ip(0), port, timeoutMillis: 1000 }, open, ({ code }) => note(code));
    return heard;
  }
}
