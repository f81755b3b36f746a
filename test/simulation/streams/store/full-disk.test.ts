// A disk without a preallocated reserve fills up, so that writes fail, and later gets space again.
// JetStream must resume without a restart, and keep every acknowledged message.

import { expect, test } from "bun:test";
import { DiskError } from "../../../../src/base/server-error.ts";
import { seeds } from "../../../support/seeds.ts";
import type { Received } from "../../host/simulated-client.ts";
import { healthOf, untilHealthy } from "../support/server-health.ts";
import { createStream, lead, succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const roomyBytes = 2 ** 40;

/** Remembers the acknowledged messages of the streams. */
class Ledger {
  readonly #cluster: StreamCluster;
  readonly #streams: readonly string[];
  readonly #stored: { stream: string; seq: number; body: string }[] = [];
  #count = 0;

  constructor(cluster: StreamCluster, streams: readonly string[]) {
    this.#cluster = cluster;
    this.#streams = streams;
  }

  /** Returns whether all were acknowledged. */
  async publish(rounds: number): Promise<boolean> {
    const wanted = this.#stored.length + rounds * this.#streams.length;
    for (let round = 0; round < rounds; round++) {
      for (const stream of this.#streams) {
        const body = `${this.#count++}`.padEnd(3000, "x");
        const reply = await this.#cluster.client(0).request(stream.toLowerCase(), body, "", 500);
        if (reply !== null && succeeded(reply) !== null) {
          this.#stored.push({ stream, seq: JSON.parse(reply.body).seq, body });
        }
      }
    }
    return this.#stored.length === wanted;
  }

  /** Checks that publishing works, and that nothing is missing after a power failure. */
  async verify(): Promise<void> {
    const cluster = this.#cluster;
    await untilHealthy(cluster);
    expect(await this.publish(2)).toBe(true);
    for (const at of cluster.alive) {
      cluster.losePower(at);
      cluster.start(at);
    }
    await untilHealthy(cluster);
    for (const { stream, seq, body } of this.#stored) {
      const reply = await cluster.ask(0, `$JS.API.STREAM.MSG.GET.${stream}`, { seq }, succeeded);
      expect(atob(JSON.parse(reply).message.data)).toBe(body);
    }
  }
}

function fill(cluster: StreamCluster, at: number, leftBytes: number): void {
  const { disk } = cluster.machine(at);
  disk.capacity = disk.capacity - disk.space().free + leftBytes;
}

/** The volume still reports some room, as Btrfs can, so the disk budget rejects no publish. */
function fillUnnoticed(cluster: StreamCluster, leftBytes = 0): void {
  fill(cluster, 0, leftBytes);
  cluster.machine(0).disk.space = () => ({ free: 2 ** 25, total: 2 ** 26 });
}

function free(cluster: StreamCluster, at: number): void {
  Reflect.deleteProperty(cluster.machine(at).disk, "space");
  Object.assign(cluster.machine(at).disk, { capacity: roomyBytes, fault: () => null });
}

const outagesOf = (cluster: StreamCluster, at: number): number =>
  cluster.complaintsOf(at).filter((line) => line.includes("out of File resources")).length;

async function standalone(
  seed: number,
  story: (cluster: StreamCluster, ledger: Ledger) => Promise<void>,
): Promise<void> {
  const cluster = StreamCluster.standalone(seed);
  await cluster.play(async () => {
    const ledger = new Ledger(cluster, ["S"]);
    await createStream(cluster, "S", {});
    expect(await ledger.publish(3)).toBe(true);
    await story(cluster, ledger);
  });
}

test("a standalone server resumes each time that its disk has space again", () =>
  standalone(1, async (cluster, ledger) => {
    for (const outages of [1, 2]) {
      fillUnnoticed(cluster, 4000);
      expect(await ledger.publish(3)).toBe(false);
      Reflect.deleteProperty(cluster.machine(0).disk, "space");
      fill(cluster, 0, 0);
      await cluster.pause(20_000);
      expect(outagesOf(cluster, 0)).toBe(outages);
      free(cluster, 0);
      await cluster.pause(1500);
      expect(await ledger.publish(1)).toBe(true);
    }
    await ledger.verify();
  }));

test.each(seeds(6))(
  "data whose sync failed is written again, even after failed restarts, seed %d",
  (seed) =>
    standalone(seed, async (cluster, ledger) => {
      const { disk } = cluster.machine(0);
      fill(cluster, 0, 1_000_000);
      // Failing all syncs also fails the restarts, at their first step or at a later one.
      const failing = ["", ".log", "/jetstream"][seed % 3] ?? "";
      disk.fault = (action, path) =>
        action === "sync" && (path.endsWith(failing) || path.endsWith(".log")) ? "ENOSPC" : null;
      expect(await ledger.publish(2)).toBe(false);
      await cluster.pause(5000);
      free(cluster, 0);
      await cluster.pause(10_000);
      await ledger.verify();
      expect(await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", succeeded)).not.toContain('"lost"');
    }),
);

/** The volume keeps reporting free space. */
function exhaust(cluster: StreamCluster, code: string): void {
  cluster.machine(0).disk.fault = (action) => (action === "write" ? code : null);
}

test.each(["EDQUOT", "ENOSPC"])("a stream resumes after %s on a volume that is not full", (code) =>
  standalone(1, async (cluster, ledger) => {
    const engine = cluster.server(0)?.jetStream.engine;
    exhaust(cluster, code);
    expect(await ledger.publish(1)).toBe(false);
    await cluster.pause(5000);
    expect(cluster.server(0)?.jetStream.engine === engine).toBe(true);
    free(cluster, 0);
    await cluster.pause(1500);
    expect(await ledger.publish(1)).toBe(true);
    await ledger.verify();
  }),
);

test("JetStream restarts after a queued change has failed for lack of space", () =>
  standalone(1, async (cluster, ledger) => {
    const reports: ((failure: DiskError) => void)[] = [];
    const queue = {
      isStalled: false,
      failure: null as DiskError | null,
      start: (onFailed: (failure: DiskError) => void) => reports.push(onFailed),
      whenWritten: (onDone: (failure: DiskError | null) => void) =>
        cluster.pause(1).then(() => onDone(queue.failure)),
      close: (): void => {
        queue.failure = null;
      },
    };
    cluster.kill(0);
    Object.assign(cluster.machine(0).disk, { queue });
    cluster.start(0);
    await untilHealthy(cluster);
    queue.failure = new DiskError("EDQUOT", "write /data/jetstream/file: disk quota exceeded");
    reports[0]?.(queue.failure);
    await cluster.pause(2000);
    expect(reports).toHaveLength(2);
    await ledger.verify();
  }));

async function api(cluster: StreamCluster, subject: string, request: object | string = "") {
  return JSON.parse(await cluster.ask(0, `$JS.API.${subject}`, request, succeeded));
}

async function pullOne(cluster: StreamCluster): Promise<Received | undefined> {
  const received: Received[] = [];
  await cluster
    .client(0)
    .pull("$JS.API.CONSUMER.MSG.NEXT.M.C", "1", (one) => received.push(one) > 0);
  return received[0];
}

/** Creates an unreplicated stream on the first server. */
async function createLocal(cluster: StreamCluster, name: string, config: object): Promise<void> {
  const placement = cluster.alive.length > 1 ? { tags: ["first"] } : undefined;
  await createStream(cluster, name, { ...config, placement });
}

function onServers(count: number, story: (cluster: StreamCluster) => Promise<void>): Promise<void> {
  const cluster = count === 1 ? StreamCluster.standalone(1) : new StreamCluster(1);
  return cluster.play(async () => {
    cluster.reload(0, { serverTags: ["first"] });
    await untilHealthy(cluster);
    await story(cluster);
  });
}

test.each([
  [1, "quota"],
  [1, "disk"],
  [1, "disk and failed restarts"],
  [3, "disk"],
  [3, "disk and failed restarts"],
])("memory streams and their consumers on %d servers outlast a full %s", (count, kind) =>
  onServers(count, async (cluster) => {
    const client = cluster.client(0);
    const ledger = new Ledger(cluster, ["S"]);
    const put = (id: string) => client.request("m", id, `Nats-Msg-Id: ${id}\r\n`);
    const next = () => pullOne(cluster);
    const states = async (): Promise<unknown> => {
      const { created, state } = await api(cluster, "STREAM.INFO.M");
      const { delivered, ack_floor, num_ack_pending, num_pending } = await api(
        cluster,
        "CONSUMER.INFO.M.C",
      );
      return [
        created,
        state,
        delivered.consumer_seq,
        ack_floor.stream_seq,
        num_ack_pending,
        num_pending,
      ];
    };
    await createLocal(cluster, "S", {});
    await createLocal(cluster, "M", { storage: "memory", retention: "interest" });
    await createLocal(cluster, "O", { storage: "memory" });
    await createLocal(cluster, "COPY", { storage: "memory", sources: [{ name: "O" }] });
    const config = { durable_name: "C", ack_policy: "explicit", ack_wait: 1e12 };
    await api(cluster, "CONSUMER.CREATE.M.C", { stream_name: "M", config });
    for (const round of [1, 2]) {
      await cluster.ask(0, "o", "sourced once", succeeded);
      for (const id of "abc") {
        await put(id + round);
      }
      await client.request((await next())?.reply ?? "", "+ACK");
      await next();
      await cluster.pause(2000);
      await api(cluster, "STREAM.PURGE.COPY");
      const before = await states();
      if (kind === "quota") {
        exhaust(cluster, "EDQUOT");
      } else {
        fill(cluster, 0, 0);
      }
      expect(await ledger.publish(1)).toBe(false);
      await cluster.pause(3000);
      expect(await states()).toEqual(before);
      free(cluster, 0);
      if (kind.includes("restarts")) {
        cluster.machine(0).disk.fault = (action, path) =>
          action === "sync" && (count === 1 || path.includes("-cluster")) ? "ENOSPC" : null;
        await cluster.pause(round === 1 ? 5000 : 20_000);
        expect(cluster.complaintsOf(0).join()).toContain("Can't start JetStream");
        expect(await healthOf(cluster, 0, { "js-enabled-only": true })).toBe("ok");
        free(cluster, 0);
      }
      await untilHealthy(cluster);
      expect(await ledger.publish(1)).toBe(true);
      expect(await states()).toEqual(before);
      expect((await put(`a${round}`))?.body).toContain("duplicate");
      expect((await next())?.body).toBe(`c${round}`);
      await cluster.pause(5000);
      expect((await api(cluster, "STREAM.INFO.COPY")).state.last_seq).toBe(round);
    }
    await ledger.verify();
  }),
);

test("a pull request on a memory stream stays open while JetStream restarts", () =>
  standalone(1, async (cluster, ledger) => {
    const bodies: string[] = [];
    await createStream(cluster, "M", { storage: "memory" });
    await api(cluster, "CONSUMER.CREATE.M.C", { stream_name: "M", config: { durable_name: "C" } });
    cluster.client(0).subscribe("inbox", ({ body }) => bodies.push(body));
    cluster.client(0).publish("$JS.API.CONSUMER.MSG.NEXT.M.C", "1", "inbox");
    fill(cluster, 0, 0);
    expect(await ledger.publish(1)).toBe(false);
    await api(cluster, "STREAM.DELETE.S");
    free(cluster, 0);
    await cluster.pause(3000);
    await untilHealthy(cluster);
    await cluster.ask(0, "m", "later", succeeded);
    await cluster.pause(100);
    expect(bodies).toEqual(["later"]);
  }));

test.each(seeds(3))(
  "a deletion with 0 bytes free is durable and spares other streams, seed %d",
  (seed) =>
    standalone(seed, async (cluster, ledger) => {
      await createStream(cluster, "D", {});
      await api(cluster, "CONSUMER.CREATE.D.C", {
        stream_name: "D",
        config: { durable_name: "C" },
      });
      await cluster.ask(0, "d", "x".repeat(100_000), succeeded);
      fill(cluster, 0, 0);
      await api(cluster, "STREAM.DELETE.D");
      await cluster.pause(100);
      const later = seed % 2 === 0 ? ["T"] : [];
      for (const name of later) {
        await createStream(cluster, name, {});
      }
      cluster.losePower(0);
      free(cluster, 0);
      cluster.start(0);
      expect((await api(cluster, "STREAM.NAMES")).streams).toEqual(["S", ...later]);
      await ledger.verify();
    }),
);

test.each([1, 3])("with a full disk, the first of %d servers is live and serves reads", (count) =>
  onServers(count, async (cluster) => {
    const get = (suffix: string, body = "") =>
      cluster.client(0).request(`$JS.API.DIRECT.GET.${suffix}`, body);
    await createLocal(cluster, "S", { allow_direct: true });
    await createLocal(cluster, "K", { allow_direct: true, max_msgs_per_subject: 1 });
    await cluster.ask(0, "s", "stored", succeeded);
    await cluster.ask(0, "k", "displaced", succeeded);
    const { state } = await api(cluster, "STREAM.INFO.S");
    fillUnnoticed(cluster);
    for (const subject of "sk") {
      expect((await cluster.client(0).request(subject, "x".repeat(500_000)))?.body).toContain(
        "10077",
      );
    }
    await cluster.pause(10_000);
    expect(await healthOf(cluster, 0, { "js-enabled-only": true })).toBe("ok");
    expect(await healthOf(cluster, 0)).toMatch(/ENOSPC|no space/);
    expect((await api(cluster, "STREAM.INFO.S")).state).toEqual(state);
    expect((await api(cluster, "STREAM.MSG.GET.S", { last_by_subj: "s" })).message.seq).toBe(1);
    expect((await get("S.s"))?.body).toBe("stored");
    expect((await get("S", '{"seq":2}'))?.headers).toContain("404");
    expect((await get("K.k"))?.headers).toContain("500");
    for (const name of count === 1 ? "" : "ABCDEFG") {
      if (name === "E") {
        // The journal fails too, so this server no longer learns who the meta leader is.
        exhaust(cluster, "ENOSPC");
      }
      const reply = await cluster
        .client(0)
        .request(`$JS.API.STREAM.CREATE.${name}`, JSON.stringify({ name }));
      expect(JSON.parse(reply?.body ?? "").cluster.leader).not.toBe(cluster.options(0).serverName);
    }
    free(cluster, 0);
    await untilHealthy(cluster);
    expect((await get("K.k"))?.body).toBe("displaced");
  }),
);

test("a stream that is out of space serves no expired message, and its consumers skip none", () =>
  standalone(1, async (cluster) => {
    const client = cluster.client(0);
    await createStream(cluster, "T", { allow_direct: true, max_age: 4e9 });
    await createStream(cluster, "M", { max_msgs: 2 });
    await api(cluster, "CONSUMER.CREATE.M.C", { stream_name: "M", config: { durable_name: "C" } });
    for (const [at, subject] of [..."mmt"].entries()) {
      await cluster.ask(0, subject, `${at}`, succeeded);
    }
    fillUnnoticed(cluster);
    for (const subject of "mt") {
      expect((await client.request(subject, "x".repeat(500_000)))?.body).toContain("10077");
    }
    await cluster.pause(10_000);
    expect((await client.request("$JS.API.DIRECT.GET.T.t", ""))?.headers).toContain("503");
    expect((await client.request("$JS.API.STREAM.MSG.GET.T", '{"seq":1}'))?.body).toContain("503");
    const watch = JSON.stringify({ stream_name: "M", config: { mem_storage: true } });
    expect((await client.request("$JS.API.CONSUMER.CREATE.M", watch))?.body).toContain("10104");
    const pulled = await client.request(
      "$JS.API.CONSUMER.MSG.NEXT.M.C",
      '{"batch":1,"expires":100000000}',
    );
    expect(pulled?.headers).toContain("408");
    free(cluster, 0);
    await untilHealthy(cluster);
    expect((await pullOne(cluster))?.body).toBe("0");
  }));

test("a server whose journal is out of space does not serve a stream that was deleted", () =>
  onServers(3, async (cluster) => {
    await createLocal(cluster, "D", { storage: "memory" });
    await createLocal(cluster, "M", { storage: "memory" });
    await cluster.ask(0, "m", "kept", succeeded);
    fill(cluster, 0, 0);
    exhaust(cluster, "ENOSPC");
    await cluster.client(1).request("$JS.API.STREAM.CREATE.X", '{"name":"X","num_replicas":3}');
    await cluster.pause(5000);
    await cluster.ask(1, "$JS.API.STREAM.DELETE.D", "", succeeded);
    await cluster.pause(5000);
    expect((await cluster.client(0).request("d", "lost", "", 6000))?.headers).toContain("503");
    free(cluster, 0);
    await untilHealthy(cluster);
    expect(await cluster.ask(1, "m", "next", succeeded)).toContain('"seq":2');
  }));

test.each(["/", "/messages/"])(
  "a replica resumes after its quota for %s was exhausted",
  async (part) => {
    const cluster = new StreamCluster(1);
    await cluster.play(async () => {
      const ledger = new Ledger(cluster, ["S"]);
      await createStream(cluster, "S", { num_replicas: 3 });
      await lead(cluster, 0, "S");
      cluster.machine(0).disk.fault = (action, path) =>
        action === "write" && (path.includes(part) || path.includes("probe")) ? "EDQUOT" : null;
      await ledger.publish(3);
      await cluster.pause(8000);
      expect(await healthOf(cluster, 0)).not.toBe("ok");
      free(cluster, 0);
      await untilHealthy(cluster);
      await lead(cluster, 0, "S");
      await ledger.verify();
    });
  },
);

test("JetStream stays off if a reload has disabled it meanwhile", () =>
  standalone(1, async (cluster, ledger) => {
    fill(cluster, 0, 0);
    await ledger.publish(1);
    cluster.reload(0, { jetStream: { ...cluster.options(0).jetStream, isEnabled: false } });
    free(cluster, 0);
    await cluster.pause(5000);
    expect(await ledger.publish(1)).toBe(false);
  }));

test.each([
  ["the leader's disk", [0], false],
  ["all disks", [0, 1, 2], false],
  ["a disk on which the first restart fails", [0], true],
])("a cluster resumes after %s had no space", async (_name, full, failsOnce) => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    const ledger = new Ledger(cluster, ["A", "B", "C", "S"]);
    for (const name of ["A", "B", "C", "S"]) {
      await createStream(cluster, name, { num_replicas: name === "S" ? 3 : 1 });
    }
    await lead(cluster, 0, "S");
    expect(await ledger.publish(2)).toBe(true);
    for (const at of full) {
      fill(cluster, at, 0);
    }
    expect(await ledger.publish(3)).toBe(false);
    await cluster.pause(10_000);
    for (const at of full) {
      expect(outagesOf(cluster, at)).toBeGreaterThan(0);
      free(cluster, at);
    }
    if (failsOnce) {
      cluster.machine(0).disk.fault = (action, path) =>
        action === "write" && path.includes("-cluster/") ? "ENOSPC" : null;
      await cluster.pause(3000);
      expect(cluster.complaintsOf(0).join()).toContain("Can't start JetStream");
      free(cluster, 0);
    }
    await cluster.pause(10_000);
    await lead(cluster, 0, "S");
    await ledger.verify();
  });
});

test.each([
  [1, 0, false],
  [6, 10_000, true],
])(
  "memory streams with write caching outlast full disks on all servers, seed %d, freed %d ms apart, failed journals: %p",
  async (seed, gapMillis, failsJournals) => {
    const cluster = new StreamCluster(seed);
    await cluster.play(async () => {
      const names = ["A", "B", "C"];
      const metadata = { "midge.write_caching": "true" };
      for (const name of names) {
        await createStream(cluster, name, {
          storage: "memory",
          num_replicas: name === "C" ? 2 : 3,
          metadata,
        });
      }
      await createStream(cluster, "S", { num_replicas: 3 });
      expect(await new Ledger(cluster, names).publish(3)).toBe(true);
      for (const at of cluster.alive) {
        fill(cluster, at, 0);
      }
      await new Ledger(cluster, ["S"]).publish(3);
      await cluster.pause(8000);
      for (const at of failsJournals ? cluster.alive : []) {
        cluster.machine(at).disk.fault = (action) => (action === "write" ? "ENOSPC" : null);
      }
      await cluster.client(0).request("$JS.API.STREAM.LEADER.STEPDOWN.A", "");
      await cluster.pause(5000);
      for (const at of cluster.alive) {
        expect(cluster.server(at)?.jetStream.spaceOutage).toBe("full");
        free(cluster, at);
        await cluster.pause(gapMillis);
      }
      await cluster.pause(15_000);
      await untilHealthy(cluster);
      for (const name of names) {
        expect((await api(cluster, `STREAM.INFO.${name}`)).state.messages).toBe(3);
      }
      expect(await new Ledger(cluster, [...names, "S"]).publish(1)).toBe(true);
    });
  },
);
