// Tests that the clients and leaf nodes of a stopping server lose nothing in flight, and that the
// stop takes a bounded time.

import { describe, expect, test } from "bun:test";
import { OutgoingMessage } from "../../../src/base/outgoing-message.ts";
import { utf8Bytes } from "../../../src/base/text.ts";
import { type Received, SimulatedClient } from "../host/simulated-client.ts";
import { ConfiguredServers, ip } from "./configured-servers.ts";

const clientIp = "10.0.2.1";
const member = `
  cluster { name: c, port: 6222, routes: [nats://${ip(1)}:6222] }
  leafnodes { port: 7422 }
  lame_duck_grace_period: "1s"
  no_auth_user: a
  accounts {
    A { users: [{ user: a, password: a }], imports: [{ service: { account: B, subject: slow } }] }
    B { users: [{ user: b, password: b }], exports: [{ service: slow }] }
  }`;

const withStreams = `jetstream { store_dir: "/data" }\n${member.replace("A {", "A { jetstream: enabled,")}`;

async function cluster(seed = 1, config = member): Promise<ConfiguredServers> {
  const servers = new ConfiguredServers(seed);
  for (const index of [0, 1, 2]) {
    servers.start(index, config);
  }
  servers.delay(4, 1, 3);
  await servers.run(3000);
  return servers;
}

/** A client of the first server that fails over to the second. */
function roamingClient(servers: ConfiguredServers, reconnectMillis = 10): SimulatedClient {
  const { network, timers } = servers.simulation.machine(clientIp).begin();
  servers.simulation.network.link(clientIp, ip(0)).delayMillis = 3;
  let dials = 0;
  const server = {
    get host(): string {
      return ip(dials++ === 0 ? 0 : 1);
    },
    port: 4222,
  };
  return Object.assign(new SimulatedClient("roaming", { network, timers, server }), {
    reconnectMillis,
  });
}

function respond(client: SimulatedClient, subject: string): void {
  client.subscribe(subject, ({ reply, body }) => client.publish(reply, body));
}

/**
 * Like a loop of fetches, it does not pull again after a reconnect. Returns the list to which it
 * adds its jobs.
 */
function work(client: SimulatedClient): number[] {
  const jobs: number[] = [];
  let wanted = 0;
  const pull = (): void => {
    wanted = 10;
    client.publish(
      "$JS.API.CONSUMER.MSG.NEXT.S.w",
      '{"batch":10,"expires":30000000000}',
      "_INBOX.work",
    );
  };
  client.subscribe("_INBOX.work", ({ body, reply }) => {
    if (reply !== "") {
      jobs.push(Number(body));
      client.publish(reply, "+ACK");
    }
    if (reply === "" || --wanted === 0) {
      pull();
    }
  });
  pull();
  return jobs;
}

/**
 * Calls `send` every millisecond, during and after the stop of the first server. Returns the
 * numbers that it was given.
 */
async function duringStop(
  servers: ConfiguredServers,
  stop: () => void,
  send: (number: number) => boolean,
): Promise<number[]> {
  const sent: number[] = [];
  await servers.run(100);
  for (let number = 0; number < 2500; number++) {
    if (number === 50) {
      stop();
    }
    if (send(number)) {
      sent.push(number);
    }
    await servers.run(1);
  }
  await servers.finish(servers.at(0).whenStopped, 3000);
  await servers.run(100);
  return sent;
}

function collect(client: SimulatedClient, subject: string): () => number[] {
  const received: Received[] = [];
  client.subscribe(subject, (message) => received.push(message));
  return () =>
    received.map(({ body, headers }) => (headers === "" ? Number(body) : -1)).sort((a, b) => a - b);
}

describe.each([
  ["a shutdown", (servers: ConfiguredServers): void => void servers.at(0).stop()],
  ["lame duck mode", (servers: ConfiguredServers): void => servers.at(0).lameDuck()],
])("during %s", (_name, stop) => {
  test.each([0, 1, 2])("every message for an inbox arrives once, from server %d", async (from) => {
    const servers = await cluster(from + 1);
    const received = collect(roamingClient(servers), "_INBOX.x");
    const sender = servers.client(from);
    const sent = await duringStop(
      servers,
      () => stop(servers),
      (number) => {
        sender.publish("_INBOX.x", `${number}`);
        return sender.isConnected;
      },
    );
    expect(received()).toEqual(sent);
  });

  test("every request that a client has written gets its reply", async () => {
    const servers = await cluster();
    respond(servers.client(2), "echo");
    const client = roamingClient(servers);
    const received = collect(client, "_INBOX.x.*");
    const sent = await duringStop(
      servers,
      () => stop(servers),
      (number) => {
        client.publish("echo", `${number}`, `_INBOX.x.${number}`);
        return client.isConnected;
      },
    );
    expect(client.connections).toBe(2);
    expect(received()).toEqual(sent);
  });

  test.each([0, 1, 2])(
    "a publisher and a worker notice nothing if server %d leads",
    async (leader) => {
      const servers = await cluster(leader + 1, withStreams);
      const operator = servers.client(2);
      await servers.run(50);
      const api = (subject: string, body: object): Promise<Received | null> =>
        servers.finish(operator.request(`$JS.API.${subject}`, JSON.stringify(body), "", 10_000));
      const created = await api("STREAM.CREATE.S", {
        name: "S",
        subjects: ["jobs"],
        num_replicas: 3,
      });
      expect(created?.body).toContain("did_create");
      const config = { durable_name: "w", ack_policy: "explicit", ack_wait: 2e9 };
      await api("CONSUMER.CREATE.S.w", { stream_name: "S", config });
      await api("STREAM.LEADER.STEPDOWN.S", { placement: { preferred: `s${leader}` } });
      await servers.run(1000);
      const client = roamingClient(servers);
      await servers.run(50);
      const jobs = work(client);
      const sequences: number[] = [];
      client.subscribe("_INBOX.x.*", ({ subject, body }) => {
        sequences[Number(subject.split(".")[2])] = body === "" ? -1 : JSON.parse(body).seq;
      });
      const sent = await duringStop(
        servers,
        () => stop(servers),
        (number) => {
          const isSent = number % 4 === 0 && client.isConnected;
          if (isSent) {
            client.publish("jobs", `${number}`, `_INBOX.x.${number}`);
          }
          return isSent;
        },
      );
      await servers.run(3000);
      expect(client.connections).toBe(2);
      expect(sent.map((number) => sequences[number])).toEqual(sent.map((_, at) => at + 1));
      expect(jobs.sort((a, b) => a - b)).toEqual(sent);
    },
  );

  test.each([40, 90, 300])(
    "nats.js reconnects while it waits for a reply, if it rests %d ms between requests",
    async (restMillis) => {
      const servers = await cluster();
      respond(servers.client(2), "echo");
      const client = Object.assign(roamingClient(servers, 350), { language: "nats.js" });
      let discarded = 0;
      let repliesAfterwards = 0;
      const request = (): void => {
        discarded += client.isConnected ? 0 : 1;
        client.publish("echo", "", "_INBOX.x.1");
      };
      client.subscribe("_INBOX.x.*", () => {
        repliesAfterwards += client.connections - 1;
        servers.simulation.time.after(restMillis, request);
      });
      await servers.run(100);
      request();
      stop(servers);
      await servers.run(4000);
      expect(discarded).toBe(0);
      expect(repliesAfterwards).toBeGreaterThan(1);
    },
  );

  test("every request to a queue group gets one reply", async () => {
    const servers = await cluster();
    respond(roamingClient(servers), "echo q");
    respond(servers.client(2), "echo q");
    const client = servers.client(1);
    const received = collect(client, "replies");
    const sent = await duringStop(
      servers,
      () => stop(servers),
      (number) => {
        client.publish("echo", `${number}`, "replies");
        return true;
      },
    );
    expect(received()).toEqual(sent);
  });
});

test.each([100, 600])(
  "no message arrives twice if its server learns %d ms late that the client leaves",
  async (millis) => {
    const servers = await cluster();
    const received = collect(roamingClient(servers), "_INBOX.x");
    const sender = servers.client(2);
    const stop = (): void => {
      servers.simulation.network.link(ip(0), ip(2)).delayMillis = millis;
      servers.simulation.network.link(ip(1), ip(0)).delayMillis = 50;
      void servers.at(0).stop();
    };
    const sent = await duringStop(servers, stop, (number) => {
      sender.publish("_INBOX.x", `${number}`);
      return true;
    });
    expect(received()).toEqual(millis === 100 ? sent : [...new Set(received())]);
  },
);

const till = "till.Zk3TqW8mBv1LpX5cRn7HdA";

test.each([
  [">", 1],
  ["till.*.sale", 1],
  ["till.*.sale", 2],
  [`${till}.*`, 2],
  [`${till}.* q`, 2],
])(
  "a subscriber to %s on server %d gets each message for a leaving client once",
  async (subject, at) => {
    const servers = await cluster();
    collect(roamingClient(servers, 200), `${till}.*`);
    const received = collect(servers.client(at), subject);
    const sender = servers.client(2);
    const sent = await duringStop(
      servers,
      () => void servers.at(0).stop(),
      (number) => {
        sender.publish(`${till}.sale`, `${number}`);
        return true;
      },
    );
    expect(received()).toEqual(sent);
  },
);

test.each([
  ["unrelated", [7]],
  ["till.*.sale", []],
])("a subscriber to %s that joins later gets no kept message", async (subject, forwarded) => {
  const servers = await cluster();
  const [client, other] = [roamingClient(servers, 200), servers.client(1)];
  const received = collect(client, `${till}.*`);
  await servers.run(50);
  const stopped = servers.at(0).stop();
  await servers.millisUntil(() => !client.isConnected);
  other.publish(`${till}.sale`, "7");
  await servers.run(50);
  const observed = collect(other, subject);
  await servers.finish(stopped);
  await servers.run(50);
  expect([received(), observed()]).toEqual([[...forwarded], []]);
});

test("the consumers of nats.js continue while its server waits for a request", async () => {
  const servers = await cluster();
  const client = Object.assign(roamingClient(servers), { language: "nats.js" });
  client.subscribe("_INBOX.watch", () => undefined);
  await servers.run(100);
  const { broker, accounts } = servers.at(2);
  const leader = broker.internalClient(accounts.find("A") ?? accounts.global);
  void servers.at(0).stop();
  expect(await servers.millisUntil(() => !leader.hasListener("_INBOX.watch"))).toBeGreaterThan(600);
  expect(await servers.millisUntil(() => leader.hasListener("_INBOX.watch"))).toBeLessThan(100);
});

test("a JetStream delivery that was kept still shows its own subject", async () => {
  const servers = await cluster();
  const received: Received[] = [];
  const client = roamingClient(servers, 200);
  client.subscribe("_INBOX.pull", (one) => received.push(one));
  await servers.run(50);
  const stopped = servers.at(0).stop();
  await servers.millisUntil(() => !client.isConnected);
  const { broker, accounts } = servers.at(2);
  const ack = "$JS.ACK.S.C.1.1.1.1.0";
  const message = new OutgoingMessage();
  [message.toBytes, message.subjectBytes, message.replyBytes] = ["_INBOX.pull", "jobs.1", ack].map(
    utf8Bytes,
  ) as [Uint8Array, Uint8Array, Uint8Array];
  Object.assign(message, { toLength: 11, subjectLength: 6, replyLength: ack.length });
  expect(broker.internalClient(accounts.find("A") ?? accounts.global).deliver(message)).toBe(1);
  await servers.finish(stopped);
  await servers.run(50);
  expect(received).toMatchObject([{ subject: "jobs.1", reply: ack }]);
});

test("the response of a slow imported service follows the client to its next server", async () => {
  const servers = await cluster();
  const service = servers.client(2, "b");
  service.subscribe("slow", ({ reply }) => {
    servers.simulation.time.after(900, () => service.publish(reply, "7"));
  });
  const client = roamingClient(servers);
  const received = collect(client, "_INBOX.x");
  await servers.run(100);
  client.publish("slow", "", "_INBOX.x");
  await servers.run(10);
  await servers.finish(servers.at(0).stop());
  await servers.run(100);
  expect(received()).toEqual([7]);
});

test("a request from behind a leaf node gets its reply when the hub's server stops", async () => {
  const servers = await cluster();
  const urls = [0, 1].map((index) => `"nats://a:a@${ip(index)}:7422"`);
  servers.start(3, `leafnodes { remotes: [{ urls: [${urls.join()}], no_randomize: true }] }`);
  respond(servers.client(2), "echo");
  await servers.run(2000);
  const client = servers.client(3);
  const received = collect(client, "_INBOX.x.*");
  let isLinked = true;
  const [link] = servers.at(3).leafnodes.leafnodes.dialled;
  const sent = await duringStop(
    servers,
    () => void servers.at(0).stop(),
    (number) => {
      isLinked &&= link?.connection.isClosed === false;
      if (isLinked) {
        client.publish("echo", `${number}`, `_INBOX.x.${number}`);
      }
      return isLinked;
    },
  );
  expect(isLinked).toBe(false);
  expect(received()).toEqual(sent);
});

async function millisToStop(servers: ConfiguredServers): Promise<number> {
  let isStopped = false;
  void servers
    .at(0)
    .stop()
    .then(() => {
      isStopped = true;
    });
  return await servers.millisUntil(() => isStopped, 20_000);
}

test("a server with idle clients stops within a tenth of a second", async () => {
  const servers = await cluster();
  servers.client(0).stopReading();
  servers.client(0);
  await servers.run(2000);
  expect(await millisToStop(servers)).toBeLessThanOrEqual(100);
});

test("a server without links stops at once", async () => {
  const servers = new ConfiguredServers();
  servers.start(0, "");
  servers.client(0);
  await servers.run(10);
  expect(await millisToStop(servers)).toBeLessThanOrEqual(5);
});

test("a client that does not read and a server that does not answer delay a stop by a few seconds at most", async () => {
  const servers = await cluster();
  const deaf = servers.client(0);
  deaf.subscribe("flood", () => undefined);
  const publisher = servers.client(1);
  await servers.run(50);
  deaf.stopReading();
  for (let count = 0; count < 100; count++) {
    publisher.publish("flood", "x".repeat(10_000));
  }
  publisher.publish("_INBOX.c1.a", "");
  await servers.run(100);
  servers.simulation.network.cut(ip(0), ip(2));
  expect(await millisToStop(servers)).toBeLessThan(4500);
});
