// Checks what applications without retries notice of maintenance, which must be nothing, and of a
// failed leader.

import { expect, spyOn, test } from "bun:test";
import { InternalClient } from "../../../../src/broker/internal-client.ts";
import {
  type AccountOptions,
  emptyAccount,
  unlimitedJetStream,
} from "../../../../src/config/options/options.ts";
import { LeadershipTransfer } from "../../../../src/jetstream/control/hosting/leadership-transfer.ts";
import { maxHeldBytes, StreamHold } from "../../../../src/jetstream/failover/hold/stream-hold.ts";
import {
  maxHoldMillis,
  maxLateHoldMillis,
  maxReadWaitMillis,
} from "../../../../src/jetstream/failover/timing.ts";
import { LogCommitter } from "../../../../src/jetstream/replica/log/log-committer.ts";
import { Server } from "../../../../src/server/server.ts";
import { seeds } from "../../../support/seeds.ts";
import { shortTurns } from "../../host/short-turns.ts";
import { isStatus, type Received, type SimulatedClient } from "../../host/simulated-client.ts";
import { PlannedRun, plannedEvents } from "../runs/planned-run.ts";
import { runWithHistory } from "../runs/stories.ts";
import { withoutGrace } from "../support/leader-failures.ts";
import {
  clientsAt,
  consumer,
  leaderOf,
  prepare,
  runDuring,
  storedBodies,
  stream,
} from "../support/maintained-stream.ts";
import { untilHealthy } from "../support/server-health.ts";
import { succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const fromSecond = { deliver_policy: "by_start_sequence", opt_start_seq: 2 };

async function stepDown(cluster: StreamCluster, client = cluster.client(0)): Promise<void> {
  const before = await leaderOf(cluster, client);
  await cluster.ask(client, "$JS.API.STREAM.LEADER.STEPDOWN.S", "", succeeded);
  await cluster.pause(900);
  expect(await leaderOf(cluster, client)).not.toBe(before);
}

async function update(cluster: StreamCluster, change: object): Promise<void> {
  await cluster.ask(0, "$JS.API.STREAM.UPDATE.S", { ...stream, ...change }, succeeded);
  await cluster.pause(4000);
}

/** A plain subscriber of the stream's subjects on the first client must not be affected either. */
async function expectUnnoticed(
  cluster: StreamCluster,
  clients: readonly SimulatedClient[],
  event: () => Promise<void>,
  reader = clients[0] ?? cluster.client(0),
  isExcused: (pause: { readonly what: string; readonly millis: number }) => boolean = () => false,
): Promise<void> {
  const seen: string[] = [];
  reader.subscribe("s.*", ({ body }) => seen.push(body));
  const applications = await runDuring(cluster, clients, event);
  const stored = await storedBodies(cluster, reader);
  for (const [index, { errors, published, pauses, earlyExpiries }] of applications.entries()) {
    const isOwn = (body: string): boolean => body.startsWith(`${clients[index]?.name} `);
    expect({ errors, earlyExpiries }).toEqual({ errors: [], earlyExpiries: 0 });
    expect(stored.filter(isOwn)).toEqual(published);
    expect(seen.filter(isOwn)).toEqual(published);
    expect(pauses.filter((pause) => !isExcused(pause))).toEqual([]);
  }
  expect(applications.flatMap(({ jobs }) => jobs).sort()).toEqual(stored.slice(1).sort());
}

test.each([...plannedEvents])(
  "no batch, watch or API request fails or pauses during a planned %s",
  async (event) => {
    for (const seed of seeds(1)) {
      await runWithHistory(new PlannedRun(seed, [event]));
    }
  },
  600_000,
);

test("a stream is created although its first leader is the stopping server that has the request", async () => {
  await runWithHistory(new PlannedRun(67));
}, 120_000);

test.each([
  ["a plain stream", {}, {}],
  ["a stream with linearizable reads", { metadata: { "midge.reads": "linearizable" } }, {}],
  ["a consumer with order per key", {}, { metadata: { "midge.order.key": "subject" } }],
])(
  "no client notices step-downs of %s",
  async (_, config, consumerConfig) => {
    const cluster = new StreamCluster(571);
    await cluster.play(async () => {
      await prepare(cluster, config, consumerConfig);
      await expectUnnoticed(cluster, clientsAt(cluster, [0, 1, 2]), async () => {
        await stepDown(cluster);
        await stepDown(cluster);
      });
    });
  },
  120_000,
);

test("no client of the other servers notices that the leader's server is restarted", async () => {
  const cluster = new StreamCluster(572);
  await cluster.play(async () => {
    await prepare(cluster);
    const leader = await leaderOf(cluster);
    await expectUnnoticed(
      cluster,
      clientsAt(
        cluster,
        [0, 1, 2].filter((at) => at !== leader),
      ),
      async () => {
        await cluster.stop(leader);
        cluster.kill(leader);
        await cluster.pause(500);
        cluster.start(leader);
        await untilHealthy(cluster);
      },
    );
  });
}, 120_000);

test.each(["file", "memory"])(
  "no client notices that a %s stream is scaled down and up",
  async (storage) => {
    using _turns = shortTurns();
    const cluster = new StreamCluster(573);
    await cluster.play(async () => {
      await prepare(cluster, { storage });
      await expectUnnoticed(cluster, clientsAt(cluster, [0, 1, 2]), async () => {
        await update(cluster, { storage, num_replicas: 1 });
        await update(cluster, { storage, num_replicas: 3 });
      });
    });
  },
  120_000,
);

test.each([1, 3])(
  "no client in either cluster notices that a stream with %d replicas moves between them",
  async (replicas) => {
    const cluster = new StreamCluster(574, [0, 1, 2, 3, 4, 5], {}, ["C", "C", "C", "D", "D", "D"]);
    await cluster.play(async () => {
      cluster.delay(10);
      await prepare(cluster, { num_replicas: replicas });
      await expectUnnoticed(cluster, clientsAt(cluster, [0, 1, 4]), async () => {
        await update(cluster, { num_replicas: replicas, placement: { cluster: "D" } });
        expect(await leaderOf(cluster)).toBeGreaterThan(2);
      });
    });
  },
  120_000,
);

test.each(
  [1, 3].flatMap((replicas) =>
    ["an update", "the system account"].flatMap((by) =>
      ["completes", "is cancelled"].map((end) => [replicas, by, end] as const),
    ),
  ),
)(
  "no client notices a move of %d replicas to another cluster's tag, by %s, that %s",
  async (replicas, by, end) => {
    const regions = ["C", "C", "C", "D", "D", "D"];
    const cluster = new StreamCluster(576, [], {}, regions);
    for (const [at, region] of regions.entries()) {
      cluster.start(at, { serverTags: [`region:${region.toLowerCase()}`] });
    }
    await cluster.play(async () => {
      cluster.delay(10);
      const config = { ...stream, num_replicas: replicas, placement: null };
      await prepare(cluster, config);
      const [admin, tags] = [cluster.administrator(0), ["region:d"]];
      const leaders: string[] = [];
      cluster.client(0).subscribe("$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED.S", ({ body }) => {
        leaders.push(regions[cluster.at(JSON.parse(body).leader)] ?? "");
      });
      // A cancellation that meets the end of the move removes the former replicas and adds them
      // again. Gets that reach one of them in between wait for that.
      const waitsForMoveBack = ({ what, millis }: { what: string; millis: number }): boolean =>
        leaders.join() === "D,C" && what.includes("DIRECT.GET") && millis < maxReadWaitMillis;
      const move = async (): Promise<void> => {
        if (by === "an update") {
          const changed = { ...config, placement: { tags } };
          await cluster.ask(0, "$JS.API.STREAM.UPDATE.S", changed, succeeded);
        } else {
          await cluster.ask(admin, "$JS.API.ACCOUNT.STREAM.MOVE.$G.S", { tags }, succeeded);
        }
        if (end === "is cancelled") {
          await cluster.ask(admin, "$JS.API.ACCOUNT.STREAM.CANCEL_MOVE.$G.S", "", succeeded);
        }
        await cluster.pause(4000);
        expect(regions[await leaderOf(cluster)]).toBe(end === "completes" ? "D" : "C");
      };
      const clients = clientsAt(cluster, [0, 1, 4]);
      await expectUnnoticed(cluster, clients, move, cluster.client(0), waitsForMoveBack);
    });
  },
  120_000,
);

test("no client of a leaf node or of a server without JetStream notices a step-down", async () => {
  const cluster = new StreamCluster(575, [0, 1, 2, 4], {}, ["C", "C", "C", "C", "L"], "leafnodes");
  await cluster.play(async () => {
    // A leaf node extends its hub's JetStream only through a server that has JetStream.
    const jetStream = { ...cluster.options(3).jetStream, isEnabled: false };
    cluster.start(3, { jetStream, leafnodes: null });
    await prepare(cluster);
    await expectUnnoticed(cluster, clientsAt(cluster, [0, 3, 4]), async () => {
      await stepDown(cluster);
      await stepDown(cluster);
    });
  });
}, 120_000);

test("no client of a hub notices a step-down, a restart or a scaling in a leaf cluster", async () => {
  const regions = ["C", "C", "C", "L", "L", "L"];
  const cluster = new StreamCluster(588, [...regions.keys()], {}, regions, "leafnodes");
  await cluster.play(async () => {
    const placement = { cluster: "L" };
    cluster.delay(10);
    await prepare(cluster, { placement });
    const first = await leaderOf(cluster);
    const [atLeaf = 0] = [3, 4, 5].filter((at) => at !== first);
    await expectUnnoticed(cluster, clientsAt(cluster, [atLeaf, 0, 1]), async () => {
      await cluster.stop(first);
      cluster.kill(first);
      cluster.start(first);
      await untilHealthy(cluster);
      await stepDown(cluster);
      await update(cluster, { placement, num_replicas: 1 });
    });
  });
}, 120_000);

test.each([
  ["a hub", "L", ["C", "L", "L", "L"], 0],
  ["a leaf node", "C", ["C", "C", "C", "L"], 3],
])(
  "a worker at %s is served after each crash of a leader across the link",
  async (_, home, regions, at) => {
    const cluster = new StreamCluster(593, [...regions.keys()], {}, regions, "leafnodes");
    await cluster.play(async () => {
      await prepare(cluster, { placement: { cluster: home } });
      const client = cluster.client(at);
      await leaderOf(cluster, client);
      for (const leader of cluster.alive.filter((one) => one !== at)) {
        const placement = { preferred: cluster.options(leader).serverName };
        await client.request("$JS.API.STREAM.LEADER.STEPDOWN.S", JSON.stringify({ placement }));
        await cluster.pause(1000);
        expect(await leaderOf(cluster, client)).toBe(leader);
        const [inbox, received] = [`_INBOX.${leader}`, [] as string[]];
        using _jobs = client.subscribe(inbox, ({ headers, body, reply }) => {
          received.push(headers || body);
          client.publish(reply, "+ACK");
        });
        client.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", '{"batch":9,"expires":30000000000}', inbox);
        await cluster.pause(100);
        cluster.kill(leader);
        await cluster.pause(4000);
        await cluster.ask(client, "s.job", "job", succeeded);
        await cluster.pause(200);
        expect(received).toEqual(["job"]);
        cluster.start(leader);
        await untilHealthy(cluster);
      }
    });
  },
  120_000,
);

test.each(["kill", "freeze"])(
  "every direct get has one response after the %s of a follower",
  async (fault) => {
    const cluster = new StreamCluster(589);
    await cluster.play(async () => {
      await prepare(cluster);
      const follower = ((await leaderOf(cluster)) + 1) % 3;
      cluster.start(3);
      const client = cluster.client(3);
      await untilHealthy(cluster);
      cluster.delayAll(20);
      const responses: string[] = [];
      client.subscribe("_INBOX.get.*", ({ subject, body }) => responses.push(`${subject} ${body}`));
      const inboxes = Array.from({ length: 100 }, (_, at) => `_INBOX.get.${at}`);
      for (const [at, inbox] of inboxes.entries()) {
        const [suffix, body] = at % 2 === 0 ? [".s.fixed", ""] : ["", '{"seq":1}'];
        client.publish(`$JS.API.DIRECT.GET.S${suffix}`, body, inbox);
        await cluster.pause(2);
        if (at === 70) {
          if (fault === "kill") {
            cluster.kill(follower);
          } else {
            cluster.machine(follower).freeze();
          }
        }
      }
      await cluster.pause(fault === "kill" ? 1000 : 4000);
      expect(responses.sort()).toEqual(inboxes.map((inbox) => `${inbox} fixed`).sort());
    });
  },
  120_000,
);

test.each(["step-down", "stop", "scaling", "crash"])(
  "a pull request for one message continues after a %s, unless it was served",
  async (event) => {
    const cluster = new StreamCluster(590);
    await cluster.play(async () => {
      await prepare(cluster, {}, { ack_wait: 60e9 });
      const leader = await leaderOf(cluster);
      const client = cluster.client((leader + 1) % 3);
      const [served = [], waiting] = ["_INBOX.served", "_INBOX.waiting"].map((inbox) => {
        const bodies: string[] = [];
        client.subscribe(inbox, ({ body }) => bodies.push(body));
        client.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", '{"batch":1,"expires":30000000000}', inbox);
        return bodies;
      });
      await cluster.ask(client, "s.a", "first", succeeded);
      await cluster.pause(200);
      if (event === "step-down") {
        await stepDown(cluster);
      } else if (event === "scaling") {
        await update(cluster, { num_replicas: 1 });
      } else {
        await (event === "stop" ? cluster.stop(leader) : null);
        cluster.kill(leader);
      }
      await cluster.pause(1000);
      await cluster.ask(client, "s.a", "second", succeeded);
      await cluster.ask(client, "s.a", "third", succeeded);
      await cluster.pause(100);
      expect([served.filter((body) => body !== ""), waiting]).toEqual([["first"], ["second"]]);
    });
  },
  120_000,
);

test("the creation of a stream or a named consumer succeeds although it was offered to a frozen leader", async () => {
  const cluster = new StreamCluster(591);
  await cluster.play(async () => {
    await prepare(cluster);
    const leader = await leaderOf(cluster);
    const placement = { preferred: cluster.options(leader).serverName };
    await cluster
      .administrator(0)
      .request("$JS.API.META.LEADER.STEPDOWN", JSON.stringify({ placement }));
    await cluster.pause(500);
    cluster.machine(leader).freeze();
    const create = (api: string, body: object): Promise<Received | null> =>
      cluster.client((leader + 1) % 3).request(`$JS.API.${api}`, JSON.stringify(body), "", 4000);
    const replies = await Promise.all([
      create("STREAM.CREATE.T", { name: "T", num_replicas: 3 }),
      create("CONSUMER.CREATE.S.v", { stream_name: "S", config: { durable_name: "v" } }),
    ]);
    expect(replies.map((reply) => JSON.parse(reply?.body ?? "{}").config?.name)).toEqual([
      "T",
      "v",
    ]);
  });
}, 120_000);

test.each([
  [3, "CCCLLL", "LC"],
  [2, "CCCLL", "LC"],
  [1, "CCLLMM", "LMC"],
])(
  "no client notices moves of %d replicas between a hub and leaf clusters",
  async (replicas, layout, homes) => {
    for (const seed of seeds(2, 587)) {
      const regions = [...layout];
      const servers = [...regions.keys()];
      const cluster = new StreamCluster(seed, servers, {}, regions, "leafnodes");
      await cluster.play(async () => {
        cluster.delay(10);
        await prepare(cluster, { num_replicas: replicas });
        const clients = clientsAt(
          cluster,
          servers.filter((at) => (at + seed) % 2 === 0),
        );
        await expectUnnoticed(
          cluster,
          seed % 2 === 0 ? clients : clients.toReversed(),
          async () => {
            for (const home of homes) {
              await update(cluster, { num_replicas: replicas, placement: { cluster: home } });
              expect(regions[await leaderOf(cluster)]).toBe(home);
            }
          },
        );
      });
    }
  },
  600_000,
);

test.each(["service", "stream"] as const)(
  "publishes through a %s import are stored once and in order across step-downs",
  async (kind) => {
    const cluster = new StreamCluster(580, []);
    const offer = {
      kind,
      subject: "in.*",
      accounts: [],
      accountTokenPosition: 0,
      responseType: "single",
      thresholdMillis: null,
      latency: null,
      allowTrace: false,
    } as const;
    const use = { kind, subject: "in.*", to: null, prefix: null, share: false, allowTrace: false };
    const account = (name: string, other: string, isExporting: boolean): AccountOptions => ({
      ...emptyAccount(name),
      users: [{ name, password: name, nkey: null, permissions: null, allowedConnectionTypes: [] }],
      ...(isExporting ? { exports: [offer] } : { imports: [{ ...use, account: other }] }),
    });
    const accounts = [
      { ...account("A", "B", kind === "service"), jetStream: unlimitedJetStream },
      account("B", "A", kind === "stream"),
    ];
    await cluster.play(async () => {
      for (const at of [0, 1, 2]) {
        cluster.start(at, { accounts: [...cluster.options(at).accounts, ...accounts] });
      }
      const [owner, publisher] = [cluster.user(0, "A"), cluster.user(1, "B")];
      await prepare(cluster, { subjects: ["s.*", "in.*"] }, {}, owner);
      const events = stepDown(cluster, owner).then(() => stepDown(cluster, owner));
      const bodies = Array.from({ length: 400 }, (_, at) => `${at}`);
      const replies: Promise<Received | null>[] = [];
      for (const body of bodies) {
        if (kind === "service") {
          replies.push(publisher.request("in.a", body));
        } else {
          publisher.publish("in.a", body);
        }
        await cluster.pause(4);
      }
      await events;
      expect(
        (await Promise.all(replies)).filter((reply) => reply === null || succeeded(reply) === null),
      ).toEqual([]);
      expect(await storedBodies(cluster, owner)).toEqual(["fixed", ...bodies]);
    });
  },
  120_000,
);

test("beside a server without holds nothing is held, and no acknowledged publish is lost or stored twice", async () => {
  const { jetStreamInfo } = Server.prototype;
  using _older = spyOn(Server.prototype, "jetStreamInfo").mockImplementation(function (
    this: Server,
  ) {
    return { ...jetStreamInfo.call(this), holdsMessages: false };
  });
  using holds = spyOn(StreamHold.prototype, "hold");
  const cluster = new StreamCluster(581);
  await cluster.play(async () => {
    await prepare(cluster);
    const applications = await runDuring(cluster, clientsAt(cluster, [0, 1, 2]), async () => {
      const before = await leaderOf(cluster);
      // An acknowledgement that is logged during the transfer makes the transferee lose its
      // election, which happens in about a third of the attempts.
      for (let left = 10; left > 0 && (await leaderOf(cluster)) === before; left--) {
        await cluster.ask(cluster.client(0), "$JS.API.STREAM.LEADER.STEPDOWN.S", "", succeeded);
        await cluster.pause(900);
      }
      expect(await leaderOf(cluster)).not.toBe(before);
    });
    const stored = await storedBodies(cluster, cluster.client(0));
    expect(holds).not.toHaveBeenCalled();
    expect(new Set(stored).size).toBe(stored.length);
    for (const { errors, acknowledged } of applications) {
      expect(errors.filter((error) => error !== "publish 503")).toEqual([]);
      expect([...acknowledged.values()].map((sequence) => stored[sequence - 1])).toEqual([
        ...acknowledged.keys(),
      ]);
    }
  });
}, 120_000);

const freeze = (cluster: StreamCluster, at: number): void => cluster.machine(at).freeze();

test.each([
  ["is killed", 2000, (cluster: StreamCluster, at: number): void => cluster.kill(at), true],
  ["freezes", 4500, freeze, true],
  ["freezes without an election grace", 4000, freeze, false],
])(
  "when the leader %s, every response is true, nothing is stored twice, and workers go on",
  async (_, limit, fail, hasGrace) => {
    using _early = hasGrace ? null : withoutGrace();
    const cluster = new StreamCluster(576);
    await cluster.play(async () => {
      await prepare(cluster, {}, { ack_wait: 3.5e9 });
      const leader = await leaderOf(cluster);
      const clients = clientsAt(
        cluster,
        [0, 1, 2].filter((at) => at !== leader),
      );
      const applications = await runDuring(cluster, clients, async () => {
        fail(cluster, leader);
        await cluster.pause(limit + 1000);
      });
      const stored = await storedBodies(cluster, clients[0] ?? cluster.client(0));
      expect(new Set(stored).size).toBe(stored.length);
      for (const { errors, acknowledged, published, pauses } of applications) {
        expect(errors.filter((error) => error !== "publish timeout")).toEqual([]);
        // Only the publishes before the failure was noticed have no response.
        expect(published.slice(-90).filter((body) => acknowledged.has(body))).toHaveLength(60);
        expect([...acknowledged.values()].map((sequence) => stored[sequence - 1])).toEqual([
          ...acknowledged.keys(),
        ]);
        expect(stored.filter((body) => published.includes(body))).toEqual(
          published.filter((body) => stored.includes(body)),
        );
        expect(pauses.filter(({ millis }) => millis >= limit)).toEqual([]);
      }
      expect(applications.flatMap(({ jobs }) => jobs).sort()).toEqual(stored.slice(1).sort());
    });
  },
  120_000,
);

test.each([
  ["does not come again", 6000, ["next"]],
  [
    "comes again if the consumer is new, because the acknowledgement may be for its predecessor",
    0,
    ["job", "next"],
  ],
])(
  "an acknowledged job whose delivery the failed leader did not replicate %s",
  async (_, ageMillis, expected) => {
    const cluster = new StreamCluster(582);
    await cluster.play(async () => {
      await prepare(cluster);
      await cluster.pause(ageMillis);
      const leader = await leaderOf(cluster);
      const client = cluster.client((leader + 1) % 3);
      const jobs: Received[] = [];
      client.subscribe("jobs", (message) => isStatus(message) || jobs.push(message));
      await cluster.ask(client, "s.a", "job", succeeded);
      using lost = spyOn(LogCommitter.prototype, "flush").mockImplementation(() => undefined);
      client.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", "1", "jobs");
      await cluster.pause(20);
      const job = jobs.shift();
      expect(job?.body).toBe("job");
      client.publish(job?.reply ?? "", "+ACK");
      await cluster.pause(20);
      cluster.kill(leader);
      lost.mockRestore();
      await cluster.ask(client, "s.a", "next", succeeded);
      await cluster.pause(500);
      client.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", "2", "jobs");
      await cluster.pause(200);
      expect(jobs.map(({ body }) => body)).toEqual(expected);
    });
  },
  120_000,
);

test.each([
  ["reset", [["RESET", { seq: 2 }]]],
  [
    "deleted and created again",
    [
      ["DELETE", ""],
      ["CREATE", { stream_name: "S", config: { ...consumer, ...fromSecond } }],
    ],
  ],
] as const)(
  "an acknowledgement that is repeated after a crash does not apply to a consumer that was %s since",
  async (_, requests) => {
    const cluster = new StreamCluster(584);
    await cluster.play(async () => {
      await prepare(cluster, {}, fromSecond);
      const leader = await leaderOf(cluster);
      const client = cluster.client((leader + 1) % 3);
      const jobs: Received[] = [];
      client.subscribe("jobs", (message) => isStatus(message) || jobs.push(message));
      const pull = async (): Promise<Received | undefined> => {
        client.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", "1", "jobs");
        await cluster.pause(100);
        return jobs.shift();
      };
      await cluster.ask(client, "s.a", "job", succeeded);
      client.publish((await pull())?.reply ?? "", "+ACK");
      await cluster.pause(20);
      for (const [verb, body] of requests) {
        await cluster.ask(client, `$JS.API.CONSUMER.${verb}.S.w`, body, succeeded);
      }
      expect((await pull())?.body).toBe("job");
      await cluster.pause(200);
      cluster.kill(leader);
      await cluster.pause(4000);
      expect((await pull())?.body).toBe("job");
    });
  },
  120_000,
);

test("a pull request that ends while its delivery waits for a quorum releases its whole count if the leader is replaced", async () => {
  const cluster = new StreamCluster(585);
  await cluster.play(async () => {
    await prepare(cluster);
    const leader = await leaderOf(cluster);
    const client = cluster.client(leader);
    await cluster.ask(client, "s.a", "job", succeeded);
    await cluster.pause(500);
    let owed = 100;
    client.subscribe("jobs", ({ headers }) => {
      owed -= Number(/Pending-Messages: (\d+)/.exec(headers)?.[1]);
    });
    cluster.cutOff(leader);
    const body = JSON.stringify({ batch: owed, expires: 20e6 });
    client.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", body, "jobs");
    await cluster.pause(8000);
    expect(owed).toBe(0);
  });
}, 120_000);

test("every acknowledgement is confirmed across step-downs when commits take longer than the lease", async () => {
  const cluster = new StreamCluster(586);
  await cluster.play(async () => {
    await prepare(cluster, {}, { ack_wait: 60e9 });
    const client = cluster.client(0);
    const count = 300;
    const jobs: Received[] = [];
    client.subscribe("jobs", (message) => isStatus(message) || jobs.push(message));
    client.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", `${count}`, "jobs");
    await Promise.all(Array.from({ length: count }, () => client.request("s.a", "job")));
    await cluster.pause(500);
    cluster.delayAll(40);
    cluster.limitSyncs(150);
    const stepping = (async (): Promise<void> => {
      for (let round = 0; round < 3; round++) {
        await cluster.pause(300);
        await client.request("$JS.API.STREAM.LEADER.STEPDOWN.S", "", "", 5000);
        await cluster.pause(1500);
      }
    })();
    const replies: Promise<Received | null>[] = [];
    for (const [at, { reply }] of jobs.entries()) {
      replies.push(cluster.client(at % 3).request(reply, "+ACK", "", 5000));
      await cluster.pause(20);
    }
    await stepping;
    expect((await Promise.all(replies)).filter((one) => one?.headers === "").length).toBe(count);
  });
}, 120_000);

test("publishes beyond the memory limit get no responders, and the held ones are stored in order", async () => {
  const cluster = new StreamCluster(583);
  await cluster.play(async () => {
    await prepare(cluster, { num_replicas: 1 });
    const leader = await leaderOf(cluster);
    const client = cluster.client((leader + 1) % 3);
    const holding = cluster.server((leader + 1) % 3)?.holding.holding;
    using _neverSlowed = spyOn(InternalClient.prototype, "slowPublisher").mockImplementation(
      () => undefined,
    );
    cluster.kill(leader);
    await cluster.pause(100);
    const body = "x".repeat(1_000_000);
    const replies = Array.from({ length: 70 }, () => client.request("s.a", body, "", 20_000));
    await Promise.race(replies);
    expect(holding?.heldBytes).toBeLessThanOrEqual(maxHeldBytes);
    cluster.start(leader);
    const outcomes = (await Promise.all(replies)).map((reply) => JSON.parse(reply?.body || "{}"));
    const stored = outcomes.flatMap(({ seq }) => seq ?? []);
    expect(stored.length).toBeGreaterThan(4);
    expect(stored).toEqual(stored.map((_, at) => at + 2));
    const refused = await Promise.all(replies.slice(stored.length));
    expect(new Set(refused.map((reply) => reply?.headers.trim()))).toEqual(
      new Set(["NATS/1.0 503"]),
    );
    expect(holding?.heldBytes).toBe(0);
  });
}, 120_000);

test("a leader that is deposed without a handover and elected again causes no error", async () => {
  const cluster = new StreamCluster(579);
  await cluster.play(async () => {
    await prepare(cluster);
    const leader = await leaderOf(cluster);
    // The step-down is replaced by a message from a later term.
    using _deposing = spyOn(LeadershipTransfer.prototype, "begin").mockImplementation(
      ({ replicated: { group } }) => {
        group?.receiveMessage(group.peers[0] ?? group.id, {
          kind: "timeoutNow",
          term: group.term + 1,
        });
        return true;
      },
    );
    cluster.delayAll(20);
    const applications = await runDuring(cluster, clientsAt(cluster, [0, 1, 2]), async () => {
      await cluster.client(leader).request("$JS.API.STREAM.LEADER.STEPDOWN.S");
      await cluster.pause(3000);
    });
    const stored = await storedBodies(cluster, cluster.client(0));
    expect(new Set(stored).size).toBe(stored.length);
    expect(applications.flatMap(({ errors }) => errors)).toEqual([]);
    expect(
      applications.flatMap(({ pauses }) => pauses).filter(({ millis }) => millis > 3000),
    ).toEqual([]);
  });
}, 120_000);

test("without a quorum, publishes get no responders after the hold, and workers resume with the stream", async () => {
  const cluster = new StreamCluster(577);
  await cluster.play(async () => {
    await prepare(cluster);
    const leader = await leaderOf(cluster);
    const [own = 0, other = 0] = [0, 1, 2].filter((at) => at !== leader);
    const client = cluster.client(own);
    const [application] = await runDuring(cluster, [client], async () => {
      cluster.kill(other);
      cluster.kill(leader);
      await cluster.pause(50);
      expect((await client.request("no.stream", "", "", 20))?.headers).toContain("503");
      await cluster.pause(maxHoldMillis + 1000);
      const late = await client.request("s.late", "", "", maxLateHoldMillis + 120);
      expect(late?.headers).toContain("503");
      cluster.start(leader);
      await cluster.pause(3000);
    });
    const failures = application?.errors.filter((error) => error.startsWith("publish"));
    expect(new Set(failures).add("publish timeout")).toEqual(
      new Set(["publish 503", "publish timeout"]),
    );
    expect(application?.jobs).toContain(application?.published.at(-1) ?? "");
  });
}, 120_000);

test.each([0, 300])(
  "a publish is stored if the only replica's server returns %d ms later from a long outage",
  async (millis) => {
    const cluster = new StreamCluster(592);
    await cluster.play(async () => {
      await prepare(cluster, { num_replicas: 1 });
      const leader = await leaderOf(cluster);
      const client = cluster.client((leader + 1) % 3);
      await cluster.stop(leader);
      cluster.kill(leader);
      await cluster.pause(2 * maxHoldMillis);
      const reply = client.request("s.a", "late", "", 5000);
      await cluster.pause(millis);
      cluster.start(leader);
      expect((await reply)?.body).toBe('{"stream":"S","seq":2}');
    });
  },
  120_000,
);

test("a deleted stream's subjects get no responders on every server", async () => {
  const cluster = new StreamCluster(578);
  await cluster.play(async () => {
    await prepare(cluster);
    await cluster.ask(0, "$JS.API.STREAM.DELETE.S", "", succeeded);
    await cluster.pause(100);
    for (const client of clientsAt(cluster, [0, 1, 2])) {
      expect((await client.request("s.a", "", "", 20))?.headers).toContain("503");
    }
  });
}, 120_000);
