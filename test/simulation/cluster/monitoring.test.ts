// Tests the parts of monitoring that only exist with several servers or with JWT accounts.

import { expect, test } from "bun:test";
import { connectPacket } from "../../support/raw-mqtt.ts";
import { type TestAccount, TestOperator } from "../../support/tokens.ts";
import { connect, dial, login } from "../../unit/config/key-effects/probe.ts";
import { ConfiguredServers, ip } from "./configured-servers.ts";

const http = "http: 8222\n";

function bearerOf(account: TestAccount): string {
  return new TextDecoder().decode(account.credentials({ bearer_token: true })).split("\n")[1] ?? "";
}

test("endpoints show the name and tags of an account's JWT", async () => {
  const operator = new TestOperator();
  const account = operator.account("shop");
  const servers = new ConfiguredServers();
  servers.start(0, http + operator.config({ [account.id]: account.token({ tags: ["t"] }) }));
  await dial(servers, 4222).follow(servers, [
    100,
    connect({ jwt: bearerOf(account) }),
    "SUB a 1\r\n",
  ]);
  const page = (path: string): Promise<object> => servers.finish(servers.fetchJson(0, path));
  expect(await page("/accstatz")).toMatchObject({
    account_statz: [{ acc: account.id, name: "shop" }],
  });
  expect(await page(`/accountz?acc=${account.id}`)).toMatchObject({
    account_detail: { tags: ["t"] },
  });
  expect(await page(`/subsz?subs=1&test=a&acc=${account.id}`)).toMatchObject({
    subscriptions_list: [{ account: account.id, account_tag: "shop" }],
  });
});

test("/connz lists an account's clients as they log in and close", async () => {
  const servers = new ConfiguredServers();
  const accounts = `accounts {
    A { users: [{ user: a, password: a }], jetstream: enabled }
    "Ü" { users: [{ user: b, password: b }] }
  }`;
  servers.start(
    0,
    `${http}server_name: s, jetstream { store_dir: /data }, mqtt { port: 1883, no_auth_user: a }
    ${accounts}`,
  );
  const cidsIn = async (account: string): Promise<unknown> => {
    const path = `/connz?acc=${encodeURIComponent(account)}`;
    const { connections } = await servers.finish(servers.fetchJson(0, path));
    return (connections as { cid: number }[]).map(({ cid }) => cid);
  };
  const listed = async () => [await cidsIn("$G"), await cidsIn("A"), await cidsIn("Ü")];
  await servers.run(100);
  const [first, second, third] = [dial(servers, 4222), dial(servers, 4222), dial(servers, 4222)];
  await servers.run(100);
  expect(await listed()).toEqual([[1, 2, 3], [], []]);
  await third.follow(servers, [login("a")]);
  await second.follow(servers, [login("b")]);
  await first.follow(servers, [login("a")]);
  expect(await listed()).toEqual([[], [1, 3], [2]]);
  await first.follow(servers, [login("b")]);
  expect(await listed()).toEqual([[], [3], [1, 2]]);
  await third.follow(servers, ["UNKNOWN\r\n"]);
  await first.follow(servers, ["UNKNOWN\r\n"]);
  expect(await listed()).toEqual([[], [], [2]]);
  const device = dial(servers, 1883);
  await device.follow(servers, [100, connectPacket("device"), 1000]);
  expect(await listed()).toEqual([[], [4], [2]]);
  await device.follow(servers, ["\xe0\0", 100]);
  expect(await listed()).toEqual([[], [], [2]]);
});

test("/connz lists a leaf node with its user, and the leaf node has no cluster name", async () => {
  const servers = new ConfiguredServers();
  servers.start(0, `${http}leafnodes { port: 7422, authorization { user: l, password: p } }`);
  servers.start(1, `${http}leafnodes { remotes: [{ url: "nats://l:p@${ip(0)}:7422" }] }`);
  await servers.run(3000);
  expect(await servers.finish(servers.fetchJson(0, "/connz?auth=1"))).toMatchObject({
    total: 1,
    connections: [{ kind: "Leafnode", name: "s1", authorized_user: "l", version: "2.15.0" }],
  });
  expect((await servers.finish(servers.fetchJson(1, "/varz")))["cluster"]).toEqual({});
});

test("a consumer's last_active survives a leader change, and a reset clears it", async () => {
  const servers = new ConfiguredServers();
  const routes = [0, 1, 2].map((index) => `"nats://${ip(index)}:6222"`);
  for (const index of [0, 1, 2]) {
    servers.start(
      index,
      `jetstream { store_dir: /data }, cluster { name: c, port: 6222, routes: [${routes}] }`,
    );
  }
  const client = servers.client(0);
  await servers.run(8000);
  const request = async (subject: string, body: object | string = "") => {
    const text = typeof body === "string" ? body : JSON.stringify(body);
    return JSON.parse((await servers.finish(client.request(subject, text)))?.body ?? "");
  };
  const afterStepDown = async () => {
    await servers.run(5000);
    await request("$JS.API.STREAM.LEADER.STEPDOWN.S");
    await servers.run(3000);
    return await request("$JS.API.CONSUMER.INFO.S.C");
  };
  await request("$JS.API.STREAM.CREATE.S", { name: "S", num_replicas: 3 });
  const config = { durable_name: "C", ack_policy: "explicit" };
  await request("$JS.API.CONSUMER.CREATE.S.C", { stream_name: "S", config });
  await request("S", "1");
  let ackSubject = "";
  client.subscribe("inbox", ({ reply }) => {
    ackSubject = reply;
  });
  client.publish("$JS.API.CONSUMER.MSG.NEXT.S.C", "1", "inbox");
  await servers.run(2000);
  await servers.finish(client.request(ackSubject, "+ACK"));
  const before = await request("$JS.API.CONSUMER.INFO.S.C");
  const after = await afterStepDown();
  expect(after.cluster.leader).not.toBe(before.cluster.leader);
  for (const position of ["delivered", "ack_floor"]) {
    const [was, is] = [before, after].map((info) => Date.parse(info[position].last_active));
    expect(Math.abs(Number(is) - Number(was))).toBeLessThan(1000);
  }
  await request("$JS.API.CONSUMER.RESET.S.C");
  expect((await afterStepDown()).delivered).not.toHaveProperty("last_active");
});

test("/accstatz shows what routes and leaf nodes carried, and a leaf node can be kicked", async () => {
  const servers = new ConfiguredServers();
  servers.start(0, `${http}cluster { name: c, port: 6222 }, leafnodes { port: 7422 }`);
  servers.start(1, `cluster { name: c, port: 6222, routes: ["nats://${ip(0)}:6222"] }`);
  servers.start(2, `leafnodes { remotes: [{ url: "nats://${ip(0)}:7422" }] }`);
  const [publisher, subscriber] = [servers.client(1), servers.client(2)];
  subscriber.subscribe("a", () => undefined);
  await servers.run(3000);
  publisher.publish("a", "abc");
  await servers.run(100);
  const [none, one] = [
    { msgs: 0, bytes: 0 },
    { msgs: 1, bytes: 3 },
  ];
  expect(await servers.finish(servers.fetchJson(0, "/accstatz"))).toMatchObject({
    account_statz: [{ received: { routes: one, leafs: none }, sent: { routes: none, leafs: one } }],
  });
  const { broker, leafnodes } = servers.at(0);
  const links = [...leafnodes.leafnodes.joined].map(({ connection }) => connection);
  expect(links.map(({ cid }) => broker.kick(cid))).toEqual([true]);
  expect(links.map(({ isClosed }) => isClosed)).toEqual([true]);
});

test("each subscription of a link is listed once, however many it has", async () => {
  const servers = new ConfiguredServers();
  const gateway = (own: number, other: number): string =>
    `accounts { SYS {} }, system_account: SYS
    gateway { name: c${own}, port: 7222, gateways: [{ name: c${other}, url: "nats://${ip(other)}:7222" }] }`;
  const cluster = `cluster { name: c0, port: 6222, routes: ["nats://${ip(0)}:6222"] }`;
  servers.start(0, `${http}${cluster}, leafnodes { port: 7422 }, ${gateway(0, 3)}`);
  servers.start(1, `${cluster}, ${gateway(0, 3)}`);
  servers.start(2, `leafnodes { remotes: [{ url: "nats://${ip(0)}:7422" }] }`);
  servers.start(3, gateway(3, 0));
  const paths = ["/routez?subs=1", "/leafz?subs=1", "/gatewayz?accs=1&subs=1"];
  const subjectsOf = (at: number): string[] => Array.from({ length: 600 }, (_, n) => `s${at}.${n}`);
  for (const at of paths.keys()) {
    const client = servers.client(at + 1);
    for (const subject of subjectsOf(at)) {
      client.subscribe(subject, () => undefined);
    }
  }
  await servers.run(5000);
  for (const [at, path] of paths.entries()) {
    const text = JSON.stringify(await servers.finish(servers.fetchJson(0, path)));
    const listed = (text.match(/s\d\.\d+/g) ?? []).filter((one) => one.startsWith(`s${at}`));
    expect(listed.sort()).toEqual(subjectsOf(at).sort());
  }
});

test("connections and leaf nodes are listed and counted with their own account", async () => {
  const servers = new ConfiguredServers();
  const accounts = ["a", "b"].map(
    (name) => `${name} { users: [{ user: ${name}, password: ${name} }] }`,
  );
  servers.start(0, `${http}leafnodes { port: 7422 }, accounts { ${accounts} }`);
  for (const [at, user] of ["a", "b", "a"].entries()) {
    servers.start(
      at + 1,
      `leafnodes { remotes: [{ url: "nats://${user}:${user}@${ip(0)}:7422" }] }`,
    );
    servers.client(0, user);
  }
  const counts = async (account: string): Promise<unknown[]> => {
    const page = (path: string) => servers.finish(servers.fetchJson(0, `${path}?acc=${account}`));
    const detail = Object((await page("/accountz"))["account_detail"]);
    return [
      (await page("/connz"))["total"],
      (await page("/leafz"))["leafnodes"],
      detail.leafnode_connections,
    ];
  };
  await servers.run(3000);
  expect([await counts("a"), await counts("b")]).toEqual([
    [4, 2, 2],
    [2, 1, 1],
  ]);
  servers.kill(1);
  servers.kill(2);
  await servers.run(3000);
  expect([await counts("a"), await counts("b")]).toEqual([
    [3, 1, 1],
    [1, 0, 0],
  ]);
  expect(await servers.finish(servers.fetchJson(0, "/varz"))).toMatchObject({ leafnodes: 1 });
  expect(await servers.finish(servers.fetchJson(0, "/leafz?acc=none"))).toMatchObject({
    leafs: [],
  });
});
