import { describe, expect, test } from "bun:test";
import {
  defaultGatewayOptions,
  type GatewayOptions,
} from "../../../../src/config/options/gateway-options.ts";
import { configured, errorOf, messageOf, optionsOf } from "../loading.ts";

const enough = "name: A, port: 7222";
const plain = { ...defaultGatewayOptions, name: "A", listen: { host: "0.0.0.0", port: 7222 } };
const url = { scheme: "nats", host: "b", port: 7222, user: "", password: "" };
const remote = { name: "B", urls: [url], tls: null };

describe("the gateway block", () => {
  test("is disabled when it is not configured", () => {
    expect(optionsOf("gateway {}").gateway).toBeNull();
    expect(optionsOf("gateway { reject_unknown: true }").gateway).toBeNull();
  });

  const keys: readonly (readonly [string, Partial<GatewayOptions>])[] = [
    ["authorization { user: a, password: b }", { login: { user: "a", password: "b" } }],
    ['advertise: "a:1"', { advertise: "a:1" }],
    ["connect_retries: 5, connect_backoff: true", { connectRetries: 5, connectBackoff: true }],
    ['ping_interval: "5s", ping_max: 3', { pingIntervalMillis: 5000, pingMax: 3 }],
    ["reject_unknown: true", { rejectsUnknown: true }],
    ["reject_unknown_cluster: true", { rejectsUnknown: true }],
    ['gateways: [{name: B, url: "nats://b"}]', { gateways: [remote] }],
    ['gateways: [{name: B, urls: ["nats://b:7222"]}]', { gateways: [remote] }],
  ];
  test.each(keys)("%s is read", (block, change) => {
    expect(optionsOf(`gateway { ${enough}, ${block} }`).gateway).toEqual({ ...plain, ...change });
  });

  test("a remote may have TLS of its own", () => {
    const tls = "tls { cert_file: c, key_file: k }";
    const text = `gateway { ${enough}, gateways: [{name: B, url: b, ${tls}}] }`;
    expect(optionsOf(text).gateway?.gateways[0]?.tls?.certificates).toHaveLength(1);
  });

  const faults: readonly (readonly [string, string])[] = [
    ["name: 'a b'", "1:10: gateway name cannot contain spaces"],
    ["authorization { token: t }", "1:10: Gateway authorization does not support tokens"],
    ["gateways: {}", '1:10: "gateways" takes a list of gateways, got a block'],
    [
      "gateways: [B]",
      '1:21: an entry of "gateways" takes a block with name and urls, got a string',
    ],
    ["gateways: [{foo: 1}]", '1:22: unknown field "foo"'],
  ];
  test.each(faults)("%s is refused", (block, reason) => {
    expect(errorOf(`gateway { ${block} }`)).toBe(`t.conf:${reason}`);
  });

  const wholes: readonly (readonly [string, string])[] = [
    ["gateway { port: 7222 }", "gateway has no name"],
    ["gateway { name: A }", 'gateway "A" has no port specified (select -1 for random port)'],
    [`gateway { ${enough}, gateways: [{url: b}] }`, "gateway in the list 0 has no name"],
    [`gateway { ${enough}, gateways: [{name: B}] }`, 'gateway "B" has no URL'],
    [
      `cluster { name: B }, gateway { ${enough} }`,
      "cluster name conflicts between cluster and gateway definitions",
    ],
    [
      `leafnodes { port: 7422 }, gateway { ${enough} }`,
      "leaf nodes and gateways (both being defined) require a system account to also be configured",
    ],
  ];
  test.each(wholes)("%s is refused at start", (text, reason) => {
    expect(messageOf(() => configured(text))).toBe(reason);
  });
});
