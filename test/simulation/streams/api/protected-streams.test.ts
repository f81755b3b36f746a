// Sends the requests that a protected stream refuses, and the everyday ones that it accepts.

import { describe, expect, test } from "bun:test";
import type { JetStreamOptions } from "../../../../src/config/options/jetstream-options.ts";
import type { Received } from "../../host/simulated-client.ts";
import { untilHealthy } from "../support/server-health.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const on = { metadata: { "midge.protected": "true" } };
const off = { metadata: { "midge.protected": "" } };
const refused = expect.stringMatching(/^400 the stream is protected by .*midge\.protected/);

class Deployment {
  readonly cluster: StreamCluster;
  readonly replicas: number;
  readonly #servers: readonly number[];

  constructor(kind: string, jetStream: Partial<JetStreamOptions> = {}) {
    const isStandalone = kind === "standalone";
    this.#servers = isStandalone ? [0] : [0, 1, 2];
    this.replicas = kind === "R3" ? 3 : 1;
    const topology = isStandalone ? "standalone" : "gateways";
    this.cluster = new StreamCluster(86, this.#servers, jetStream, undefined, topology);
  }

  play(story: () => Promise<void>): Promise<void> {
    return this.cluster.play(async () => {
      await untilHealthy(this.cluster);
      await story();
    });
  }

  /** Returns "ok", or the status and the description of the error. */
  async send(subject: string, body: object | string = "", headers = ""): Promise<string> {
    const text = typeof body === "string" ? body : JSON.stringify(body);
    const [at = 0] = this.cluster.alive;
    const reply = await this.cluster.client(at).request(subject, text, headers, 5000);
    const { error } = JSON.parse(reply?.body ?? '{"error":{"description":"no reply"}}');
    return error === undefined ? "ok" : `${error.code} ${error.description}`;
  }

  api(subject: string, body: object | string = ""): Promise<string> {
    return this.send(`$JS.API.${subject}`, body);
  }

  stream(verb: string, config: object, name = "S"): Promise<string> {
    const common = { name, subjects: [`${name}.>`], num_replicas: this.replicas };
    return this.api(`STREAM.${verb}.${name}`, { ...common, ...config });
  }

  consumer(name: string, config: object): Promise<string> {
    const body = { stream_name: "S", config: { name, ack_policy: "explicit", ...config } };
    return this.api(`CONSUMER.CREATE.S.${name}`, body);
  }

  async info(name = "S"): Promise<{ config: object; state: Record<string, number> }> {
    const reply = await this.cluster.client(0).request(`$JS.API.STREAM.INFO.${name}`, "");
    return JSON.parse(reply?.body ?? "");
  }

  async fill(...subjects: readonly string[]): Promise<void> {
    for (const subject of subjects) {
      expect(await this.send(subject, "x")).toBe("ok");
    }
  }

  async restart(): Promise<void> {
    await Promise.all(this.cluster.alive.map((at) => this.cluster.stop(at)));
    for (const at of this.#servers) {
      this.cluster.start(at);
    }
    await untilHealthy(this.cluster);
  }
}

describe.each(["standalone", "R1", "R3"])("%s", (kind) => {
  test("a protected stream refuses what would empty it, until an update only removes the key", () => {
    const run = new Deployment(kind);
    const config = { allow_rollup_hdrs: true, allow_atomic: true, max_msgs: 100 };
    const update = (change: object): Promise<string> =>
      run.stream("UPDATE", { ...config, ...change });
    const batch = "Nats-Batch-Id: b\r\nNats-Batch-Sequence: 1\r\nNats-Batch-Commit: 1\r\n";
    return run.play(async () => {
      await run.stream("CREATE", { ...config, ...on });
      await run.fill("S.a", "S.a", "S.b", "S.c", "S.c");
      expect([await run.stream("CREATE", config), await update({})]).toEqual(["ok", "ok"]);
      for (const disturb of [() => run.api("STREAM.LEADER.STEPDOWN.S"), () => run.restart()]) {
        await disturb();
        await run.cluster.pause(1000);
        const replies = [
          await run.api("STREAM.DELETE.S"),
          await run.api("STREAM.PURGE.S"),
          await run.api("STREAM.PURGE.S", { keep: 1 }),
          await run.api("STREAM.PURGE.S", { seq: 3 }),
          await run.api("STREAM.PURGE.S", { filter: "S.*" }),
          await run.send("S.a", "x", "Nats-Rollup: All\r\n"),
          await run.send("S.a", "x", `Nats-Rollup: all\r\n${batch}`),
          await update({ max_msgs: 99 }),
          await update({ max_bytes: 1e6 }),
          await update({ max_age: 3600e9 }),
          await update({ max_msgs_per_subject: 1 }),
          await update({ retention: "interest" }),
          await update({ ...off, max_msgs: 1 }),
          await update({ ...off, description: "other" }),
          ...(kind === "R3" ? [await update({ num_replicas: 0 })] : []),
        ];
        expect(replies).toEqual(replies.map(() => refused));
        expect((await run.info()).state["messages"]).toBe(5);
      }
      expect([
        await run.api("STREAM.PURGE.S", { filter: "S.a" }),
        await run.send("S.c", "x", "Nats-Rollup: sub\r\n"),
        await run.api("STREAM.MSG.DELETE.S", { seq: 3 }),
        await update({ max_msgs: -1, subjects: ["S.c"] }),
        await update({ max_msgs: -1, subjects: ["S.c"], ...off }),
      ]).toEqual(Array(5).fill("ok"));
      expect((await run.info()).state["messages"]).toBe(1);
      expect(await run.api("STREAM.DELETE.S")).toBe("ok");
    });
  });

  test("a deletion waits for the update before it, and the short update changes only the key", () => {
    const run = new Deployment(kind);
    return run.play(async () => {
      await run.stream("CREATE", { max_msgs: 7 });
      expect(
        await Promise.all([
          run.stream("UPDATE", { max_msgs: 7, ...on }),
          run.api("STREAM.DELETE.S"),
        ]),
      ).toEqual(["ok", refused]);
      for (const _ of ["first", "repeated"]) {
        expect(await run.api("STREAM.UPDATE.S", { name: "S", ...off })).toBe("ok");
        const kept = { subjects: ["S.>"], max_msgs: 7, num_replicas: run.replicas };
        expect((await run.info()).config).toMatchObject({ ...kept, ...off });
      }
      expect(await run.api("STREAM.PURGE.S")).toBe("ok");
    });
  });

  test("an interest stream keeps a durable consumer and its filter while it has unread messages", () => {
    const run = new Deployment(kind);
    const durable = (...filters: string[]): Promise<string> =>
      run.consumer("c", { durable_name: "c", filter_subjects: filters });
    return run.play(async () => {
      await run.stream("CREATE", { retention: "interest", ...on });
      await durable("S.a", "S.b");
      await run.consumer("ephemeral", {});
      await run.fill("S.b");
      const attempts = async (): Promise<string[]> => [
        await durable("S.a"),
        await run.api("CONSUMER.DELETE.S.c"),
      ];
      expect(await attempts()).toEqual([refused, refused]);
      expect(await run.api("CONSUMER.DELETE.S.ephemeral")).toBe("ok");
      expect(await durable("S.*")).toBe("ok");
      await run.restart();
      const client = run.cluster.client(0);
      const job = await new Promise<Received>((resolve) => {
        client.subscribe("jobs", resolve);
        client.publish("$JS.API.CONSUMER.MSG.NEXT.S.c", "1", "jobs");
      });
      expect(await attempts()).toEqual([refused, refused]);
      expect(await run.stream("UPDATE", { retention: "limits" })).toEqual(refused);
      await client.request(job.reply, "+ACK");
      expect(await attempts()).toEqual(["ok", "ok"]);
    });
  });

  test("a protected copy ignores its origin's rollup, and a copy deletes its own consumer", () => {
    const run = new Deployment(kind);
    return run.play(async () => {
      await run.stream("CREATE", { allow_rollup_hdrs: true }, "O");
      const mirror = { subjects: [], mirror: { name: "O" }, allow_rollup_hdrs: true };
      await run.stream("CREATE", { ...mirror, ...on }, "M");
      await run.stream("CREATE", { retention: "interest", ...on });
      const full = { max_msgs: 1, discard: "new" };
      await run.stream("CREATE", { subjects: [], sources: [{ name: "S" }], ...full }, "C");
      await run.cluster.pause(2000);
      await run.fill("O.a", "O.b", "S.a", "S.a", "S.a");
      await run.cluster.pause(500);
      await run.send("O.a", "x", "Nats-Rollup: all\r\n");
      await run.cluster.pause(500);
      expect((await run.info("M")).state["messages"]).toBe(3);
      expect((await run.info()).state["messages"]).toBeGreaterThan(0);
      await run.api("STREAM.DELETE.C");
      await run.cluster.pause(1000);
      expect((await run.info()).state).toMatchObject({ messages: 0, consumer_count: 0 });
    });
  });
});

test.each(["R1", "R3"])("a protected stream with a lost quorum can be deleted, with %s", (kind) => {
  const run = new Deployment(kind);
  const { cluster } = run;
  return run.play(async () => {
    await run.stream("CREATE", { num_replicas: kind === "R3" ? 2 : 1, ...on });
    const info = await cluster.client(0).request("$JS.API.STREAM.INFO.S", "");
    cluster.kill(cluster.at(JSON.parse(info?.body ?? "").cluster.leader));
    await cluster.pause(15_000);
    expect([
      await run.api("STREAM.DELETE.S"),
      await run.api("STREAM.UPDATE.S", { name: "S", ...off }),
      await run.api("STREAM.DELETE.S"),
    ]).toEqual([refused, "ok", "ok"]);
  });
});

test.each(["standalone", "R1"])("an offline stream keeps the end of its protection: %s", (kind) => {
  const run = new Deployment(kind);
  const { cluster } = run;
  return run.play(async () => {
    await run.stream("CREATE", { retention: "interest", ...on });
    await run.consumer("c", { durable_name: "c" });
    await run.fill("S.a");
    await cluster.pause(3000);
    for (const at of cluster.alive) {
      await cluster.stop(at);
      const { disk } = cluster.machine(at);
      for (const [path, { length }] of disk.files()) {
        if (path.endsWith("/consumers/c/meta")) {
          using file = disk.openFile(path, "update");
          file.write(new Uint8Array(length).fill(1), 0, length, 0);
        }
      }
      cluster.start(at);
    }
    await cluster.pause(8000);
    expect(await run.api("STREAM.INFO.S")).toContain("stream is offline");
    expect(await run.api("STREAM.DELETE.S")).toEqual(refused);
    expect(await run.stream("UPDATE", { retention: "interest", max_msgs: 1, ...off })).not.toBe(
      "ok",
    );
    expect(await run.stream("UPDATE", { retention: "interest", ...off })).toBe("ok");
    expect(await run.api("CONSUMER.DELETE.S.c")).toBe("ok");
    expect((await run.info()).config).toMatchObject(off);
    await run.restart();
    expect((await run.info()).config).toMatchObject(off);
  });
});

test("a protected stream can be deleted while the disk is full", () => {
  const run = new Deployment("standalone");
  return run.play(async () => {
    await run.stream("CREATE", on);
    const { disk } = run.cluster.machine(0);
    disk.capacity = disk.capacity - disk.space().free + 100_000;
    for (let count = 0; count < 100 && (await run.send("S.a", "x".repeat(10_000))) === "ok";) {
      count++;
    }
    expect(await run.send("S.a", "x".repeat(10_000))).not.toBe("ok");
    expect([
      await run.api("STREAM.UPDATE.S", { name: "S", ...off }),
      await run.api("STREAM.DELETE.S"),
    ]).toEqual(["ok", "ok"]);
  });
});

test("the system account purges an account and its protected streams", () => {
  const run = new Deployment("R3");
  return run.play(async () => {
    await run.stream("CREATE", on);
    const reply = await run.cluster.administrator(0).request("$JS.API.ACCOUNT.PURGE.$G", "");
    expect(reply?.body).toContain('"initiated":true');
    expect(await run.api("STREAM.INFO.S")).toBe("404 stream not found");
  });
});

test("a rule can demand the key, which MQTT's streams refuse", () => {
  const requiredGuarantees = [{ account: null, streams: ["*"], guarantees: ["protection"] }];
  const run = new Deployment("standalone", { requiredGuarantees });
  const demanded = expect.stringContaining("demand protection of this stream");
  return run.play(async () => {
    expect([
      await run.stream("CREATE", {}),
      await run.stream("CREATE", on),
      await run.stream("UPDATE", off),
      await run.api("STREAM.UPDATE.S", { name: "S", ...off }),
      await run.stream("CREATE", { subjects: ["m"], ...on }, "$MQTT_rmsgs"),
      await run.stream("CREATE", { subjects: ["m"] }, "$MQTT_log"),
      await run.stream("UPDATE", { subjects: ["m"], ...on }, "$MQTT_log"),
    ]).toEqual([
      ...[demanded, "ok", demanded, demanded],
      ...[expect.stringContaining("MQTT manages"), "ok", expect.stringContaining("MQTT manages")],
    ]);
  });
});
