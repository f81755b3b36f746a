import { describe, expect, test } from "bun:test";
import {
  type ClusterOptions,
  defaultClusterOptions,
} from "../../../../src/config/options/cluster-options.ts";
import { configured, errorOf, load, messageOf, optionsOf } from "../loading.ts";

const plain = { ...defaultClusterOptions, listen: { host: "0.0.0.0", port: 6222 } };
const route = { scheme: "nats-route", host: "a", port: 1, user: "", password: "" };

function clusterOf(block: string): ClusterOptions | null {
  return configured(`cluster { port: 6222, ${block} }`).cluster;
}

describe("the cluster block", () => {
  test("names the cluster, with a listener or without", () => {
    expect(configured("cluster { name: x }")).toMatchObject({ clusterName: "x", cluster: null });
    expect(configured("cluster { name: x, port: 6222 }")).toMatchObject({
      clusterName: "x",
      cluster: plain,
    });
  });

  test("is disabled without a port, whatever else it sets", () => {
    expect(configured("cluster {}").cluster).toBeNull();
    expect(configured('cluster { host: a, routes: ["nats://a:1"] }').cluster).toBeNull();
  });

  test("listens on the configured address", () => {
    const free = { host: "127.0.0.1", port: 0 };
    expect(configured('cluster { listen: "127.0.0.1:-1" }').cluster?.listen).toEqual(free);
    expect(configured("cluster { net: 127.0.0.1, port: -1 }").cluster?.listen).toEqual(free);
    expect(configured("cluster { listen: 6222 }").cluster).toEqual(plain);
  });

  const both = { allow: ["a"], deny: [] };
  const keys: readonly (readonly [string, Partial<ClusterOptions>])[] = [
    ['routes: ["nats-route://a:1"]', { routes: [route] }],
    ['routes: ["TLS://a"]', { routes: [{ ...route, scheme: "tls", port: 6222 }] }],
    ["routes: [a:1]", { routes: [{ ...route, scheme: "nats" }] }],
    [
      'routes: [" nats-route://u%20v:p%40@[::1]:1/ "]',
      { routes: [{ ...route, host: "::1", user: "u v", password: "p@" }] },
    ],
    ['cluster_advertise: "a:1"', { advertise: "a:1" }],
    ["advertise: a", { advertise: "a" }],
    ["no_advertise: true", { noAdvertise: true }],
    ["connect_retries: 5", { connectRetries: 5 }],
    ["connect_backoff: true", { connectBackoff: true }],
    [
      "authorization { user: a, password: b, timeout: 1.5 }",
      { login: { user: "a", password: "b" }, authTimeoutMillis: 1500 },
    ],
    [
      "permissions { import: a }",
      { permissions: { import: both, export: { allow: null, deny: [] } } },
    ],
    [
      "permissions { import: {deny: b}, export: {allow: a} }",
      { permissions: { import: { allow: null, deny: ["b"] }, export: both } },
    ],
    ["pool_size: 5", { poolSize: 5 }],
    ["pool_size: 0", { poolSize: 3 }],
    ["pool_size: -1", { poolSize: -1 }],
    ["accounts: [A, B]", { accounts: ["A", "B"] }],
    ["accounts: A", { accounts: ["A"] }],
    ["compression: true", { compression: { mode: "s2_fast", thresholdsMillis: [] } }],
    ["compression: off", { compression: { mode: "off", thresholdsMillis: [] } }],
    ["compression: S2_Best", { compression: { mode: "s2_best", thresholdsMillis: [] } }],
    ["compression: auto", { compression: { mode: "s2_auto", thresholdsMillis: [10, 50, 100] } }],
    [
      'compression { mode: s2_auto, rtt_thresholds: ["0s", "5ms", "1s", "0s"] }',
      { compression: { mode: "s2_auto", thresholdsMillis: [0, 5, 1000] } },
    ],
    ['compression { rtts: ["5ms"] }', {}],
    ['ping_interval: "5s"', { pingIntervalMillis: 5000 }],
    ["ping_max: 5", { pingMax: 5 }],
    ['write_deadline: "5s"', { writeDeadlineMillis: 5000 }],
    ["write_timeout: retry", { writeTimeout: "retry" }],
  ];
  test.each(keys)("%s is read", (block, change) => {
    expect(clusterOf(block)).toEqual({ ...plain, ...change });
  });

  test("requires a certificate from every server, and presents its own", () => {
    const tls = clusterOf("tls { cert_file: c, key_file: k, ca_file: a, insecure: true }")?.tls;
    expect(tls).toMatchObject({
      certificates: [{ certificate: "c", key: "k" }],
      authorityFile: "a",
      verifiesClients: true,
      isInsecure: true,
    });
    const known = "tls { cert_file: c, key_file: k, verify_cert_and_check_known_urls: true }";
    expect(clusterOf(known)?.tlsChecksKnownUrls).toBe(true);
  });

  const faults: readonly (readonly [string, string])[] = [
    ["5", '1:0: "cluster" takes a block, got a number'],
    ["{ lisen: 6222 }", '1:10: unknown field "lisen" (did you mean "listen"?)'],
    ["{ name: 'a b' }", "1:10: cluster name cannot contain spaces"],
    ["{ routes: a }", '1:10: "routes" takes a list, got a string'],
    [
      '{ routes: ["nats://a:secret"] }',
      "1:20: route url takes the form nats://user:password@host:port",
    ],
    [
      "{ authorization { users: [] } }",
      "1:10: Cluster authorization does not allow multiple users",
    ],
    ["{ authorization { token: t } }", "1:10: Cluster authorization does not support tokens"],
    [
      "{ permissions { allow_responses: true } }",
      "1:10: Cluster permissions do not support dynamic responses",
    ],
    [
      '{ permissions { export: "a q" } }',
      '1:10: cluster export allow: subject "a q" is not a valid subject',
    ],
    ["{ tls {} }", "1:10: missing 'cert_file' and 'key_file' in TLS configuration"],
    [
      "{ compression: gzip }",
      '1:10: "compression" takes true, false, accept, auto, fast, better or best, got "gzip"',
    ],
    [
      '{ compression { mode: auto, rtts: ["5ms", "2ms"] } }',
      "1:36: RTT threshold values [5ms 2ms] should be in ascending order",
    ],
  ];
  test.each(faults)("cluster %s is refused", (block, reason) => {
    expect(errorOf(`cluster ${block}`)).toBe(`t.conf:${reason}`);
  });

  const doubts: readonly (readonly [string, string])[] = [
    [
      'routes: ["nats://u:secret@a:1", "nats://u:secret@a:1"]',
      'invalid use of field "nats://a:1": Duplicate route entry detected',
    ],
    [
      'ping_interval: "1m"',
      "Cluster 'ping_interval' will reset to 30s which is the max for routes",
    ],
    [
      "authorization { user: a, password: b, permissions { import: a } }",
      'invalid use of field "authorization": setting "permissions" within cluster authorization block is deprecated',
    ],
  ];
  test("a password without a user gets a note", () => {
    expect(load("cluster { authorization { password: b } }").notes).toEqual([
      't.conf:1:10: "authorization" has no user, so it does not restrict access',
    ]);
  });
  test.each(doubts)("%s is warned of", (block, reason) => {
    const { warnings } = load(`cluster { ${block} }`);
    expect(warnings).toHaveLength(1);
    expect(warnings[0]).toEndWith(`: ${reason}`);
    expect(warnings[0]).not.toContain("secret");
  });

  test("its own permissions override those of its authorization block", () => {
    const login = "authorization { user: a, password: b, permissions { import: a } }";
    expect(clusterOf(login)?.permissions?.import.allow).toEqual(["a"]);
    const own = clusterOf(`permissions { import: b }, ${login}`);
    expect(own?.permissions?.import.allow).toEqual(["b"]);
  });

  const wholes: readonly (readonly [string, string])[] = [
    ["accounts: [A, A]", 'found duplicate account name "A" in pinned accounts list ["A" "A"]'],
    [
      "accounts: [A], pool_size: -1",
      "pool_size cannot be negative if pinned accounts are specified",
    ],
    ['advertise: "a:b:c"', "invalid Cluster.Advertise value of a:b:c"],
  ];
  test.each(wholes)("%s is refused at start", (block, reason) => {
    expect(messageOf(() => clusterOf(block))).toBe(reason);
  });

  test("keeps its settings without a listener, since the command line may add one", () => {
    expect(optionsOf("cluster { pool_size: 5 }").cluster).toMatchObject({
      listen: null,
      poolSize: 5,
    });
  });
});
