import { expect, test } from "bun:test";
import type { Flags } from "../../../src/config/flags.ts";
import { configured } from "./loading.ts";

const local = "host: 127.0.0.1, server_name: a, jetstream {}\n";
const clustered = "host: 127.0.0.1\n";
const websocket = (more = ""): string => `websocket { port: 8080, no_tls: true, ${more} }`;
const cluster = (more = ""): string => `cluster { name: c, port: 6222, ${more} }`;
const gateway = (more = ""): string => `gateway { name: c, port: 7222, ${more} }`;
const login = "authorization { user: u, password: p }";
const tls = "tls { cert_file: c, key_file: k }";

/** The host of the configuration's only listener besides the client port. */
function hostOf(text: string, flags: Flags = {}): string | undefined {
  const options = configured(text, flags);
  const link = options.leafnodes ?? options.cluster ?? options.gateway;
  return (options.websocket ?? options.mqtt ?? link?.listen)?.host;
}

test.each([
  local + websocket(),
  `${local}mqtt { listen: 1883 }`,
  `${local}leafnodes { listen: ":7422" }`,
  `${local}accounts { $SYS { users: [{ user: s, password: p }] } }\nleafnodes { port: 7422 }`,
  clustered + cluster(),
  clustered + cluster('routes: ["nats://localhost:6223"]'),
  `${clustered}${login}\n${cluster()}`,
  clustered + gateway('gateways: [{ name: d, url: "nats://127.0.0.1:7223" }]'),
])("an unprotected listener follows the client port to loopback: %j", (text) => {
  expect(hostOf(text)).toBe("127.0.0.1");
});

test.each([
  websocket(),
  `host: 10.0.0.1\n${websocket()}`,
  local + websocket("host: 0.0.0.0"),
  local + websocket("authorization { token: t }"),
  local + websocket('advertise: "example.com:443"'),
  `${local}${login}\n${websocket()}`,
  `${local}mqtt { port: 1883, ${tls} }`,
  `${local}leafnodes { port: 7422, ${login} }`,
  `${local}accounts { A { users: [{ user: a, password: p }] } }\nleafnodes { port: 7422 }`,
  clustered + cluster(login),
  clustered + cluster(tls),
  clustered + cluster("advertise: a"),
  clustered + cluster('routes: ["nats://other:6222"]'),
  clustered + gateway('gateways: [{ name: d, url: "nats://10.0.0.2:7222" }]'),
])("a listener stays on all interfaces: %j", (text) => {
  expect(hostOf(text)).toBe("0.0.0.0");
});

test("flags count like the file's settings", () => {
  expect(hostOf(websocket(), { host: "::1" })).toBe("::1");
  expect(hostOf(local + websocket(), { host: "0.0.0.0" })).toBe("0.0.0.0");
  expect(hostOf(local + websocket(), { token: "t" })).toBe("0.0.0.0");
  expect(hostOf(clustered + cluster(), { routes: "nats://other:6222" })).toBe("0.0.0.0");
  expect(hostOf(clustered + cluster(), { clusterListen: "nats://0.0.0.0:6222" })).toBe("0.0.0.0");
});
