// Every kind of session behind one interface, so that one test can run against all of them. Each
// kind speaks its real protocol over its real transport.

import type { ConnectionType } from "../../../src/config/options/user-options.ts";
import type { Network, Socket, SocketHandlers } from "../../../src/ports/network.ts";
import { WebsocketSocket } from "../../../src/websocket/websocket-socket.ts";
import {
  connectPacket,
  extentOf,
  pingRequest,
  pingResponse,
  publishPacket,
  subscribePacket,
} from "../../support/raw-mqtt.ts";
import { authority, type Certified } from "../host/certificates.ts";
import { type AdmissionServer, bunHost, type Listener } from "./admission-server.ts";

type Json = Readonly<Record<string, unknown>>;
/** The fields of CONNECT, or a function that derives them from the nonce. */
export type Credentials = Json | ((nonce: string) => Json);

export interface Peer {
  readonly account: string;
  /** Resolves when the server has processed the message. */
  publish(subject: string, payload?: string): Promise<void>;
  /** Whether the connection is still open after a round trip. */
  isOpen(): Promise<boolean>;
}

export interface SubscribingPeer extends Peer {
  subscribe(subject: string): Promise<void>;
  /** After a round trip, the subjects of all messages received so far. */
  received(): Promise<readonly string[]>;
  /** The texts of all -ERR lines received so far. */
  readonly errors: readonly string[];
}

export interface SessionKind<Kind extends Peer = Peer> {
  readonly name: string;
  readonly type: ConnectionType;
  /** The listener whose TLS settings secure it; null if it has no handshake of its own. */
  readonly listener: Listener | null;
  /** Null if the server refuses the login. */
  connect(
    to: AdmissionServer,
    credentials: Credentials,
    certificate?: Certified,
  ): Promise<Kind | null>;
}

const host = "127.0.0.1";
const timeoutMillis = 15_000;
const deaf: SocketHandlers = { data() {}, drain() {}, close() {} };

function fieldsOf(credentials: Credentials, nonce: unknown): Json {
  return typeof credentials === "function" ? credentials(String(nonce ?? "")) : credentials;
}

/** The client protocol or the leaf node protocol, over any socket. */
class WirePeer implements SubscribingPeer, SocketHandlers {
  socket: Socket | null = null;
  readonly #isLeafnode: boolean;
  #text = "";
  #isClosed = false;
  #changed: PromiseWithResolvers<void> = Promise.withResolvers();
  #nextSid = 0;

  constructor(isLeafnode: boolean) {
    this.#isLeafnode = isLeafnode;
  }

  open = (socket: Socket): SocketHandlers => {
    this.socket = socket;
    this.#notify();
    return this;
  };

  data(chunk: Uint8Array): void {
    this.#text += new TextDecoder().decode(chunk);
    this.#notify();
  }

  drain(): void {}

  close = (): void => {
    this.#isClosed = true;
    this.#notify();
  };

  #notify(): void {
    this.#changed.resolve();
    this.#changed = Promise.withResolvers();
  }

  async until(isReached: () => boolean): Promise<boolean> {
    while (!isReached() && !this.#isClosed) {
      await this.#changed.promise;
    }
    return !this.#isClosed;
  }

  #lines(pattern: RegExp): string[] {
    return Array.from(this.#text.matchAll(pattern), ([, part = ""]) => part);
  }

  /** All INFO lines, merged. */
  get info(): Json {
    return Object.assign({}, ...this.#lines(/^INFO (.*)\r\n/gm).map((json) => JSON.parse(json)));
  }

  get isGreeted(): boolean {
    return this.socket !== null && "server_id" in this.info;
  }

  get account(): string {
    return String(this.info["remote_account"]);
  }

  get errors(): readonly string[] {
    return this.#lines(/^-ERR '(.*)'\r\n/gm);
  }

  async login(credentials: Credentials): Promise<SubscribingPeer | null> {
    const own = this.#isLeafnode ? { name: `leaf${Math.random()}` } : { protocol: 1 };
    const fields = { verbose: false, ...own, ...fieldsOf(credentials, this.info["nonce"]) };
    await this.#send(`CONNECT ${JSON.stringify(fields)}\r\n`);
    // A client learns its account after the first PONG.
    return (await this.isOpen()) ? this : null;
  }

  async #send(text: string): Promise<boolean> {
    const pongs = (): number => this.#lines(/^(PONG)\r\n/gm).length;
    const before = pongs();
    const bytes = new TextEncoder().encode(`${text}PING\r\n`);
    if (!this.#isClosed) {
      this.socket?.write(bytes, 0, bytes.length);
    }
    return await this.until(() => pongs() > before);
  }

  isOpen(): Promise<boolean> {
    return this.#send("");
  }

  async publish(subject: string, payload = ""): Promise<void> {
    const verb = this.#isLeafnode ? "LMSG" : "PUB";
    await this.#send(`${verb} ${subject} ${payload.length}\r\n${payload}\r\n`);
  }

  async subscribe(subject: string): Promise<void> {
    this.#nextSid += 1;
    await this.#send(
      this.#isLeafnode ? `LS+ ${subject}\r\n` : `SUB ${subject} ${this.#nextSid}\r\n`,
    );
  }

  async received(): Promise<readonly string[]> {
    await this.isOpen();
    return this.#lines(/^[LH]?MSG (\S+) /gm);
  }
}

/** MQTT 5 over any socket. It sends a token or a JWT as the password. */
class MqttPeer extends WirePeer {
  readonly #to: AdmissionServer;
  readonly #id = `device${Math.random()}`;
  readonly #packets: string[] = [];
  #input = "";

  constructor(to: AdmissionServer) {
    super(false);
    this.#to = to;
  }

  override data(chunk: Uint8Array): void {
    this.#input += Buffer.from(chunk).toString("latin1");
    for (let extent = extentOf(this.#input); extent !== null; extent = extentOf(this.#input)) {
      this.#packets.push(this.#input.slice(0, extent.whole));
      this.#input = this.#input.slice(extent.whole);
    }
    super.data(new Uint8Array(0));
  }

  override get isGreeted(): boolean {
    return this.socket !== null;
  }

  override get account(): string {
    const records = Array.from(this.#to.server.broker.connections.clients, ({ session }) =>
      session.record(),
    );
    return records.find(({ mqttClient }) => mqttClient === this.#id)?.account ?? "";
  }

  /** A SUBACK or DISCONNECT with the reason code "Quota exceeded" stands for the -ERR. */
  override get errors(): readonly string[] {
    return this.#packets
      .filter((one) => /^[\x90\xe0].*\x97$/s.test(one))
      .map(() => "maximum subscriptions exceeded");
  }

  override async login(credentials: Credentials): Promise<SubscribingPeer | null> {
    const { user, pass, auth_token: token, jwt } = fieldsOf(credentials, "");
    const password = pass ?? token ?? jwt;
    const fields = {
      ...(user ? { user: String(user) } : {}),
      ...(password ? { password: String(password) } : {}),
    };
    return (await this.#exchange(connectPacket(this.#id, { level: 5, ...fields }))) ? this : null;
  }

  #exchange(text: string): Promise<boolean> {
    const pongs = (): number => this.#packets.filter((one) => one === pingResponse).length;
    const before = pongs();
    const bytes = Buffer.from(text + pingRequest, "latin1");
    this.socket?.write(bytes, 0, bytes.length);
    return this.until(() => pongs() > before);
  }

  override isOpen(): Promise<boolean> {
    return this.#exchange("");
  }

  /**
   * The payload is shortened by the header that the server adds, so that the message has the given
   * size.
   */
  override async publish(subject: string, payload = ""): Promise<void> {
    const header = "NATS/1.0\r\nNmqtt-Pub:0\r\n\r\n";
    await this.#exchange(
      publishPacket(subject.replaceAll(".", "/"), payload.slice(header.length), { level: 5 }),
    );
  }

  override async subscribe(subject: string): Promise<void> {
    await this.#exchange(
      subscribePacket(subject.replaceAll(".", "/").replaceAll("*", "+").replace(">", "#"), 0, 5),
    );
  }

  override async received(): Promise<readonly string[]> {
    await this.isOpen();
    const bodies = this.#packets
      .filter((one) => one[0] === "\x30")
      .map((one) => one.slice(extentOf(one)?.head));
    return bodies.map((body) => body.slice(2, 2 + body.charCodeAt(1)).replaceAll("/", "."));
  }
}

type Open = Parameters<Network["dial"]>[1];

function secure(socket: Socket, peer: WirePeer, open: Open, certified?: Certified): SocketHandlers {
  const settings = {
    certificate: certified?.certificate ?? null,
    key: certified?.key ?? null,
    authorities: authority,
    verifiesPeer: true,
    minVersion: "1.2",
  } as const;
  const handshake = {
    side: "client",
    settings,
    serverName: "localhost",
    received: null,
    timeoutMillis,
  } as const;
  bunHost.tls.secure(socket, handshake, open, peer.close);
  return deaf;
}

function isGreeted(peer: WirePeer): Promise<boolean> {
  return peer.until(() => peer.isGreeted);
}

function overTcp(
  name: string,
  listener: "client" | "leafnode" | "mqtt",
): SessionKind<SubscribingPeer> {
  const isLeafnode = listener === "leafnode";
  return {
    name,
    type: ({ client: "STANDARD", leafnode: "LEAFNODE", mqtt: "MQTT" } as const)[listener],
    listener,
    connect: async (to, credentials, certificate) => {
      const peer = listener === "mqtt" ? new MqttPeer(to) : new WirePeer(isLeafnode);
      const { clientPort, leafnodes, mqtt } = to.server;
      const port = { client: clientPort, leafnode: leafnodes.port, mqtt: mqtt.port }[listener];
      bunHost.network.dial({ host, port, timeoutMillis }, peer.open, peer.close);
      await isGreeted(peer);
      const plain = peer.socket;
      if (to.usesTls(listener) && plain !== null) {
        secure(plain, peer, peer.open, certificate);
        await peer.until(() => peer.socket !== plain);
      }
      return await peer.login(credentials);
    },
  };
}

function overWebsocket(
  name: string,
  path: "/" | "/leafnode" | "/mqtt",
): SessionKind<SubscribingPeer> {
  return {
    name,
    type: ({ "/": "WEBSOCKET", "/leafnode": "LEAFNODE_WS", "/mqtt": "MQTT_WS" } as const)[path],
    listener: "websocket",
    connect: async (to, credentials, certificate) => {
      const peer = path === "/mqtt" ? new MqttPeer(to) : new WirePeer(path === "/leafnode");
      const port = to.server.websocketPort;
      const request = {
        host: `${host}:${port}`,
        path,
        compresses: false,
        isUnmasked: false,
        maxCompressedBytes: () => 0,
        timeoutMillis,
      };
      const upgrade: Open = (socket) =>
        bunHost.websockets.ask(
          socket,
          request,
          (wire) => {
            const opened = new WebsocketSocket(wire, false, () => 1000);
            opened.answer(peer.open);
            return opened;
          },
          peer.close,
        );
      const open: Open = to.usesTls("websocket")
        ? (socket) => secure(socket, peer, upgrade, certificate)
        : upgrade;
      bunHost.network.dial({ host, port, timeoutMillis }, open, peer.close);
      await isGreeted(peer);
      return await peer.login(credentials);
    },
  };
}

const inProcess: SessionKind<SubscribingPeer> = {
  name: "an in-process client",
  type: "IN_PROCESS",
  listener: null,
  connect: async (to, credentials) => {
    const peer = new WirePeer(false);
    bunHost.openPipe({ accept: (socket) => to.server.accept(socket), dial: peer.open });
    await isGreeted(peer);
    return await peer.login(credentials);
  },
};

export async function postToDashboard(
  to: AdmissionServer,
  name: string,
  body: Json,
  headers: Readonly<Record<string, string>> = {},
): Promise<{ readonly status: number; readonly body: Json }> {
  const response = await fetch(`http://${host}:${to.server.monitorPort}/dashboard/${name}`, {
    method: "POST",
    headers: { "content-type": "application/json", ...headers },
    body: JSON.stringify(body),
  });
  return { status: response.status, body: (await response.json()) as Json };
}

export async function logInToDashboard(
  to: AdmissionServer,
  credentials: Credentials,
  headers: Readonly<Record<string, string>> = {},
): ReturnType<typeof postToDashboard> {
  const { body } = await postToDashboard(to, "login", {});
  const fields = { login: body["login"], ...fieldsOf(credentials, body["nonce"]) };
  return await postToDashboard(to, "login", fields, headers);
}

export const dashboard: SessionKind = {
  name: "a dashboard session",
  type: "STANDARD",
  listener: null,
  connect: async (to, credentials) => {
    const { status, body } = await logInToDashboard(to, credentials);
    const headers = { "midge-session": String(body["session"]) };
    const request = (subject: string, payload = ""): ReturnType<typeof postToDashboard> =>
      postToDashboard(to, "request", { subject, data: btoa(payload) }, headers);
    return status !== 200
      ? null
      : {
          account: String(body["account"]),
          publish: async (subject, payload) => void (await request(subject, payload)),
          // The first request may be the one that detects the closed session.
          isOpen: async () => (await request("probe")) && (await request("probe")).status !== 401,
        };
  },
};

export const client: SessionKind<SubscribingPeer> = overTcp("a TCP client", "client");
export const leafnodeKinds: readonly SessionKind<SubscribingPeer>[] = [
  overTcp("a leaf node", "leafnode"),
  overWebsocket("a leaf node over a websocket", "/leafnode"),
];
/** The dashboard only makes requests, so it is not among them. */
export const subscribingKinds: readonly SessionKind<SubscribingPeer>[] = [
  client,
  overWebsocket("a websocket client", "/"),
  overTcp("an MQTT client", "mqtt"),
  overWebsocket("an MQTT client over a websocket", "/mqtt"),
  inProcess,
  ...leafnodeKinds,
];
export const tlsKinds: readonly SessionKind<SubscribingPeer>[] = subscribingKinds.filter(
  ({ listener }) => listener !== null,
);
export const allKinds: readonly SessionKind[] = [...subscribingKinds, dashboard];
