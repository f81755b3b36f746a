// Tools that manage streams from a file compare it with what they read back, and drop the metadata
// that they do not know.

import { describe, expect, test } from "bun:test";
import type { JetStreamOptions } from "../../../../src/config/options/jetstream-options.ts";
import { untilHealthy } from "../support/server-health.ts";
import { publish, succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const zoned = "2026-03-01T09:00:00.5+01:00";
const utc = "2026-03-01T08:00:00.5Z";
const linearizable = { "midge.reads": "linearizable" };

class Deployment {
  readonly cluster: StreamCluster;
  readonly #servers: readonly number[];
  readonly #replicas: number;

  constructor(kind: string, jetStream: Partial<JetStreamOptions> = {}) {
    const isStandalone = kind === "standalone";
    this.#servers = isStandalone ? [0] : [0, 1, 2];
    this.#replicas = kind === "R3" ? 3 : 1;
    this.cluster = new StreamCluster(
      85,
      this.#servers,
      jetStream,
      undefined,
      isStandalone ? "standalone" : "gateways",
    );
  }

  /** Retries until the request succeeds or its configuration is rejected. */
  api(subject: string, body: object = {}): Promise<string> {
    return this.cluster.ask(
      0,
      `$JS.API.${subject}`,
      subject.startsWith("CONSUMER.INFO") ? "" : body,
      (reply) => (reply.body.includes(":10052") ? reply.body : succeeded(reply)),
    );
  }

  stream(verb: string, name: string, config: object = {}): Promise<string> {
    return this.api(`STREAM.${verb}.${name}`, { name, num_replicas: this.#replicas, ...config });
  }

  consumer(action: string, config: object): Promise<string> {
    return this.api("CONSUMER.CREATE.S.w", {
      stream_name: "S",
      action,
      config: { durable_name: "w", ack_policy: "explicit", ...config },
    });
  }

  reload(change: Partial<JetStreamOptions>): void {
    for (const at of this.#servers) {
      this.cluster.reload(at, { jetStream: { ...this.cluster.options(at).jetStream, ...change } });
    }
  }

  async restart(change: Partial<JetStreamOptions> = {}): Promise<void> {
    for (const at of this.#servers) {
      this.cluster.kill(at);
    }
    for (const at of this.#servers) {
      this.cluster.start(at, { jetStream: { ...this.cluster.options(at).jetStream, ...change } });
    }
    await untilHealthy(this.cluster);
  }

  warnings(pattern: RegExp): readonly string[] {
    return this.#servers
      .flatMap((at) => this.cluster.complaintsOf(at))
      .flatMap((line) => pattern.exec(line)?.slice(1).join(" ") ?? [])
      .sort();
  }
}

function ownMetadata(reply: string): object {
  const entries = Object.entries(JSON.parse(reply).config.metadata);
  return Object.fromEntries(entries.filter(([key]) => !key.startsWith("_nats.")));
}

const kinds = ["standalone", "R1", "R3"];

describe.each(kinds)("%s", (kind) => {
  test("zones and large integers read back as written, also after a restart", async () => {
    const run = new Deployment(kind);
    const forever = "9999-12-31T23:59:59-05:00";
    await run.cluster.play(async () => {
      await run.stream("CREATE", "S", { max_msgs: JSON.rawJSON("9007199254740993") });
      await run.stream("CREATE", "M", { mirror: { name: "S", opt_start_time: zoned } });
      await run.stream("CREATE", "T", { sources: [{ name: "S", opt_start_time: zoned }] });
      const start = { deliver_policy: "by_start_time", opt_start_time: zoned };
      expect(await run.consumer("create", { ...start, pause_until: forever })).toContain(forever);
      await run.consumer("update", { ...start, description: "still paused" });
      await run.restart();
      for (const subject of ["STREAM.INFO.M", "STREAM.INFO.T", "CONSUMER.INFO.S.w"]) {
        expect(await run.api(subject)).toContain(zoned);
      }
      expect(await run.api("STREAM.LIST")).toContain('"max_msgs":9007199254740993');
    });
  });

  test("a start time that is stored in UTC equals the same instant in a zone", async () => {
    const run = new Deployment(kind);
    const mirror = (verb: string, time: string): Promise<string> =>
      run.stream(verb, "M", { mirror: { name: "S", opt_start_time: time } });
    await run.cluster.play(async () => {
      await run.stream("CREATE", "S");
      for (const time of [utc, zoned]) {
        expect(await mirror("CREATE", time)).toContain(utc);
        expect(
          await run.consumer("create", { deliver_policy: "by_start_time", opt_start_time: time }),
        ).toContain(time);
      }
      expect(await mirror("UPDATE", zoned)).toContain(zoned);
    });
  });

  test("the status is reported outside the configuration, and in its metadata only if wanted", async () => {
    const run = new Deployment(kind, { hasStatusInMetadata: false });
    const info = async () => JSON.parse(await run.api("CONSUMER.INFO.S.w"));
    await run.cluster.play(async () => {
      await run.stream("CREATE", "S", { subjects: ["s"] });
      const { config } = JSON.parse(
        await run.consumer("create", { metadata: { "midge.order.key": "subject" } }),
      );
      expect(Object.keys(config.metadata).filter((key) => key.startsWith("midge"))).toEqual([
        "midge.order.key",
      ]);
      await publish(run.cluster, 0, "S", ["a", "b"]);
      await run.cluster.client(0).request("$JS.API.CONSUMER.MSG.NEXT.S.w", "1", "", 1000);
      expect((await info()).config).toEqual(config);
      expect((await info()).key_order).toMatchObject({ status: "active", keys_in_flight: 1 });
      expect(await run.api("CONSUMER.LIST.S")).not.toContain("midge.order.status");
      run.reload({ hasStatusInMetadata: true });
      expect((await info()).config.metadata["midge.order.keys_in_flight"]).toBe("1");
    });
  });
});

describe.each(kinds)("%s", (kind) => {
  test("a stream keeps the guarantees that a request omits, until they get an empty value", async () => {
    const run = new Deployment(kind, { cachesWrites: true });
    const guarantees = { ...linearizable, "midge.write_caching": "false" };
    const removed = { "midge.reads": "", "midge.write_caching": "" };
    await run.cluster.play(async () => {
      await run.stream("CREATE", "S", { metadata: { ...guarantees, team: "a" } });
      expect(ownMetadata(await run.stream("UPDATE", "S"))).toEqual(guarantees);
      await run.restart({ cachesWrites: true });
      expect(ownMetadata(await run.stream("CREATE", "S"))).toEqual(guarantees);
      expect(ownMetadata(await run.stream("UPDATE", "S", { metadata: removed }))).toEqual(removed);
      expect(ownMetadata(await run.stream("CREATE", "S"))).toEqual(removed);
      expect(run.warnings(/removed the guarantee (synced_writes)/)).toHaveLength(
        kind === "R3" ? 1 : 0,
      );
      const weaker = { "midge.write_caching": "true", "midge.direct_get.allow_stale": "true" };
      expect(ownMetadata(await run.stream("UPDATE", "S", { metadata: weaker }))).toEqual(weaker);
      expect(ownMetadata(await run.stream("UPDATE", "S"))).toEqual({});
    });
  });

  test("a consumer keeps the guarantees that a request omits, until they get an empty value", async () => {
    const run = new Deployment(kind, { hasStatusInMetadata: false });
    const ordered = { "midge.order.key": "subject" };
    const all = { ...ordered, "midge.order.on_failure": "block", "midge.dead_letter.subject": "D" };
    const declare = async (action: string, config: object = {}): Promise<object> =>
      ownMetadata(await run.consumer(action, { metadata: ordered, ...config }));
    await run.cluster.play(async () => {
      await run.stream("CREATE", "S");
      await run.stream("CREATE", "D");
      await declare("create", { metadata: { ...all, team: "a" } });
      for (const action of ["", "update", "create"]) {
        expect(await declare(action)).toEqual(all);
      }
      const metadata = { ...ordered, "midge.order.on_failure": "" };
      const removed = { ...ordered, "midge.dead_letter.subject": "" };
      expect(await declare("update", { metadata, dead_letter_subject: "" })).toEqual(removed);
      expect(await declare("create")).toEqual(removed);
      expect(await declare("update")).toEqual(ordered);
      expect(await declare("create", { dead_letter_subject: "" })).toEqual(ordered);
    });
  });

  test("each guarantee that an update removes is logged once", async () => {
    const run = new Deployment(kind, { cachesWrites: true });
    const ordered = { "midge.order.key": "subject" };
    await run.cluster.play(async () => {
      await run.stream("CREATE", "S", { metadata: linearizable });
      await run.stream("CREATE", "D");
      await run.consumer("create", {
        metadata: {
          ...ordered,
          "midge.order.on_failure": "block",
          "midge.dead_letter.subject": "D",
        },
      });
      for (const description of ["one", "two"]) {
        await run.stream("UPDATE", "S", {
          description,
          metadata: { "midge.direct_get.allow_stale": "true", "midge.reads": "" },
        });
        await run.consumer("update", {
          description,
          metadata: { ...ordered, "midge.order.on_failure": "", "midge.dead_letter.subject": "" },
        });
      }
      expect(run.warnings(/(\w)': an update removed the guarantee (\w+)/)).toEqual([
        "S linearizable_reads",
        "S recent_reads",
        ...(kind === "R3" ? ["S synced_writes"] : []),
        "w block_on_failure",
        "w dead_letters",
      ]);
    });
  });

  test("a required guarantee cannot be left out or removed, and an older stream without it is reported", async () => {
    const run = new Deployment(kind);
    const requiredGuarantees = [
      { account: null, streams: ["KV_*"], guarantees: ["linearizable_reads"] },
      { account: "$G", streams: ["S"], guarantees: ["synced_writes"] },
      { account: "OTHER", streams: ["*"], guarantees: ["tiered_storage"] },
    ] as const;
    const lacking = (): Set<string> => new Set(run.warnings(/(\w+)': the server's required_/));
    await run.cluster.play(async () => {
      await run.stream("CREATE", "KV_OLD");
      run.reload({ requiredGuarantees });
      expect(lacking()).toEqual(new Set(["KV_OLD"]));
      expect(await run.stream("CREATE", "KV_A")).toContain("demand linearizable_reads");
      expect(await run.stream("CREATE", "KV_A", { metadata: linearizable })).toContain(
        "did_create",
      );
      expect(await run.stream("UPDATE", "KV_A", { metadata: { "midge.reads": "" } })).toContain(
        "demand linearizable_reads",
      );
      expect(await run.api("STREAM.INFO.KV_A")).toContain('"midge.reads":"linearizable"');
      expect(
        await run.api("STREAM.RESTORE.KV_B", { config: { name: "KV_B" }, state: {} }),
      ).toContain("demand linearizable_reads");
      const unsynced =
        kind === "R3" ? { metadata: { "midge.write_caching": "true" } } : { persist_mode: "async" };
      expect(await run.stream("CREATE", "S", unsynced)).toContain("demand synced_writes");
      expect(await run.stream("CREATE", "S2", unsynced)).toContain("did_create");
      await run.restart({ requiredGuarantees });
      expect(lacking()).toEqual(new Set(["KV_OLD"]));
    });
  });
});

test("waiting dead letters are reported outside the configuration", async () => {
  const run = new Deployment("standalone", { hasStatusInMetadata: false });
  await run.cluster.play(async () => {
    await run.stream("CREATE", "S", { subjects: ["s"], max_age: 1e9 });
    await run.stream("CREATE", "D", { max_msg_size: 1 });
    const metadata = { "midge.dead_letter.subject": "D" };
    const { config } = JSON.parse(await run.consumer("create", { metadata }));
    await publish(run.cluster, 0, "S", ["expires"]);
    await run.cluster.pause(3000);
    const info = JSON.parse(await run.api("CONSUMER.INFO.S.w"));
    expect(info.dead_letters).toEqual({ waiting: 1, problem: expect.any(String) });
    expect(info.config).toEqual(config);
  });
});
