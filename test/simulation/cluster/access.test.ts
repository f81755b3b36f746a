// Tests what keeps working, and what is rejected, after a start, a reload or the shutdown of
// another server.

import { expect, test } from "bun:test";
import { signToken, TestOperator } from "../../support/tokens.ts";
import { connect, pub, say, talk } from "../../unit/config/key-effects/probe.ts";
import { configured, errorOf, load, messageOf } from "../../unit/config/loading.ts";
import type { Received } from "../host/simulated-client.ts";
import { ConfiguredServers, ip } from "./configured-servers.ts";

type Request = (subject: string, body?: string) => Promise<Received | null>;

const cluster = (more: string): string => `cluster { name: c, port: 6222\n${more} }\n`;
const routeTo = (login: string): string => cluster(`routes: ["nats://${login}${ip(0)}:6222"]`);

test("a reload that adds a cluster password closes only the routes that do not have it", async () => {
  const servers = new ConfiguredServers();
  servers.start(0, cluster(""));
  servers.start(1, routeTo("peer:secret@"));
  await servers.run(1000);
  const routes = servers.at(0).cluster.mesh.routes.filter(({ dialTarget }) => dialTarget === null);
  const closed = (): unknown => new Set(routes.map(({ connection }) => connection.isClosed));
  servers.reload(0, cluster("authorization { user: peer, password: secret }"));
  await servers.run(100);
  expect(closed()).toEqual(new Set([false]));
  servers.reload(0, cluster("authorization { user: peer, password: other }"));
  await servers.run(3000);
  expect(closed()).toEqual(new Set([true]));
  expect(servers.at(0).cluster.mesh.routes).toEqual([]);
});

test.each(["ping_max: -1", 'ping_interval: "-1s"', "authorization { timeout: -1 }"])(
  "routes stay open with %s in the cluster block",
  async (setting) => {
    const servers = new ConfiguredServers();
    servers.start(0, cluster(setting));
    servers.start(1, cluster(`${setting}, routes: ["nats://${ip(0)}:6222"]`));
    servers.delay(2, 150);
    await servers.run(5000);
    const routes = [...servers.at(0).cluster.mesh.routes];
    await servers.run(35_000);
    expect(routes.map(({ connection }) => connection.isClosed)).toEqual([
      false,
      false,
      false,
      false,
    ]);
  },
);

test("a leaf node with one URL moves to another hub server when its own shuts down", async () => {
  const servers = new ConfiguredServers();
  const listener = (index: number): string => `leafnodes { listen: "${ip(index)}:7422" }`;
  servers.start(0, cluster("") + listener(0));
  servers.start(1, routeTo("") + listener(1));
  servers.start(2, `leafnodes { remotes: [{ url: "nats://${ip(0)}:7422" }] }`);
  await servers.run(3000);
  await servers.finish(servers.at(0).stop());
  await servers.run(5000);
  expect([...servers.at(1).leafnodes.leafnodes.joined]).toHaveLength(1);
});

test("max_connections 0 closes and rejects all clients, and a negative value is unlimited", async () => {
  const servers = new ConfiguredServers();
  const { connections } = servers.start(0, "max_connections: -1").broker;
  servers.client(0);
  await servers.run(100);
  expect(connections.clientCount).toBe(1);
  servers.reload(0, "max_connections: 0");
  await servers.run(100);
  servers.client(0);
  await servers.run(100);
  expect(connections.clientCount).toBe(0);
});

test("the default storage limit counts the files that are already in the store", async () => {
  const limitWith = async (bytes: number): Promise<number> => {
    const servers = new ConfiguredServers();
    const { disk } = servers.start(0, "").host;
    disk.makeDirectory("/data/jetstream/old");
    disk.writeText("/data/jetstream/old/file", "x".repeat(bytes));
    const { free } = disk.space("/data");
    servers.reload(0, "jetstream { store_dir: /data }");
    await servers.run(100);
    return (servers.at(0).jetStream.engine?.settings.maxStore ?? 0) - free * 0.75;
  };
  expect((await limitWith(400_000)) - (await limitWith(0))).toBeCloseTo(300_000, -2);
});

async function withStream(config: string): Promise<[ConfiguredServers, Request]> {
  const servers = new ConfiguredServers();
  servers.start(0, config);
  const client = servers.client(0);
  await servers.run(100);
  const request: Request = (subject, body = "") => servers.finish(client.request(subject, body));
  await request("$JS.API.STREAM.CREATE.S", '{"name":"S","subjects":["s"]}');
  return [servers, request];
}

const consumer = '{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit"}}';

test("an update of a missing stream reports that, even if its subjects belong to another stream", async () => {
  const [, request] = await withStream("jetstream { store_dir: /data }");
  const reply = await request("$JS.API.STREAM.UPDATE.T", '{"name":"T","subjects":["s"]}');
  expect(reply?.body).toContain('"err_code":10059');
});

test("the long form of an acknowledgement subject is accepted after js_ack_fc_v2 was turned off", async () => {
  const config = "jetstream { store_dir: /data }\n";
  const [servers, request] = await withStream(`${config}feature_flags { js_ack_fc_v2: true }`);
  await request("s", "1");
  await request("$JS.API.CONSUMER.CREATE.S.C", consumer);
  const client = servers.client(0);
  await servers.run(100);
  const received: Received[] = [];
  client.subscribe("inbox", (message) => received.push(message));
  client.publish("$JS.API.CONSUMER.MSG.NEXT.S.C", "1", "inbox");
  await servers.run(500);
  const [delivered] = received;
  expect(delivered?.reply).toStartWith("$JS.ACK._.");
  await servers.finish(servers.at(0).stop());
  servers.kill(0);
  servers.start(0, config);
  await servers.run(500);
  await request(delivered?.reply ?? "", "+ACK");
  const info = JSON.parse((await request("$JS.API.CONSUMER.INFO.S.C"))?.body ?? "");
  expect(info).toMatchObject({ num_ack_pending: 0, ack_floor: { stream_seq: 1 } });
});

test("a reload changes default_max_consumers", async () => {
  const config = (max: number): string =>
    `jetstream { store_dir: /data, limits { default_max_consumers: ${max} } }`;
  const [servers, request] = await withStream(config(1));
  const create = async (name: string): Promise<unknown> =>
    (await request(`$JS.API.CONSUMER.CREATE.S.${name}`, consumer.replace('"C"', `"${name}"`)))
      ?.body;
  await create("A");
  expect(await create("B")).toContain('"err_code":10026');
  servers.reload(0, config(2));
  expect(await create("B")).toContain('"num_pending":0');
});

test("default_js_domain reaches a leaf node although the hub runs JetStream in the same domain", async () => {
  const servers = new ConfiguredServers();
  const common = (jetStream: string): string =>
    `accounts { A { jetstream: ${jetStream}, users: [{ user: a, password: a }] } }\njetstream { store_dir: /data, domain: far }\n`;
  servers.start(0, `${common("disabled")}leafnodes { port: 7422 }\ndefault_js_domain { A: far }`);
  servers.start(
    1,
    `${common("enabled")}leafnodes { remotes: [{ url: "nats://a:a@${ip(0)}:7422", account: A }] }`,
  );
  const client = servers.client(0, "a");
  await servers.run(2000);
  const reply = await servers.finish(client.request("$JS.API.STREAM.CREATE.S", '{"name":"S"}'));
  expect(reply?.body).toContain('"did_create":true');
});

test("max_connect_line limits CONNECT, and max_control_line the lines after it", async () => {
  const servers = new ConfiguredServers();
  const long = connect({ name: "n".repeat(5000) });
  servers.start(0, "");
  expect(await talk(long)(servers)).toContain("maximum control line");
  servers.reload(0, "max_connect_line: 6000");
  expect(await talk(long, "PING\r\n", pub("s".repeat(5000)))(servers)).toMatch(
    /PONG.*maximum control line/s,
  );
});

test("in operator mode, CONNECT may be longer than other lines by default", async () => {
  const servers = new ConfiguredServers();
  servers.start(0, new TestOperator().config({}));
  expect(await talk(connect({ jwt: "j".repeat(60_000) }))(servers)).toContain("Authorization");
  expect(await talk(connect({ jwt: "j".repeat(70_000) }))(servers)).toContain("control line");
});

test("the operator's system account is enough for a server with gateways and leaf nodes", async () => {
  const servers = new ConfiguredServers();
  const links = "gateway { name: g, port: 7222 }, leafnodes { port: 7422 }, http: 8222\n";
  servers.start(0, links + new TestOperator().config({}));
  await servers.run(100);
  expect(await servers.get(0, "/healthz")).toContain('"ok"');
});

test("a reload of feature_flags changes the acknowledgement subjects of new consumers", async () => {
  const servers = new ConfiguredServers();
  const config = "jetstream { store_dir: /data }\n";
  servers.start(0, config);
  await servers.run(500);
  servers.reload(0, `${config}feature_flags { js_ack_fc_v2: true }`);
  const conversation = say(
    "SUB r 1\r\n",
    pub("$JS.API.STREAM.CREATE.S", { name: "S" }, "r"),
    pub("$JS.API.CONSUMER.CREATE.S.C", consumer, "r"),
    pub("S"),
    pub("$JS.API.CONSUMER.MSG.NEXT.S.C", "1", "r"),
  );
  expect(await conversation(servers)).toContain("$JS.ACK._.");
});

test("allowed_algorithms must allow an auth callout's issuer, and knows only signature algorithms", () => {
  expect(load("allowed_algorithms: [ed25519]").notes).toEqual([]);
  expect(load("allowed_algorithms: [ML-DSA-65]").notes).toEqual([]);
  const callout = `authorization { user: a, password: b, auth_callout { issuer: ${new TestOperator().system.id}, auth_users: [a] } }`;
  expect(messageOf(() => configured(`allowed_algorithms: [ML-DSA-65]\n${callout}`))).toContain(
    "must include ed25519-nkey",
  );
  expect(errorOf("allowed_algorithms: [rsa]")).toContain('unsupported algorithm "rsa"');
});

test.each([
  ["max_connections: 0", "no client can connect"],
  ["max_control_line: -1", "unlimited"],
  ['ping_interval: "-1s"', "the default applies"],
  ["accounts { A { limits { max_payload: -2 } } }", "unlimited"],
])("%s is accepted with a note", (text, remark) => {
  expect(load(text)).toMatchObject({ warnings: [], notes: [expect.stringContaining(remark)] });
});

test("negative limits admit clients, and an account's do not lift the server's", async () => {
  const servers = new ConfiguredServers();
  servers.start(
    0,
    `max_control_line: -1, ping_interval: "-1s", max_payload: 10, max_subs: 1, no_auth_user: a
    accounts { A { users: [{ user: a }], limits { max_payload: -2, max_subs: -2 } } }`,
  );
  expect(await say(10_000, "SUB a 1\r\nSUB b 2\r\n", pub("a", "x".repeat(11)))(servers)).toMatch(
    /maximum subscriptions exceeded.*Maximum Payload Violation/s,
  );
});

test("a reload changes the server's JetStream limits, also for the batches of an existing stream", async () => {
  const config = (limits: string): string => `jetstream { store_dir: /data, limits { ${limits} } }`;
  const [servers, request] = await withStream(config(""));
  await request("$JS.API.STREAM.UPDATE.S", '{"name":"S","subjects":["s"],"allow_atomic":true}');
  servers.reload(0, config("max_ack_pending: 5, batch { max_msgs: 1 }"));
  const created = await request("$JS.API.CONSUMER.CREATE.S.C", consumer);
  expect(created?.body).toContain('"max_ack_pending":5');
  const inBatch = (sequence: number): string => {
    const headers = `NATS/1.0\r\nNats-Batch-Id: b\r\nNats-Batch-Sequence: ${sequence}\r\n\r\n`;
    return `HPUB s r ${headers.length} ${headers.length}\r\n${headers}\r\n`;
  };
  expect(await say("SUB r 1\r\n", inBatch(1), inBatch(2))(servers)).toContain("too large");
});

test("a full resolver applies a deletion that it missed, unless it has a newer JWT", async () => {
  const operator = new TestOperator();
  const [gone, renewed] = [operator.account("gone"), operator.account("renewed")];
  const resolver = operator.config({}, "{ type: full, dir: /jwt, allow_delete: true }");
  const [first, second] = [cluster("") + resolver, routeTo("") + resolver];
  const servers = new ConfiguredServers();
  const storeOf = (index: number) => servers.at(index).accountSource.claimsStore;
  const push = async (index: number, token: string): Promise<void> => {
    expect(
      await servers.finish(Promise.resolve(storeOf(index)?.update(null, token))),
    ).toMatchObject({ isDone: true });
  };
  servers.start(1, second);
  await servers.run(500);
  await push(1, gone.token({}, { iat: 100 }));
  await push(1, renewed.token({}, { iat: 300 }));
  servers.kill(1);
  servers.start(0, first);
  await servers.run(500);
  const request = signToken(operator.keys, {
    kind: "generic",
    subject: operator.keys.getPublicKey(),
    nats: { accounts: [gone.id, renewed.id] },
    more: { iat: 200 },
  });
  await servers.finish(Promise.resolve(storeOf(0)?.remove(request)));
  expect(servers.start(1).accountSource.claimsStore?.list()).toContain(gone.id);
  await servers.run(5000);
  expect(storeOf(1)?.list().toSorted()).toEqual([operator.system.id, renewed.id].toSorted());
});
