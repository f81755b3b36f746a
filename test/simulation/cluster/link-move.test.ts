// Tests what the clients behind a leaf node or gateway see when the server that carries their link
// stops.

import { describe, expect, spyOn, test } from "bun:test";
import { ConfiguredServers, ip } from "./configured-servers.ts";

const near = 3;
const accounts = `
  no_auth_user: a
  system_account: SYS
  accounts {
    SYS {}
    A { jetstream: enabled, users: [{ user: a, password: a }], exports: [{ service: jobs }] }
    B { users: [{ user: b, password: b }], imports: [{ service: { account: A, subject: jobs } }] }
  }`;
const member = `${accounts}
  jetstream { store_dir: "/data", domain: d }
  cluster { name: c, port: 6222, routes: [nats://${ip(1)}:6222] }`;
const listener = "leafnodes { port: 7422 }";
const leafOf = (hub: number, more = ""): string =>
  `leafnodes { ${more} remotes: [{ account: A, url: "nats://a:a@${ip(hub)}:7422" }] }`;
const gateway = `gateway { name: g, port: 7222, gateways: [{ name: c, url: "nats://${ip(0)}:7222" }] }`;
const gatewayListener = "gateway { name: c, port: 7222 }";
/**
 * The hub, the server whose link moves, and the servers behind that. The clients connect to the
 * last one.
 */
const configs = {
  "leaf node": [listener, leafOf(0)],
  gateway: [gatewayListener, gateway],
  "chain of three leaf nodes": [
    listener,
    leafOf(0, "port: 7422,"),
    leafOf(3, "port: 7422,"),
    leafOf(4),
  ],
  "gateway and a leaf node": [gatewayListener, `${gateway}\n${listener}`, leafOf(3)],
} as const;

describe.each(Object.entries(configs))("behind a %s", (_kind, [ofHub, ...chain]) => {
  const far = near + chain.length - 1;

  /** The first server of the hub carries the link. */
  async function linked(hub: readonly number[], delayMillis = 1): Promise<ConfiguredServers> {
    const servers = new ConfiguredServers(delayMillis);
    servers.delay(far + 1, delayMillis, 3);
    servers.delay(3, 1, 3);
    for (const index of hub) {
      servers.start(index, `${member}\n${ofHub}`);
    }
    for (const [at, config] of chain.entries()) {
      servers.start(near + at, `${accounts}\n${config}`);
    }
    await servers.run(3000);
    return servers;
  }

  /** The longest time that a message between two local clients takes in the next four seconds. */
  async function longestPause(servers: ConfiguredServers): Promise<number> {
    const client = servers.client(near);
    const delays: number[] = [];
    let now = 0;
    servers.client(near).subscribe("local", ({ body }) => delays.push(now - Number(body)));
    await servers.run(50);
    void servers.at(0).stop();
    for (; now < 4000; now += 10) {
      client.publish("local", `${now}`);
      await servers.run(10);
    }
    expect(delays).toHaveLength(400);
    return Math.max(...delays);
  }

  test.each([
    ["a", 0, 1],
    ["a", 1, 40],
    ["b", 2, 10],
  ])(
    "user %s and a worker notice nothing (leader %d, delay %d ms)",
    async (user, leader, delay) => {
      const servers = await linked([0, 1, 2], delay);
      const [operator, worker] = [servers.client(2), servers.client(far)];
      const publisher = servers.client(far, user);
      await servers.run(50);
      const api = (subject: string, body: object): Promise<unknown> =>
        servers.finish(operator.request(`$JS.API.${subject}`, JSON.stringify(body), "", 10_000));
      await api("STREAM.CREATE.S", { name: "S", subjects: ["jobs"], num_replicas: 3 });
      const config = { durable_name: "w", ack_policy: "explicit", ack_wait: 2e9 };
      await api("CONSUMER.CREATE.S.w", { stream_name: "S", config });
      await api("STREAM.LEADER.STEPDOWN.S", { placement: { preferred: `s${leader}` } });
      await servers.run(1000);
      const jobs: number[] = [];
      const sequences: number[] = [];
      const pull = (): void =>
        worker.publish("$JS.d.API.CONSUMER.MSG.NEXT.S.w", '{"batch":999}', "_INBOX.work");
      worker.subscribe("_INBOX.work", ({ body, reply }) => {
        if (reply === "") {
          servers.simulation.time.after(5, pull);
        } else {
          jobs.push(Number(body));
          worker.publish(reply, "+ACK");
        }
      });
      pull();
      publisher.subscribe("_INBOX.x.*", ({ subject, body }) => {
        sequences[Number(subject.split(".")[2]) - 1] = body === "" ? -1 : JSON.parse(body).seq;
      });
      const sent = Array.from({ length: 400 }, (_, index) => index + 1);
      for (const number of sent) {
        if (number === 40) {
          void servers.at(0).stop();
        }
        publisher.publish("jobs", `${number}`, `_INBOX.x.${number}`);
        await servers.run(5);
      }
      await servers.run(500);
      expect(sequences).toEqual(sent);
      await servers.finish(servers.at(0).whenStopped, 1000);
      await servers.run(3000);
      expect(jobs).toEqual(sent);
    },
  );

  test("a hub with one server pauses nobody", async () => {
    expect(await longestPause(await linked([0]))).toBe(0);
  });

  test("the pause ends if no other server can be reached", async () => {
    const servers = await linked([0, 1, 2]);
    servers.simulation.network.cut(ip(near), ip(1));
    servers.simulation.network.cut(ip(near), ip(2));
    expect(await longestPause(servers)).toBeWithin(1000, 2500);
  });

  test("a client that closes during the pause loses nothing", async () => {
    const servers = await linked([0, 1, 2], 40);
    const received: string[] = [];
    servers.client(2).subscribe("last", ({ body }) => received.push(body));
    const client = servers.client(far);
    await servers.run(200);
    const { leafnodes, gateways } = servers.at(near);
    const [link] = [...leafnodes.leafnodes.dialled, ...gateways.mesh.outbound];
    void servers.at(0).stop();
    await servers.millisUntil(() => link?.connection.isClosed === true);
    client.publish("last", "words");
    await servers.run(5);
    client.close();
    await servers.run(1500);
    expect(received).toEqual(["words"]);
  });
});

describe("a leaf cluster with a stream", () => {
  const count = 10_000;

  async function started(): Promise<ConfiguredServers> {
    const servers = new ConfiguredServers();
    servers.delay(near + 1, 100);
    servers.delay(3, 1);
    for (const index of [0, 1, 2]) {
      servers.start(index, `${member}\n${listener}`);
    }
    const leaf = `${accounts}, jetstream { store_dir: "/data" }
      cluster { name: l, port: 6222, routes: [nats://${ip(near)}:6222, nats://${ip(near + 1)}:6222] }`;
    servers.start(near, `${leaf}, server_tags: [near], ${leafOf(0)}`);
    servers.start(near + 1, leaf);
    const client = servers.client(near);
    await servers.run(3000);
    await servers.finish(
      client.request("$JS.API.STREAM.CREATE.S", '{"name":"S","placement":{"tags":["near"]}}'),
    );
    for (let number = 0; number < count; number++) {
      client.publish("S", `${number}`);
    }
    return servers;
  }

  /**
   * The link has begun to move, and a paused consumer is about to send all its messages to a client
   * of the hub.
   */
  async function moving(received: number[]): Promise<ConfiguredServers> {
    const servers = await started();
    const client = servers.client(near);
    servers.client(2).subscribe("out", ({ body }) => received.push(Number(body)));
    await servers.run(2000);
    const resumesAt = new Date(servers.host(near).clock.wallMillis() + 1200);
    const config = { deliver_subject: "out", ack_policy: "none", pause_until: resumesAt };
    client.publish(
      "$JS.API.CONSUMER.CREATE.S.c",
      JSON.stringify({ stream_name: "S", config }),
      "reply",
    );
    void servers.at(0).stop();
    return servers;
  }

  test("sends a backlog of several steps in order", async () => {
    const received: number[] = [];
    await (await moving(received)).run(6000);
    expect(received).toEqual(Array.from({ length: count }, (_, number) => number));
  });

  test("gets the held acknowledgements although it needs long to advertise its interest", async () => {
    const servers = await started();
    const [local, worker] = [servers.client(near), servers.client(2)];
    const { timers } = servers.host(near);
    using _slowTurns = spyOn(timers, "endOfTurn").mockImplementation(
      (action) => void timers.after(30, action),
    );
    for (let at = 0; at < count; at++) {
      local.subscribe(`device.${at}`, () => undefined);
    }
    const replies: string[] = [];
    worker.subscribe("out", ({ reply }) => replies.push(reply));
    await servers.run(500);
    const config = { deliver_subject: "out", ack_policy: "explicit" };
    local.publish(
      "$JS.API.CONSUMER.CREATE.S.c",
      JSON.stringify({ stream_name: "S", config }),
      "reply",
    );
    await servers.run(2000);
    void servers.at(0).stop();
    for (const reply of replies.slice(0, 100)) {
      worker.publish(reply, "+ACK");
      await servers.run(40);
    }
    await servers.run(1000);
    const info = await servers.finish(local.request("$JS.API.CONSUMER.INFO.S.c", ""));
    expect(JSON.parse(info?.body ?? "").ack_floor.stream_seq).toBe(100);
  });

  test("logs a backlog that it cannot send", async () => {
    const servers = await moving([]);
    servers.simulation.network.cut(ip(near), ip(1));
    servers.simulation.network.cut(ip(near), ip(2));
    await servers.run(6000);
    expect(servers.complaints(near).join()).toMatch(/Dropped \d{6} bytes .* no other server/);
  });
});
