// Workloads for the readers of client, link, system, JetStream and monitoring input.

import type { SimulatedClient } from "../../simulation/host/simulated-client.ts";
import { useStream } from "./jetstream-workload.ts";
import type { Operation } from "./tampering.ts";
import { addressOf, endpoints, type World } from "./world.ts";

const accounts = `
system_account: SYS
accounts {
  SYS { users: [{ user: sys, password: sys }] }
  A { jetstream: enabled, users: [{ user: a, password: a }], exports: [{ service: work, latency: { subject: latency } }] }
  B { users: [{ user: b, password: b }], imports: [{ service: { account: A, subject: work }, share: true }] }
}`;
const jetStream = "jetstream { store_dir: /store, max_mem: 64MB, max_file: 256MB }";
const [firstGateway, leaf] = [3, 4];

export async function startStandalone(world: World): Promise<void> {
  world.start(`${accounts}\n${jetStream}`);
  await world.run(100);
}

/**
 * A JetStream cluster of three, a second cluster of one, and a leaf node. Compression would hide
 * the operations.
 */
async function startLinked(world: World): Promise<void> {
  const routes = [0, 1, 2].map((at) => `"nats://${addressOf(at)}:6222"`).join();
  const gateway = (name: string): string => `gateway {
    name: ${name}, listen: 0.0.0.0:7222
    gateways: [{ name: X, url: "nats://${addressOf(0)}:7222" }, { name: Y, url: "nats://${addressOf(firstGateway)}:7222" }]
  }`;
  const permissions = "permissions { import { deny: secret }, export { deny: secret } }";
  for (let at = 0; at < firstGateway; at++) {
    world.start(`${accounts}\n${jetStream}\n${gateway("X")}
      cluster { name: X, listen: 0.0.0.0:6222, routes: [${routes}], pool_size: 1, compression: off, ${permissions} }
      leafnodes { listen: 0.0.0.0:7422, compression: off }`);
  }
  world.start(`${accounts}\n${gateway("Y")}`);
  const url = `nats://a:a@${addressOf(0)}:7422`;
  world.start(
    `${accounts}\nleafnodes { remotes: [{ url: "${url}", account: A, compression: off }] }`,
  );
  await world.run(3000);
  const probe = await world.client(firstGateway, "a");
  const info = await world.settled(probe.request("$JS.API.INFO", "", "", 10_000));
  if (info === null || info.body.includes('"error"') || info.body === "") {
    throw new Error(`the undamaged servers do not work: ${info?.body}`);
  }
}

function isMessage({ verb }: Operation): boolean {
  return verb.endsWith("MSG") || verb.endsWith("PUB");
}

export async function connectWorkload(world: World): Promise<void> {
  await startStandalone(world);
  world.rateOf = ({ verb }) => (verb === "CONNECT" ? 1 : 0);
  const options = { user: "a", pass: "a", name: "n", lang: "l", version: "1", protocol: 1 };
  const connect = `CONNECT ${JSON.stringify({ ...options, headers: true, verbose: true })}\r\n`;
  const system = "SUB r 1\r\nPUB $SYS.REQ.USER.INFO r 0\r\n\r\nPING\r\n";
  for (let round = 0; round < 150; round++) {
    await world.talk(0, connect + system + (round % 4 === 0 ? connect : ""));
  }
}

export async function linkWorkload(world: World): Promise<void> {
  await startLinked(world);
  world.rateOf = ({ isFromClient, verb }) => {
    if (isFromClient || verb.endsWith("MSG") || verb === "PING" || verb === "PONG") {
      return 0;
    }
    return verb === "INFO" || verb === "CONNECT" ? 4 : 200;
  };
  for (let round = 0; round < 10; round++) {
    const other = 1 + world.random.below(leaf);
    world.simulation.network.breakConnections(addressOf(0), addressOf(other));
    await world.run(1500);
    await world.http(other, world.random.pick(endpoints));
  }
}

export async function jetStreamWorkload(world: World): Promise<void> {
  const isClustered = world.random.isOne(3);
  await (isClustered ? startLinked(world) : startStandalone(world));
  const client = await world.client(0, "a");
  world.rateOf = (operation) => (operation.isFromClient && isMessage(operation) ? 3 : 0);
  for (let round = 0; round < (isClustered ? 4 : 12); round++) {
    await useStream(world, client, `S${round}`, isClustered ? 3 : 1);
  }
}

async function askSystem(world: World, client: SimulatedClient, rounds: number): Promise<void> {
  const { server_id: id } = JSON.parse(await world.http(0, "/varz"));
  const pages =
    "VARZ SUBSZ CONNZ ROUTEZ GATEWAYZ LEAFZ ACCOUNTZ JSZ HEALTHZ RAFTZ STATSZ IDZ PROFILEZ";
  const options = {
    account: "A",
    offset: 0,
    limit: 5,
    sort: "cid",
    test: "a",
    stream: "S",
    tags: [],
  };
  const requests: readonly (readonly [string, object])[] = [
    ...pages.split(" ").map((page) => [`$SYS.REQ.SERVER.PING.${page}`, options] as const),
    ..."CONNZ SUBSZ JSZ INFO STATZ CONNS"
      .split(" ")
      .map((page) => [`$SYS.REQ.ACCOUNT.A.${page}`, options] as const),
    [`$SYS.REQ.SERVER.${id}.KICK`, { cid: 99_999 }],
    [`$SYS.REQ.SERVER.${id}.LDM`, { cid: 99_999 }],
    ["$SYS.REQ.ACCOUNT.NSUBS", { acc: "A", subject: "work", queue: "" }],
    ["$SYS.DEBUG.SUBSCRIBERS", "work q" as never],
    ["$JS.API.META.LEADER.STEPDOWN", { placement: { preferred: "s1", cluster: "X" } }],
    ["$JS.API.SERVER.REMOVE", { peer: "none", peer_id: "none" }],
    ["$JS.API.ACCOUNT.STREAM.MOVE.A.S", { server: "s0", cluster: "X", tags: ["a"] }],
  ];
  for (let round = 0; round < rounds; round++) {
    const [subject, body] = world.random.pick(requests);
    client.publish(subject, JSON.stringify(body), "replies");
    await world.run(20);
  }
}

export async function systemRequestWorkload(world: World): Promise<void> {
  await (world.random.isOne(3) ? startLinked(world) : startStandalone(world));
  const client = await world.client(0, "sys");
  const user = await world.client(0, "a");
  await world.settled(user.request("$JS.API.STREAM.CREATE.S", '{"name":"S"}'));
  world.rateOf = (operation) => (operation.isFromClient && isMessage(operation) ? 1 : 0);
  await askSystem(world, client, 300);
}

const replicationSubject = / \$MIDGE\.(?:REPLICA|META)\./;

/** Damages the messages between servers: either the binary ones of replication, or all others. */
export async function peerWorkload(world: World, isReplication: boolean): Promise<void> {
  await startLinked(world);
  const service = await world.client(world.random.pick([1, firstGateway, leaf]), "a");
  service.subscribe("work", ({ reply }) => service.publish(reply, "{}"));
  const system = await world.client(2, "sys");
  world.rateOf = (operation) => {
    const isTarget = replicationSubject.test(operation.line) === isReplication;
    const rate = isReplication ? 12 : 3;
    return !operation.isFromClient && isMessage(operation) && isTarget ? rate : 0;
  };
  for (let round = 0; round < 3; round++) {
    const at = world.random.below(leaf);
    const importer = await world.client(world.random.below(leaf), "b");
    await world.settled(importer.request("work", "{}", "Nats-Trace-Dest: trace\r\n", 100));
    importer.close();
    await useStream(world, await world.client(at, "a"), `S${round}`, 3);
    await askSystem(world, system, 10);
    world.simulation.network.breakConnections(addressOf(0), addressOf(1 + world.random.below(2)));
    await world.run(2000);
  }
}

export async function dashboardWorkload(world: World): Promise<void> {
  await startStandalone(world);
  const { mutator, random } = world;
  const post = (name: string, body: object, isValid: boolean, token = ""): Promise<string> => {
    const text = JSON.stringify(body);
    const headers = { "midge-session": token };
    return world.http(0, `/dashboard/${name}`, isValid ? text : mutator.mutate(text), headers);
  };
  const logIn = async (isValid: boolean): Promise<string> => {
    const { login } = JSON.parse(await post("login", {}, true));
    return post("login", { login, user: "a", pass: "a", inbox: "_INBOX" }, isValid);
  };
  const { session } = JSON.parse(await logIn(true));
  if (typeof session !== "string") {
    throw new Error("the undamaged login is rejected");
  }
  // A client can pose as the JetStream API under another prefix.
  const service = await world.client(0, "a");
  service.subscribe("fake.>", ({ reply }) => {
    const message = { seq: 1, subject: "a", time: "2026-01-01T00:00:00Z", hdrs: "", data: "eA==" };
    const error = { code: 404, err_code: 1, description: "no" };
    service.publish(
      reply,
      mutator.mutate(JSON.stringify(random.isOne(4) ? { error } : { message })),
    );
  });
  const request = { subject: "$JS.API.INFO", headers: { X: "y" }, data: "e30=", all: false };
  const wanted = { stream: "S", prefix: "fake", subject: "a", from: 1, count: 2, last: [] };
  const headerNames = ["accept", "accept-encoding", "authorization", "host", "origin"];
  for (let round = 0; round < 40; round++) {
    for (let repeat = 0; repeat < 5; repeat++) {
      await post("request", request, false, session);
    }
    await post("messages", wanted, random.isOne(2), session);
    await logIn(false);
    const [path] = random.pick([...endpoints, "/", "/dashboard/history"]).split("?");
    const name = random.pick(["offset", "limit", "cid", "sort", "acc", "test", "subs", "callback"]);
    await world.http(0, `${path}?${name}=${encodeURIComponent(mutator.word())}`);
    await world.http(0, random.pick(["/", "/varz"]), "", {
      [random.pick(headerNames)]: mutator.word(),
    });
  }
}
