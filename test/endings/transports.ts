// Lists the kinds of peer, and the listeners that they need. One server cannot offer a port both
// with and without TLS, so the transports are grouped in profiles.

import { required } from "../../src/base/assert.ts";
import type { InProcessConnection } from "../../types/index.d.ts";
import { meshFiles } from "../support/mesh-certificates.ts";
import { type Goodbye, Line } from "./line.ts";
import { Peer, type Protocol } from "./peer.ts";

export const profiles = ["plain", "TLS", "TLS first", "PROXY"] as const;
export type Profile = (typeof profiles)[number];

export const listeners = ["client", "ws", "mqtt", "http", "leaf", "route", "gateway"] as const;
export type Ports = Readonly<Record<(typeof listeners)[number], number>>;

export interface Transport {
  /** One subject token. */
  readonly name: string;
  readonly protocol: Protocol;
  readonly listener: keyof Ports | "pipe";
}

/** The server that a peer connects to. */
export interface Target {
  readonly profile: Profile;
  readonly ports: Ports;
  /** Null unless the server is embedded. */
  readonly connectInProcess: (() => InProcessConnection) | null;
}

export const clientPort: Transport = { name: "nats", protocol: "NATS", listener: "client" };

const transports: readonly Transport[] = [
  clientPort,
  { name: "nats-ws", protocol: "NATS", listener: "ws" },
  { name: "mqtt", protocol: "MQTT", listener: "mqtt" },
  { name: "mqtt-ws", protocol: "MQTT", listener: "ws" },
  { name: "http", protocol: "HTTP", listener: "http" },
  { name: "leaf", protocol: "leaf node", listener: "leaf" },
  { name: "leaf-ws", protocol: "leaf node", listener: "ws" },
  { name: "route", protocol: "route", listener: "route" },
  { name: "gateway", protocol: "gateway", listener: "gateway" },
];
const inProcess: Transport = { name: "in-process", protocol: "NATS", listener: "pipe" };

const websocketPaths: Partial<Record<Protocol, string>> = {
  MQTT: "/mqtt",
  "leaf node": "/leafnode",
};
const tlsOptions = {
  cert: required(meshFiles["member.pem"], "the certificate"),
  key: required(meshFiles["member.key"], "the key"),
  ca: required(meshFiles["mesh-ca.pem"], "the authority"),
  serverName: "localhost",
};

/** TLS first and the PROXY protocol concern only the client port. */
export function hasAllListeners(profile: Profile): boolean {
  return profile === "plain" || profile === "TLS";
}

export function transportsOf({ profile, connectInProcess }: Target): readonly Transport[] {
  if (!hasAllListeners(profile)) {
    return [clientPort];
  }
  return profile === "plain" && connectInProcess !== null ? [...transports, inProcess] : transports;
}

export function isLink({ protocol }: Pick<Transport, "protocol">): boolean {
  return protocol === "leaf node" || protocol === "route" || protocol === "gateway";
}

export function goodbyesOf(profile: Profile, { listener, protocol }: Transport): Goodbye[] {
  return [
    "FIN",
    ...(profile.startsWith("TLS") ? (["close_notify"] as const) : []),
    ...(listener === "ws" ? (["close frame"] as const) : []),
    ...(protocol === "MQTT" ? (["DISCONNECT"] as const) : []),
  ];
}

/** Opens the transport and reads the server's INFO, but does not log in. */
export async function openPeer(target: Target, transport: Transport, name: string): Promise<Peer> {
  const { profile, ports, connectInProcess } = target;
  const { listener, protocol } = transport;
  const line =
    listener === "pipe"
      ? new Line(required(connectInProcess, "an embedded server")())
      : await Line.dial(ports[listener]);
  if (profile === "PROXY") {
    line.send(`PROXY TCP4 127.0.0.1 127.0.0.1 ${line.localPort} ${ports.client}\r\n`);
  }
  const isInfoFirst = profile === "TLS" && (listener === "client" || listener === "leaf");
  let info = isInfoFirst ? await line.take("\r\n") : "";
  if (profile.startsWith("TLS")) {
    await line.secure(tlsOptions);
  }
  if (listener === "ws") {
    await line.upgrade(websocketPaths[protocol] ?? "/");
  }
  if (protocol === "HTTP") {
    // The runtime soon closes a connection that has made no request.
    line.send("GET /v1/healthz HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n");
    await line.take("\r\n\r\n");
  }
  if (!isInfoFirst && protocol !== "MQTT" && protocol !== "HTTP") {
    info = await line.take("\r\n");
  }
  return new Peer(name, protocol, line, info);
}
