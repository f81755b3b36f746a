// Tests cluster administration: servers are added, evacuated and removed, and the stream replicas
// move accordingly.

import { expect, test } from "bun:test";
import type { Received, SimulatedClient } from "../../host/simulated-client.ts";
import { untilHealthy } from "../support/server-health.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

interface Answer {
  readonly success?: boolean;
  readonly error?: { readonly err_code: number; readonly description: string };
  readonly state?: { readonly messages: number; readonly bytes: number };
  readonly cluster?: {
    readonly leader?: string;
    readonly replicas?: readonly {
      readonly name: string;
      readonly current: boolean;
      readonly offline?: boolean;
    }[];
  };
}

const stream = { name: "S", subjects: ["s.*"], num_replicas: 3, storage: "file" };
const read = ({ body }: Received): Answer => JSON.parse(body) as Answer;
const done = (answer: Received): Answer | null => {
  const { error, ...rest } = read(answer);
  return error === undefined ? rest : null;
};

/** Lists the servers in a stream's info. Those that are not current are in brackets. */
function serversOf({ cluster }: Answer): readonly string[] {
  const others = (cluster?.replicas ?? []).map((one) => (one.current ? one.name : `(${one.name})`));
  return [cluster?.leader ?? "", ...others];
}

/** Waits until exactly these servers have current replicas. */
function isAt(cluster: StreamCluster, name: string, servers: readonly string[]): Promise<Answer> {
  const wanted = servers.toSorted().join(" ");
  return cluster.ask(0, `$JS.API.STREAM.INFO.${name}`, "", (answer) => {
    const info = read(answer);
    return serversOf(info).toSorted().join(" ") === wanted ? info : null;
  });
}

async function errorOf(client: SimulatedClient, subject: string, body: object): Promise<string> {
  const answer = await client.request(subject, JSON.stringify(body));
  const { error } = answer === null ? {} : read(answer);
  return error === undefined ? `${answer?.body}` : `${error.err_code} ${error.description}`;
}

test("a replica moves to a new server, and back when that is cancelled", async () => {
  const cluster = new StreamCluster(21);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, done);
    const admin = cluster.administrator(1);
    const move = "$JS.API.ACCOUNT.STREAM.MOVE.$G.S";
    await cluster.ask(admin, "$JS.API.META.LEADER.STEPDOWN", "", done);
    expect(await errorOf(admin, move, {})).toBe("10005 no suitable peers for placement");
    cluster.start(3);
    await cluster.ask(admin, move, { server: "two" }, done);
    await isAt(cluster, "S", ["one", "three", "four"]);
    await cluster.ask(admin, move, { server: "four" }, done);
    await cluster.ask(admin, "$JS.API.ACCOUNT.STREAM.CANCEL_MOVE.$G.S", "", done);
    await isAt(cluster, "S", ["one", "three", "four"]);
    await cluster.ask(admin, "$JS.API.ACCOUNT.STREAM.CANCEL_MOVE.$G.S", "", ({ body }) =>
      body.includes("stream reconfiguration not in progress") ? true : null,
    );
  });
}, 60_000);

test("a dead server can be removed, and has its streams again when it returns", async () => {
  const cluster = new StreamCluster(22);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, done);
    const admin = cluster.administrator(0);
    cluster.kill(2);
    await cluster.pause(4000);
    await cluster.ask(admin, "$JS.API.SERVER.REMOVE", { peer: "three" }, done);
    const unknown = await errorOf(admin, "$JS.API.SERVER.REMOVE", { peer: "nobody" });
    expect(unknown).toBe("10044 server is not a member of the cluster");
    await isAt(cluster, "S", ["one", "two"]);
    cluster.start(2);
    await isAt(cluster, "S", ["one", "two", "three"]);
    cluster.start(3);
    await cluster.ask(admin, "$JS.API.SERVER.EVACUATE", { peer: "two" }, done);
    await isAt(cluster, "S", ["one", "three", "four"]);
  });
}, 60_000);

test("a live server is removed once its streams have moved, and gets no streams afterwards", async () => {
  const cluster = new StreamCluster(23);
  await cluster.play(async () => {
    const alone = { ...stream, name: "O", subjects: ["o.*"], num_replicas: 1 };
    const made = await cluster.ask(0, "$JS.API.STREAM.CREATE.O", alone, done);
    await cluster.ask(1, "o.a", "kept", ({ body }) => (body.includes('"seq":1') ? true : null));
    const [home = ""] = serversOf(made);
    const admin = cluster.administrator(0);
    await cluster.ask(admin, "$JS.API.SERVER.REMOVE", { peer: home }, done);
    const moved = await cluster.ask(0, "$JS.API.STREAM.INFO.O", "", (answer) =>
      read(answer).cluster?.leader === home ? null : done(answer),
    );
    expect(moved.state?.messages).toBe(1);
    const rest = ["one", "two", "three"].filter((name) => name !== home);
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, ({ body }) =>
      body.includes("10005") ? true : null,
    );
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", { ...stream, num_replicas: 2 }, done);
    await isAt(cluster, "S", rest);
  });
}, 60_000);

test("a stream whose server is down is offline, and without a quorum the remaining server reports its local state", async () => {
  const cluster = new StreamCluster(24);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, done);
    const alone = { ...stream, name: "O", subjects: ["o.*"], num_replicas: 1 };
    const [home = ""] = serversOf(await cluster.ask(0, "$JS.API.STREAM.CREATE.O", alone, done));
    cluster.kill(cluster.at(home));
    await cluster.pause(6000);
    const [first = 0, second = 0] = cluster.alive;
    const client = cluster.client(first);
    expect(await errorOf(client, "$JS.API.STREAM.INFO.O", {})).toBe("10118 stream is offline");
    // The Go client continues a watch only after 10008 or 10023.
    const watch = { stream_name: "O", config: { name: "W", deliver_subject: "w" } };
    for (const subject of ["O", "O.W", "O.W.o.a"]) {
      expect(await errorOf(client, `$JS.API.CONSUMER.CREATE.${subject}`, watch)).toBe(
        "10023 insufficient resources",
      );
    }
    const update = { ...watch, action: "update" };
    expect(await errorOf(client, "$JS.API.CONSUMER.CREATE.O.W", update)).toBe(
      "10119 consumer is offline",
    );
    const list = await cluster.ask(client, "$JS.API.STREAM.LIST", "", ({ body }) => body);
    expect(JSON.parse(list).missing).toEqual(["O"]);
    cluster.kill(second);
    await cluster.pause(15_000);
    const info = await cluster.ask(client, "$JS.API.STREAM.INFO.S", "", done);
    expect(info.cluster?.leader).toBeUndefined();
    expect(info.cluster?.replicas?.map(({ name, offline = false }) => [name, offline])).toEqual(
      ["one", "three", "two"].map((name) => [name, !cluster.alive.includes(cluster.at(name))]),
    );
    const unavailable = "10008 JetStream system temporarily unavailable";
    expect(await errorOf(client, "$JS.API.STREAM.NAMES", {})).toBe(unavailable);
    expect(await errorOf(client, "$JS.API.STREAM.LEADER.STEPDOWN.S", {})).toBe(unavailable);
  });
}, 60_000);

test("each event produces one advisory, wherever the subscribers are connected", async () => {
  const cluster = new StreamCluster(25);
  await cluster.play(async () => {
    const heard: string[] = [];
    cluster
      .client(0)
      .subscribe("$JS.EVENT.ADVISORY.STREAM.>", ({ subject }) =>
        heard.push(subject.slice("$JS.EVENT.ADVISORY.".length)),
      );
    cluster.administrator(1).subscribe("$JS.EVENT.ADVISORY.*.LEADER_ELECTED.>", ({ body }) => {
      const { account = "", stream: name = "" } = JSON.parse(body) as Record<string, string>;
      heard.push(`${account} ${name}`);
    });
    await cluster.pause(1000);
    await cluster.ask(2, "$JS.API.STREAM.CREATE.S", stream, done);
    const wider = { ...stream, subjects: ["s.*", "t"] };
    await cluster.ask(0, "$JS.API.STREAM.UPDATE.S", wider, done);
    const alone = { ...stream, name: "O", subjects: ["o.*"], num_replicas: 1 };
    await cluster.ask(0, "$JS.API.STREAM.CREATE.O", alone, done);
    await cluster.ask(0, "$JS.API.STREAM.DELETE.O", "", done);
    await cluster.pause(1000);
    expect(heard.toSorted()).toEqual([
      "$G S",
      "STREAM.CREATED.O",
      "STREAM.CREATED.S",
      "STREAM.DELETED.O",
      "STREAM.LEADER_ELECTED.S",
      "STREAM.UPDATED.S",
    ]);
    heard.length = 0;
    cluster.kill(1);
    cluster.kill(2);
    await cluster.pause(20_000);
    expect(heard.filter((one) => one === "STREAM.QUORUM_LOST.S")).toHaveLength(1);
  });
}, 60_000);

test("an account's usage and limits are totals across all servers", async () => {
  const cluster = new StreamCluster(26);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", { ...stream, max_bytes: 5000 }, done);
    const alone = { ...stream, name: "O", subjects: ["o.*"], num_replicas: 1 };
    await cluster.ask(0, "$JS.API.STREAM.CREATE.O", alone, done);
    for (const name of ["C", "D"]) {
      const config = { durable_name: name, ack_policy: "explicit" };
      const subject = `$JS.API.CONSUMER.DURABLE.CREATE.S.${name}`;
      await cluster.ask(1, subject, { stream_name: "S", config }, done);
    }
    await cluster.ask(1, "s.a", "m", ({ body }) => (/"seq":\s*[1-9]/.test(body) ? true : null));
    await cluster.pause(4000);
    const { state } = await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", done);
    const info = await cluster.ask(2, "$JS.API.INFO", "", ({ body }) => JSON.parse(body));
    const { streams, consumers, storage, reserved_storage: reserved } = info;
    expect({ streams, consumers, storage, reserved }).toEqual({
      streams: 2,
      consumers: 2,
      reserved: 3 * 5000,
      storage: 3 * (state?.bytes ?? 0),
    });
    await cluster.ask(0, "$JS.API.STREAM.UPDATE.O", { ...alone, max_bytes: 700 }, done);
    await cluster.ask(0, "$JS.API.STREAM.DELETE.S", "", done);
    const later = await cluster.ask(2, "$JS.API.INFO", "", ({ body }) => JSON.parse(body));
    expect(later).toMatchObject({ streams: 1, reserved_storage: 700, reserved_memory: 0 });
  });
}, 60_000);

async function addConsumers(cluster: StreamCluster, names: readonly string[]): Promise<void> {
  for (const name of names) {
    const request = { stream_name: "S", config: { durable_name: name } };
    await cluster.ask(0, `$JS.API.CONSUMER.CREATE.S.${name}`, request, done);
  }
}

function consumerCount(cluster: StreamCluster): Promise<number> {
  return cluster.ask(0, "$JS.API.INFO", "", ({ body }) => JSON.parse(body).consumers ?? null);
}

async function createLedBy(cluster: StreamCluster, leader: string): Promise<void> {
  const created = await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, done);
  if (created.cluster?.leader !== leader) {
    const placement = { preferred: leader };
    await cluster.ask(0, "$JS.API.STREAM.LEADER.STEPDOWN.S", { placement }, done);
  }
  await cluster.pause(2000);
}

test("the hidden consumers of mirrors and sources do not change the account's count", async () => {
  const cluster = new StreamCluster(28);
  await cluster.play(async () => {
    await createLedBy(cluster, "two");
    await addConsumers(cluster, ["C"]);
    const config = {
      name: "H",
      direct: true,
      deliver_subject: "d",
      ack_policy: "none",
      inactive_threshold: 60e9,
    };
    await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.H", { stream_name: "S", config }, done);
    expect(await consumerCount(cluster)).toBe(1);
    await cluster.pause(20_000);
    await cluster.ask(0, "$JS.API.CONSUMER.DELETE.S.H", "", done);
    expect(await consumerCount(cluster)).toBe(1);
  });
}, 60_000);

test("the consumers of a short-lived stream leave the account's count", async () => {
  const cluster = new StreamCluster(29);
  await cluster.play(async () => {
    for (let round = 0; round < 6; round++) {
      await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, done);
      await addConsumers(cluster, ["C"]);
      await cluster.ask(0, "$JS.API.STREAM.DELETE.S", "", done);
      await cluster.pause(2000);
      expect(await consumerCount(cluster)).toBe(0);
    }
  });
}, 60_000);

test("consumers count once while their former leader is down", async () => {
  const cluster = new StreamCluster(30);
  await cluster.play(async () => {
    await createLedBy(cluster, "two");
    await addConsumers(cluster, ["C", "D"]);
    cluster.kill(cluster.at("two"));
    await cluster.pause(6000);
    expect(await consumerCount(cluster)).toBe(2);
  });
}, 60_000);

test("after a quorum is permanently lost, an operator can make the remaining servers continue", async () => {
  const cluster = new StreamCluster(27);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, done);
    for (const body of ["one", "two"]) {
      await cluster.ask(1, "s.a", body, ({ body: answer }) =>
        /"seq":\s*[1-9]/.test(answer) ? true : null,
      );
    }
    const admin = cluster.administrator(2);
    const rescue = "$JS.API.META.RESCUE";
    const early = await cluster.ask(admin, rescue, { quorum_needed: 1 }, ({ body }) => body);
    expect(early).toContain("raft: leader is known");
    cluster.wipe(0);
    cluster.wipe(1);
    await cluster.pause(12_000);
    const rescued = await cluster.ask(admin, rescue, { quorum_needed: 1 }, ({ body }) => body);
    expect(JSON.parse(rescued)).toMatchObject({ server: "three", prev_quorum: 2, new_quorum: 1 });
    await cluster.ask(admin, "$JS.API.SERVER.REMOVE", { peer: "one" }, done);
    await cluster.ask(admin, "$JS.API.SERVER.REMOVE", { peer: "two" }, done);
    await cluster.ask(2, "s.a", "three", ({ body }) => (body.includes('"seq":3') ? true : null));
    cluster.start(0);
    cluster.start(3);
    const info = await cluster.ask(2, "$JS.API.STREAM.INFO.S", "", (answer) =>
      serversOf(read(answer)).toSorted().join(" ") === "four one three" ? read(answer) : null,
    );
    expect(info.state?.messages).toBe(3);
  });
}, 60_000);

test("removing a dead server also removes the identity that it had before losing its disk", async () => {
  const cluster = new StreamCluster(30);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, done);
    await cluster.stop(2);
    cluster.wipe(2);
    cluster.start(2);
    await untilHealthy(cluster, [2]);
    cluster.kill(1);
    cluster.kill(2);
    await cluster.pause(8000);
    const admin = cluster.administrator(0);
    await cluster.ask(admin, "$JS.API.META.RESCUE", { quorum_needed: 1 }, ({ body }) => body);
    await cluster.ask(admin, "$JS.API.SERVER.REMOVE", { peer: "two" }, done);
    await cluster.ask(admin, "$JS.API.SERVER.REMOVE", { peer: "three" }, done);
    const reply = await cluster.ask(0, "s.a", "x", ({ body }) =>
      /"seq":\s*[1-9]/.test(body) ? body : null,
    );
    expect(JSON.parse(reply)).toMatchObject({ seq: 1 });
  });
}, 60_000);

test("a system account subscriber sees each API request once, even with administrators on several servers", async () => {
  const cluster = new StreamCluster(28);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, done);
    const heard: string[] = [];
    cluster.administrator(0).subscribe("$JS.API.STREAM.UPDATE.>", ({ body }) => heard.push(body));
    await cluster.pause(500);
    await cluster.ask(cluster.administrator(1), "$JS.API.META.LEADER.STEPDOWN", "", done);
    await cluster.ask(cluster.administrator(2), "$JS.API.META.LEADER.STEPDOWN", "", done);
    await cluster.pause(1000);
    await cluster.client(0).request("$JS.API.STREAM.UPDATE.S", JSON.stringify(stream));
    expect(heard).toEqual([JSON.stringify(stream)]);
  });
}, 60_000);

test("a stream gets its replicas when several clients request them at the same time", async () => {
  const cluster = new StreamCluster(29);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", { ...stream, num_replicas: 1 }, done);
    await cluster.pause(3000);
    const update = (): void =>
      cluster.client(0).publish("$JS.API.STREAM.UPDATE.S", JSON.stringify(stream), "nowhere");
    // The second assignment is proposed while the first is still being replicated.
    cluster.delayAll(300);
    update();
    await cluster.pause(400);
    update();
    await cluster.pause(3000);
    cluster.delayAll(1);
    await isAt(cluster, "S", ["one", "two", "three"]);
  });
}, 60_000);

test("Raft groups are listed under the account that owns their streams", async () => {
  const cluster = new StreamCluster(30);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, done);
    const groupsOf = (account: string): Promise<readonly string[]> =>
      cluster.ask(cluster.administrator(0), "$SYS.REQ.SERVER.PING.RAFTZ", { account }, ({ body }) =>
        Object.keys(JSON.parse(body).data[account] ?? {}),
      );
    expect(await groupsOf("$SYS")).toEqual(["_meta_"]);
    expect(await groupsOf("$G")).toEqual([expect.stringMatching(/^S-R3F-/)]);
  });
}, 60_000);

/**
 * Plays a story in a cluster of five, in which the stream S with one message is on the last three.
 */
function playWithFive(story: (cluster: StreamCluster) => Promise<void>): Promise<void> {
  const cluster = new StreamCluster(1, []);
  for (const at of [0, 1, 2, 3, 4]) {
    cluster.start(at, { serverTags: at === 0 || at === 1 ? [] : ["first"] });
  }
  return cluster.play(async () => {
    await untilHealthy(cluster);
    const placed = { ...stream, placement: { tags: ["first"] } };
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", placed, done);
    await cluster.ask(0, "$JS.API.STREAM.UPDATE.S", stream, done);
    await cluster.ask(0, "s.1", "x", done);
    await story(cluster);
  });
}

test("a stream without a quorum refuses a peer removal, and names the removal that works", () =>
  playWithFive(async (cluster) => {
    cluster.kill(3);
    cluster.kill(4);
    await cluster.pause(6000);
    for (const peer of ["four", "three"]) {
      expect(await errorOf(cluster.client(0), "$JS.API.STREAM.PEER.REMOVE.S", { peer })).toMatch(
        /^10041 the stream has no quorum: .* 'nats server cluster peer-remove'$/,
      );
    }
    for (const peer of ["four", "five"]) {
      await cluster.ask(cluster.administrator(0), "$JS.API.SERVER.REMOVE", { peer }, done);
    }
    await cluster.pause(10_000);
    expect((await isAt(cluster, "S", ["one", "two", "three"])).state?.messages).toBe(1);
  }));

test("a stream with a quorum replaces an offline peer", () =>
  playWithFive(async (cluster) => {
    cluster.kill(4);
    await cluster.pause(6000);
    const remove = "$JS.API.STREAM.PEER.REMOVE.S";
    expect(await errorOf(cluster.client(0), remove, { peer: "five" })).toContain('"success":true');
    await cluster.pause(5000);
    const servers = serversOf(await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", done));
    expect(servers.toSorted().join()).toMatch(/^four,(one,three|three,two)$/);
  }));

test("a protected stream replaces a removed peer, and a removed server", () =>
  playWithFive(async (cluster) => {
    const metadata = { "midge.protected": "true" };
    await cluster.ask(0, "$JS.API.STREAM.UPDATE.S", { ...stream, metadata }, done);
    const remove = "$JS.API.STREAM.PEER.REMOVE.S";
    expect(await errorOf(cluster.client(0), remove, { peer: "five" })).toContain('"success":true');
    await cluster.pause(5000);
    cluster.kill(3);
    await cluster.pause(6000);
    expect(
      await errorOf(cluster.administrator(0), "$JS.API.SERVER.REMOVE", { peer: "four" }),
    ).toContain('"success":true');
    await cluster.pause(10_000);
    const info = await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", done);
    expect(serversOf(info)).toHaveLength(3);
    expect(serversOf(info)).not.toContain("four");
    expect(info).toMatchObject({ config: { metadata }, state: { messages: 1 } });
  }));

test("an unreplicated stream refuses the removal of its offline server", () =>
  playWithFive(async (cluster) => {
    const single = { name: "U", placement: { tags: ["first"] } };
    const [peer = ""] = serversOf(await cluster.ask(0, "$JS.API.STREAM.CREATE.U", single, done));
    cluster.kill(cluster.at(peer));
    await cluster.pause(6000);
    expect(await errorOf(cluster.client(0), "$JS.API.STREAM.PEER.REMOVE.U", { peer })).toBe(
      "10041 the stream's only server is offline: restart it, or delete the stream",
    );
  }));
