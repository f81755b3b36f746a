// Causes each of the rejections and stalls that docs/monitoring.md lists. The doctor command, the
// dashboard and the alert rules must all report it, and must stay silent for the healthy situation
// that resembles it.

import { describe, expect, test } from "bun:test";
import { examineServer } from "../../../src/doctor/server-examination.ts";
import type { Finding } from "../../../src/monitor/diagnosis/diagnostic.ts";
import type { HttpClient } from "../../../src/ports/http-client.ts";
import { alertsFor } from "../../support/alert-selectors.ts";
import { TestIssuer } from "../../support/oidc-issuer.ts";
import { field, packet, twoBytes } from "../../support/raw-mqtt.ts";
import { connect, dial, login, pub, type Step } from "../../unit/config/key-effects/probe.ts";
import { hello } from "../mqtt/mqtt-world.ts";
import { ConfiguredServers, ip } from "./configured-servers.ts";

class World extends ConfiguredServers {
  /** Opens a connection as user "a", and follows the steps. */
  say(...steps: readonly Step[]): Promise<string> {
    return dial(this, 4222).follow(this, [100, login("a"), ...steps]);
  }

  /** The errors and warnings of the doctor command, which reads the dashboard's report. */
  async findings(): Promise<readonly string[]> {
    const get = async (url: string) => ({
      status: 200,
      body: JSON.stringify(await this.fetchJson(0, url)),
    });
    const client = { get } as unknown as HttpClient;
    const all = (await this.finish(Array.fromAsync(examineServer(client, "", 0)))) as Finding[];
    return all
      .filter(({ severity }) => severity !== "note")
      .map(
        ({ severity, check, subject, problem }) => `${severity} ${check} ${subject}: ${problem}`,
      );
  }

  async alerts(): Promise<readonly string[]> {
    const series = /^midge_diagnostics\{.*check="(\w+)",severity="(\w+)"\} [1-9]/gm;
    const found = (await this.get(0, "/metrics")).matchAll(series);
    return [...found].flatMap(([, check = "", severity = ""]) => alertsFor({ check, severity }));
  }
}

interface Case {
  readonly name: string;
  readonly server?: string;
  readonly jetStream?: string;
  readonly account?: string;
  /** Goes as far as a healthy client can. */
  readonly healthy: (world: World) => Promise<unknown>;
  /** Continues after `healthy`. */
  readonly failing: (world: World) => Promise<unknown>;
  readonly finding: RegExp;
  readonly alert: string;
}

const says =
  (...steps: readonly Step[]) =>
  (world: World) =>
    world.say(...steps);
const stream = (name: string, config: object = {}): string =>
  pub(`$JS.API.STREAM.CREATE.${name}`, { name, ...config }, "r");
const consumer = (name: string, config: object = {}): string =>
  pub(
    `$JS.API.CONSUMER.CREATE.S.${name}`,
    { stream_name: "S", config: { durable_name: name, ack_policy: "explicit", ...config } },
    "r",
  );
const store = (bytes: number, count = 1): string => pub("S", "x".repeat(bytes), "r").repeat(count);
const pull = pub("$JS.API.CONSUMER.MSG.NEXT.S.C", "1", "job");
const worker = [
  stream("S"),
  consumer("C", { max_ack_pending: 1, ack_wait: 30e9 }),
  store(1, 2),
  "SUB job 1\r\n",
  pull,
];
const ack = (text: string): string => pub("$JS.ACK.S.C.1.1.1.1.1", text);
const stalled = {
  finding: /^error consumer_stalled consumer 'A > S > C'/,
  alert: "MidgeConsumerStuck",
};
const limit = "MidgeLimitReached";
const misbehaving = "MidgeClientsRejected";
const wrongLogin = (world: World) => dial(world, 4222).follow(world, [100, connect({ user: "x" })]);
const hub = "leafnodes { port: 7422 }";
const issuer = "ABJHLOVMPA4CI6R5KLNGOB4GSLNIY7IOUPAJC4YFNDLQVIOBYQGUWVLA";
const mqtt = "mqtt { port: 1883 }";
const device =
  (id: string, user: string, ...steps: readonly Step[]) =>
  (world: World) =>
    dial(world, 1883).follow(world, [100, hello(id, { user }), 500, ...steps]);
const mqttSubscribe = (count: number): string =>
  packet(
    0x82,
    twoBytes(1) + Array.from({ length: count }, (_, at) => `${field(`t${at}`)}\0`).join(""),
  );
const pullWith = (request: object): string => pub("$JS.API.CONSUMER.MSG.NEXT.S.C", request, "job");

const tiered = {
  jetStream: 'tiered_storage { url: "s3://bucket/p", max_upload_delay: "1s" }',
  healthy: says(stream("S", { metadata: { "midge.tier.local_bytes": "1" } }), store(100, 10), 5000),
};
const duringOutage =
  (...steps: readonly Step[]) =>
  (world: World) => {
    world.simulation.objectStore.isDown = true;
    return world.say(...steps, 5000);
  };
const getFirst = pub("$JS.API.STREAM.MSG.GET.S", { seq: 1 }, "r");
const tierStalled = "MidgeTieredStorageStalled";

const cases: readonly Case[] = [
  {
    name: "failing uploads",
    ...tiered,
    failing: duringOutage(store(100)),
    finding: /^error tier_unavailable stream 'A > S': it cannot write .* 1 message .* not uploaded/,
    alert: tierStalled,
  },
  {
    name: "failing downloads",
    ...tiered,
    failing: duringOutage(getFirst),
    finding: /^warning tier_unavailable stream 'A > S': its latest download failed/,
    alert: tierStalled,
  },
  {
    name: "a deleted stream that stays in the bucket",
    ...tiered,
    failing: duringOutage(pub("$JS.API.STREAM.DELETE.S", "", "r")),
    finding: /^warning tier_unavailable tiered storage: the objects of 1 deleted stream/,
    alert: tierStalled,
  },
  {
    name: "a slow object store",
    ...tiered,
    failing: (world) => {
      world.simulation.objectStore.latencyMillis = 100_000;
      return world.say(store(100), 65_000);
    },
    finding: /^warning tier_lagging stream 'A > S': its uploads are 1m\d+s behind/,
    alert: tierStalled,
  },
  {
    name: "the limit on remote bytes",
    ...tiered,
    account: "jetstream { max_remote_bytes: 5000 }",
    failing: says(store(1000, 10), 5000),
    finding: /^error tier_limit stream 'A > S': uploads are paused at the account's/,
    alert: tierStalled,
  },
  {
    name: "invalid tier settings that an older release has stored",
    ...tiered,
    failing: (world) => {
      const account = world.at(0).jetStream.engine?.account("A");
      const local = account?.stream("S");
      const metadata = { "midge.tier.local_bytes": "lots" };
      if (account && local) {
        account.host.reconfigure(local, { ...local.access.config, metadata }, () => undefined);
      }
      return world.say(1000);
    },
    finding: /^warning tier_ignored stream 'A > S': its midge.tier metadata .* positive size/,
    alert: tierStalled,
  },
  {
    name: "a missing object",
    ...tiered,
    failing: (world) => {
      const { objectStore } = world.simulation;
      objectStore.objects.delete(objectStore.keys("/objects/")[0] ?? "");
      return world.say(getFirst, 5000);
    },
    finding: /^error tier_damaged stream 'A > S': 1 object is missing or corrupt: .* messages 1-10/,
    alert: "MidgeRemoteObjectDamaged",
  },
  {
    name: "the server's max_connections",
    server: "max_connections: 1",
    healthy: says("BYE\r\n"),
    failing: async (world) => [await world.say(), await world.say()],
    finding: /^error connections_rejected connections: 1 connection was rejected/,
    alert: limit,
  },
  {
    name: "an account's max_connections",
    account: "limits { max_connections: 1 }",
    healthy: says(),
    failing: says(),
    finding: /^error connections_rejected account 'A'/,
    alert: limit,
  },
  {
    name: "an account's rate limit",
    account: "rate_limit { messages: 1, message_burst: 3 }",
    healthy: says(pub("a", "").repeat(3)),
    failing: says(pub("a", "").repeat(9)),
    finding: /^warning clients_throttled account 'A': publishing was paused/,
    alert: "MidgeOtherFinding",
  },
  {
    name: "an account's max_leafnodes",
    server: hub,
    account: "limits { max_leafnodes: 1 }",
    healthy: (world) => startLeafnode(world, 1),
    failing: (world) => startLeafnode(world, 2),
    finding: /^error connections_rejected account 'A'/,
    alert: limit,
  },
  ...[{ server: "max_subscriptions: 1" }, { account: "limits { max_subscriptions: 1 }" }].map(
    (config) => ({
      name: `max_subscriptions of the ${Object.keys(config)}`,
      ...config,
      healthy: says("SUB a 1\r\n"),
      failing: says("SUB a 1\r\nSUB b 2\r\n"),
      finding: /^warning subscriptions_rejected account 'A'/,
      alert: misbehaving,
    }),
  ),
  ...[{ server: "max_payload: 100" }, { account: "limits { max_payload: 100 }" }].map((config) => ({
    name: `max_payload of the ${Object.keys(config)}`,
    ...config,
    healthy: says(store(100)),
    failing: says(store(101)),
    finding: /^warning publishes_rejected account 'A'.* payload/,
    alert: misbehaving,
  })),
  {
    name: "max_control_line",
    healthy: says(pub("a".repeat(4000))),
    failing: says(pub("a".repeat(5000))),
    finding: /^warning publishes_rejected account 'A'.* line/,
    alert: misbehaving,
  },
  {
    name: "wrong credentials",
    healthy: wrongLogin,
    failing: (world) => Array.fromAsync([1, 2, 3, 4], () => wrongLogin(world)),
    finding: /^warning access_denied connections: 5 logins/,
    alert: misbehaving,
  },
  {
    name: "permissions",
    account: 'default_permissions { publish: "a" }',
    healthy: says(pub("a").repeat(9), pub("b")),
    failing: says(pub("b").repeat(4)),
    finding: /^warning access_denied account 'A': 5 operations/,
    alert: misbehaving,
  },
  {
    name: "an account's storage, which a stream with max_bytes may fill",
    account: "jetstream { max_file: 100000 }",
    healthy: says(stream("S", { max_bytes: 95_000 }), store(1000, 200)),
    failing: says(stream("T"), pub("T", "x".repeat(1000)).repeat(10)),
    finding: /^error publishes_rejected stream 'A > T'.* account is at its storage limit/,
    alert: limit,
  },
  {
    name: "an account's storage before it rejects messages",
    account: "jetstream { max_mem: 100000 }",
    healthy: says(stream("S", { storage: "memory" }), store(80_000)),
    failing: says(store(15_000)),
    finding: /^warning storage_limit account 'A'/,
    alert: "MidgeOtherFinding",
  },
  {
    name: "the server's storage",
    server: "jetstream { store_dir: /data, max_file: 100000 }",
    healthy: says(stream("S"), store(80_000)),
    failing: says(store(80_000), store(1)),
    finding: /^error publishes_rejected stream 'A > S'.* server is at its storage limit/,
    alert: limit,
  },
  {
    name: "a full stream, unlike a full subject that serves as a lock",
    healthy: says(
      stream("S", { discard: "new", max_msgs_per_subject: 1, discard_new_per_subject: true }),
      store(1, 9),
    ),
    failing: says(stream("T", { discard: "new", max_bytes: 100 }), pub("T", "x".repeat(200))),
    finding: /^error publishes_rejected stream 'A > T'.* full/,
    alert: limit,
  },
  {
    name: "a stream's max_msg_size",
    healthy: says(stream("S", { max_msg_size: 10 }), store(10)),
    failing: says(store(11)),
    finding: /^warning publishes_rejected stream 'A > S'/,
    alert: misbehaving,
  },
  {
    name: "max_buffered_msgs",
    server: "jetstream { store_dir: /data, max_buffered_msgs: 10 }",
    healthy: says(stream("S"), store(1, 10)),
    failing: says(store(1, 50)),
    finding: /^warning publishes_rejected stream 'A > S'.* waiting/,
    alert: misbehaving,
  },
  {
    name: "an account's max_streams, unlike an invalid request",
    account: "jetstream { max_streams: 1 }",
    healthy: says(stream("S"), stream("S"), stream("S", { max_msgs: 1 })),
    failing: says(stream("T")),
    finding: /^error requests_rejected account 'A'.* streams/,
    alert: limit,
  },
  {
    name: "an account's max_consumers",
    account: "jetstream { max_consumers: 1 }",
    healthy: says(stream("S"), consumer("C")),
    failing: says(consumer("D")),
    finding: /^error requests_rejected account 'A'.* consumers/,
    alert: limit,
  },
  {
    name: "storage that other streams have reserved",
    account: "jetstream { max_file: 100000 }",
    healthy: says(stream("S", { max_bytes: 100_000 })),
    failing: says(stream("T", { max_bytes: 1000 })),
    finding: /^error requests_rejected account 'A'.* resources/,
    alert: limit,
  },
  {
    name: "a consumer's max_waiting",
    healthy: says(stream("S"), consumer("C", { max_waiting: 2 }), "SUB job 1\r\n", pull, pull),
    failing: says(pull),
    finding: /^warning requests_rejected consumer 'A > S > C': 1 pull request .* max_waiting/,
    alert: misbehaving,
  },
  {
    name: "a consumer's max_batch",
    healthy: says(stream("S"), consumer("C", { max_batch: 5 }), pullWith({ batch: 5 })),
    failing: says(pullWith({ batch: 6 })),
    finding: /^warning requests_rejected consumer 'A > S > C': 1 pull request .* fewer/,
    alert: misbehaving,
  },
  {
    name: "an account's max_connections for MQTT clients",
    server: mqtt,
    account: "limits { max_connections: 1 }",
    healthy: device("one", "a"),
    failing: device("two", "a"),
    finding: /^error connections_rejected account 'A'/,
    alert: limit,
  },
  {
    name: "wrong credentials of MQTT clients",
    server: mqtt,
    healthy: device("one", "x"),
    failing: (world) => Array.fromAsync([1, 2, 3, 4], () => device("one", "x")(world)),
    finding: /^warning access_denied connections: 5 logins/,
    alert: misbehaving,
  },
  {
    name: "max_subscriptions for MQTT clients",
    server: `${mqtt}\nmax_subscriptions: 4`,
    healthy: device("one", "a", mqttSubscribe(1)),
    failing: device("two", "a", mqttSubscribe(9)),
    finding: /^warning subscriptions_rejected account 'A'/,
    alert: misbehaving,
  },
  {
    name: "an auth callout service that does not respond, unlike a probe that sends nothing",
    server: `authorization { timeout: 1, auth_callout { issuer: ${issuer}, account: A, auth_users: [a] } }`,
    healthy: async (world) => [
      await world.say("SUB $SYS.REQ.USER.AUTH 1\r\n"),
      await dial(world, 4222).follow(world, [3000]),
    ],
    failing: wrongLogin,
    finding: /^error connections_rejected connections: 1 login .* timeout/,
    alert: limit,
  },
  {
    name: "a worker that died, unlike a five-second job",
    healthy: says(...worker, 5000),
    failing: says(30_000),
    ...stalled,
  },
  {
    name: "a worker that died, unlike one that reports progress",
    healthy: says(...worker, 20_000, ack("+WPI"), 20_000, ack("+WPI"), 20_000),
    failing: says(15_000),
    ...stalled,
  },
  {
    name: "a message that keeps failing, unlike a delayed retry",
    healthy: says(...worker, ack('-NAK {"delay":60000000000}'), 50_000),
    failing: says("SUB job 1\r\n", 11_000, pull, 31_000, pull),
    ...stalled,
  },
  {
    name: "a leaf node without its hub, unlike a disabled remote",
    server: `leafnodes { remotes: [
      { url: "nats://${ip(1)}:7422", account: A }, { url: "nats://${ip(2)}:7422", account: A, disabled: true }] }`,
    healthy: (world) => {
      world.start(1, hub);
      return world.run(5000);
    },
    failing: (world) => {
      world.kill(1);
      return world.run(1000);
    },
    finding: /^error hub_disconnected leaf node: .*10\.0\.0\.2:7422/,
    alert: "MidgeHubDisconnected",
  },
];

function startLeafnode(world: World, index: number): Promise<void> {
  world.start(index, `leafnodes { remotes: [{ url: "nats://a:a@${ip(0)}:7422" }] }`);
  return world.run(3000);
}

function configOf({
  server = "",
  jetStream = "",
  account = "",
}: Pick<Case, "server" | "jetStream" | "account">): string {
  return `http: 8222\njetstream { store_dir: /data, ${jetStream} }\n${server}
    accounts { A { jetstream: enabled, users: [{ user: a, password: a }]\n${account} } }`;
}

describe("the diagnosis reports", () => {
  test.each(cases.map((one) => [one.name, one] as const))("%s", async (_, one) => {
    const world = new World();
    world.start(0, configOf(one));
    await world.run(500);
    await one.healthy(world);
    expect(await world.findings()).toEqual([]);
    expect(await world.alerts()).toEqual([]);
    await one.failing(world);
    // The dashboard reuses its report for a moment.
    await world.run(2000);
    expect(await world.findings()).toContainEqual(expect.stringMatching(one.finding));
    expect(await world.alerts()).toContain(one.alert);
  });

  test("a rejection on another server of the cluster, until a minute after the last one", async () => {
    const world = new World();
    const routes = [0, 1, 2].map((index) => `"nats://${ip(index)}:6222"`);
    const server = `cluster { name: c, port: 6222, routes: [${routes}] }`;
    for (const index of [0, 1, 2]) {
      world.start(index, configOf({ server, account: "jetstream { max_streams: 1 }" }));
    }
    await world.run(8000);
    await world.say(stream("S", { num_replicas: 3 }), 3000, stream("T"));
    await dial(world, 4222, 2).follow(world, [100, login("a"), "PUB a 9999999\r\n", 50_000]);
    expect((await world.findings()).toSorted()).toEqual([
      expect.stringMatching(/^error requests_rejected account 'A' on s\d: 1 API request was/),
      expect.stringMatching(/^warning publishes_rejected account 'A' on s2: 1 message was/),
    ]);
    await world.run(11_000);
    expect(await world.findings()).toEqual([]);
  });

  test("a stream that no servers have the space for, unlike one with unknown tags", async () => {
    const world = new World();
    const routes = [0, 1, 2].map((index) => `"nats://${ip(index)}:6222"`);
    for (const index of [0, 1, 2]) {
      const server = `cluster { name: c, port: 6222, routes: [${routes}] }
        jetstream { store_dir: /data, max_file: 100000 }`;
      world.start(index, configOf({ server }));
    }
    await world.run(8000);
    const large = { num_replicas: 3, max_bytes: 80_000 };
    await world.say(stream("S", large), 3000, stream("U", { placement: { tags: ["x"] } }), 2000);
    expect(await world.findings()).toEqual([]);
    await world.say(stream("T", large), 3000);
    expect(await world.findings()).toEqual([
      expect.stringMatching(/^error requests_rejected account 'A' on s\d: .* resources/),
    ]);
  });
});

describe("an OIDC issuer", () => {
  const provider = new TestIssuer();
  const config = `http: 8222\noidc: [${provider.entry("{}")}]`;

  /**
   * The server starts while the provider is down. `provide` sets what the provider does, and waits
   * for the next refresh.
   */
  function startWorld(text: string) {
    const world = new World();
    world.start(0, text);
    const provide = (get: HttpClient["get"]): Promise<void> => {
      world.host(0).httpClient = { get };
      world.reload(0, text);
      return world.run(3000);
    };
    const metrics = async (): Promise<readonly string[]> =>
      (await world.get(0, "/metrics")).match(/^midge_oidc_.*/gm) ?? [];
    return { world, provide, metrics };
  }
  const labels = `{server_id="s0",issuer="${provider.url}"}`;
  const samples = (up: number, keys: number): readonly string[] => [
    `midge_oidc_provider_up${labels} ${up}`,
    `midge_oidc_keys${labels} ${keys}`,
  ];
  const healthy = async (url: string) => provider.respond(url);

  test("is an error without keys, and a warning during an outage with cached keys", async () => {
    const { world, provide, metrics } = startWorld(config);
    await world.run(500);
    expect(await world.findings()).toEqual([
      expect.stringMatching(/^error oidc_keys OIDC issuer 'https:.*its tokens are rejected: GET/),
    ]);
    expect(await world.alerts()).toEqual(["MidgeOtherFinding"]);
    expect(await metrics()).toEqual(samples(0, 0));

    await provide(healthy);
    expect(await world.findings()).toEqual([]);
    expect(await metrics()).toEqual(samples(1, 1));

    await provide(async () => ({ status: 503, body: "" }));
    expect(await world.findings()).toEqual([
      expect.stringMatching(/^warning oidc_keys .* a new key are rejected: .*status 503$/),
    ]);
    expect(await metrics()).toEqual(samples(0, 1));

    world.reload(0, "http: 8222");
    await world.run(3000);
    expect(await world.findings()).toEqual([]);
    expect(await metrics()).toEqual([]);
  });

  test("with two key sources has one series, which describes the worse source", async () => {
    const other = `{ issuer: "${provider.url}", audience: other, jwks_url: "${provider.url}/empty", rules: [{}] }`;
    const { world, provide, metrics } = startWorld(
      `http: 8222\noidc: [${other}, ${provider.entry("{}")}]`,
    );
    await world.run(500);
    await provide(async (url) =>
      url.endsWith("/empty") ? { status: 200, body: '{"keys":[]}' } : healthy(url),
    );
    expect(await world.findings()).toEqual([
      expect.stringMatching(/^error oidc_keys .*its key set is empty/),
    ]);
    expect(await metrics()).toEqual(samples(1, 0));
  });
});

describe("the note about missing authentication", () => {
  const users = "authorization { user: a, password: a }";
  const open = async (world: World): Promise<readonly string[]> => {
    await world.run(3000);
    const { findings } = await world.finish(world.fetchJson(0, "/dashboard/cluster"));
    return (findings as Finding[])
      .filter(({ check }) => check === "no_authentication")
      .map(({ problem }) => problem.replace(" can connect to 0.0.0.0 without credentials", ""));
  };

  test.each([
    ["accounts { $SYS { users: [{ user: s, password: s }] } }", ["clients"]],
    ["authorization { users: [{ user: nameOnly }] }", ["clients"]],
    [`${users}\ngateway { name: g, port: 7222 }`, ["gateways"]],
    [`listen: "127.0.0.1:4222"\nleafnodes { listen: "0.0.0.0:7422" }`, ["leaf nodes"]],
    [`listen: "127.0.0.1:4222"\n${hub}`, []],
    [`${users}\n${hub}`, []],
  ])("follows config check for %j, and ends with a reload", async (config, peers) => {
    const world = new World();
    world.start(0, `http: "0.0.0.0:8222"\n${config}`);
    expect(await open(world)).toEqual(peers);
    if (peers.includes("clients")) {
      world.reload(0, `http: "0.0.0.0:8222"\n${users}`);
      expect(await open(world)).toEqual([]);
    }
  });

  test("sends no login to an auth callout service", async () => {
    const world = new World();
    const server = `authorization { auth_callout { issuer: ${issuer}, account: A, auth_users: [a] } }`;
    world.start(0, configOf({ server }));
    await world.run(500);
    const service = dial(world, 4222);
    await service.follow(world, [100, login("a"), "SUB $SYS.REQ.USER.AUTH 1\r\n"]);
    expect(await open(world)).toEqual([]);
    expect(service.received).not.toContain("MSG ");
  });
});
