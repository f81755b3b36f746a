import { describe, expect, test } from "bun:test";
import type { ConsumerConfig } from "../../../src/jetstream/consumer/config/consumer-config.ts";
import { noAccountLimits } from "../../../src/jetstream/resources.ts";
import type { StateJournal } from "../../../src/jetstream/store/state-journal.ts";
import { encodeStreamDescription } from "../../../src/jetstream/stream/config/stream-config-json.ts";
import { EngineRig } from "./engine-rig.ts";
import { plainConfig } from "./stream/stream-rig.ts";

const encoder = new TextEncoder();
const location = { account: "A", stream: "S" };

function texts(messages: readonly { readonly body: Uint8Array }[]): readonly object[] {
  return messages.map(({ body }) => JSON.parse(new TextDecoder().decode(body)));
}

describe("streams of an account", () => {
  test("a create request is answered once the configuration is durable, and the stream accepts messages before that", () => {
    const rig = new EngineRig().start();
    rig.stores.delaysWrites = true;
    const made = rig.create({});
    expect(made.isDone).toBe(false);
    rig.client().publish("s.early", "x");
    rig.turn();
    expect(rig.stream("S").access.store.state.messages).toBe(1);
    rig.stores.release();
    expect(made).toMatchObject({ isDone: true, failure: null });
  });

  test("during creation, an identical request gets the same stream and a different one is rejected", () => {
    const rig = new EngineRig().start();
    rig.stores.delaysWrites = true;
    const first = rig.create({});
    const same = rig.create({});
    const other = rig.create({ maxMessages: 5 });
    rig.stores.release();
    rig.turn();
    expect(first.value).toBe(rig.stream("S"));
    expect(same.value).toBe(rig.stream("S"));
    expect(other.failure).toMatchObject({ errCode: 10058 });
  });

  test("a configuration that cannot be written leaves no stream and frees the name", async () => {
    const rig = new EngineRig().start();
    rig.stores.refusal = "the disk says no";
    const creation = rig.create({});
    await settled(rig);
    expect(creation.failure).toMatchObject({
      errCode: 10049,
      description: "error creating store for stream",
    });
    expect(rig.account().stream("S")).toBeNull();
    rig.stores.refusal = null;
    expect(rig.create({}).failure).toBeNull();
  });

  test("streams cannot have overlapping subjects, even after an update", () => {
    const rig = new EngineRig().start();
    rig.create({});
    expect(rig.create({ name: "T", subjects: ["s.1"] }).failure).toMatchObject({ errCode: 10065 });
    rig.create({ name: "T", subjects: ["t.>"] });
    const update = rig.update("T", { subjects: ["t.>", "s.*"] });
    expect(update.failure).toMatchObject({ errCode: 10065 });
    expect(rig.update("S", { subjects: ["u"] }).failure).toBeNull();
    expect(rig.update("T", { subjects: ["t.>", "s.*"] }).failure).toBeNull();
  });

  test("switching to interest retention keeps only the messages that existing consumers need", () => {
    const rig = new EngineRig().start();
    for (const name of ["S", "T"]) {
      const subjects = [`${name}.>`];
      rig.create({ name, subjects });
      rig.client().publish(`${name}.1`, "x");
      rig.turn();
      if (name === "T") {
        rig.addConsumer(name, { durable: "C" });
      }
      expect(rig.update(name, { subjects, retention: "interest" }).failure).toBeNull();
      rig.turn();
    }
    expect(rig.stream("S").access.store.state).toMatchObject({ messages: 0, firstSequence: 2 });
    expect(rig.stream("T").access.store.state.messages).toBe(1);
  });

  test("while an update is being persisted, the subjects of both configurations stay reserved", () => {
    const rig = new EngineRig().start();
    rig.create({});
    rig.stores.delaysWrites = true;
    const update = rig.update("S", { subjects: ["u"] });
    expect(update.isDone).toBe(false);
    const wanted = { name: "T", subjects: ["u"] };
    expect(rig.create(wanted).failure).toMatchObject({ errCode: 10065 });
    const former = { name: "T", subjects: ["s.1"] };
    expect(rig.create(former).failure).toMatchObject({ errCode: 10065 });
    rig.stores.release();
    expect(update.failure).toBeNull();
    expect(rig.create(former).failure).toBeNull();
    rig.stores.refusal = "the disk says no";
    expect(rig.update("S", { subjects: ["v"] }).failure).toMatchObject({ errCode: 10069 });
    expect(rig.stream("S").access.config.subjects).toEqual(["u"]);
  });

  test("a deleted stream's name can be reused once its files are removed", async () => {
    const rig = new EngineRig().start();
    rig.create({});
    rig.client().publish("s.1", "x");
    rig.turn();
    rig.stores.delaysWrites = true;
    const removed = rig.remove("S");
    const again = rig.create({});
    await settled(rig);
    expect([removed.isDone, again.isDone]).toEqual([false, false]);
    rig.stores.release();
    await settled(rig);
    expect(removed).toMatchObject({ isDone: true, failure: null });
    expect(again).toMatchObject({ isDone: true, failure: null });
    expect(rig.stream("S").access.store.state.messages).toBe(0);
  });

  test("stream events are published as advisories to subscribers", async () => {
    const rig = new EngineRig({ A: {} }, { domain: "hub" }).start();
    const heard = rig.heard("$JS.EVENT.ADVISORY.STREAM.>");
    rig.create({});
    rig.update("S", { maxMessages: 5 });
    rig.remove("S");
    await settled(rig);
    expect(texts(heard)).toMatchObject(
      ["create", "modify", "delete"].map((action) => ({
        type: "io.nats.jetstream.advisory.v1.stream_action",
        stream: "S",
        action,
        domain: "hub",
      })),
    );
  });
});

test("a KV put with the domain prefix reaches the bucket", () => {
  const rig = new EngineRig({ A: {} }, { domain: "hub" }).start();
  rig.create({ name: "KV_B", subjects: ["$KV.B.>"] });
  const heard = rig.heard("answer");
  rig.client().publish("$JS.hub.API.$KV.B.key", "value", { reply: "answer" });
  rig.turn();
  expect(texts(heard)).toMatchObject([{ stream: "KV_B", seq: 1 }]);
  expect(rig.stream("KV_B").access.store.subjectTotals("$KV.B.key")?.messages).toBe(1);
});

describe("limits", () => {
  test("an account cannot exceed its maximum number of streams", () => {
    const rig = new EngineRig({ A: { maxStreams: 1 } }).start();
    rig.create({});
    const second = rig.create({ name: "T", subjects: ["t"] });
    expect(second.failure).toMatchObject({ errCode: 10027 });
    expect(rig.create({}).failure).toBeNull();
  });

  test("a stream's max_bytes is reserved in the account and in the server", () => {
    const rig = new EngineRig({ A: { maxStorage: 1000 } }, { maxMemory: 2000 }).start();
    expect(rig.create({ maxBytes: 600 }).failure).toBeNull();
    const file = { name: "T", subjects: ["t"], maxBytes: 600 };
    expect(rig.create(file).failure).toMatchObject({ errCode: 10047 });
    expect(rig.update("S", { maxBytes: 1001 }).failure).toMatchObject({ errCode: 10047 });
    expect(rig.update("S", { maxBytes: 1000 }).failure).toBeNull();
    const memory = { ...file, storage: "memory", maxBytes: 2001 } as const;
    expect(rig.create(memory).failure).toMatchObject({ errCode: 10028 });
    expect(rig.account().usage()).toMatchObject({ streams: 1, reservedStorage: 1000 });
    expect(rig.engine.resources.reserved.file).toBe(1000);
  });

  test("a publish beyond the account's storage limit is rejected until space is freed", async () => {
    const rig = new EngineRig({ A: { maxStorage: 100 } }).start();
    rig.create({});
    const heard = rig.heard("answer");
    const publish = (): object => {
      rig.client().publish("s.1", "x".repeat(50), { reply: "answer" });
      rig.turn();
      return texts(heard).at(-1) ?? {};
    };
    expect(publish()).toEqual({ stream: "S", seq: 1 });
    expect(publish()).toMatchObject({ error: { err_code: 10002 } });
    expect(rig.account().usage().storage).toBe(83);
    rig.stream("S").access.purge({ filter: "", sequence: 0, keep: 0 }, () => undefined);
    rig.turn();
    expect(publish()).toMatchObject({ stream: "S" });
    rig.remove("S");
    await settled(rig);
    expect(rig.account().usage().storage).toBe(0);
    expect(rig.engine.resources.used.file).toBe(0);
  });

  test("startup fails if the accounts together reserve more than the server has", () => {
    const rig = new EngineRig(
      { A: { maxMemory: 600 }, B: { maxMemory: 600 } },
      { maxMemory: 1000 },
    );
    expect(() => rig.start()).toThrow("insufficient memory resources available");
  });

  test("an account without JetStream gets an error", () => {
    const rig = new EngineRig({ A: null }).start();
    expect(rig.create({}).failure).toMatchObject({ errCode: 10039 });
  });
});

describe("consumers of a stream", () => {
  test("can be created, created again with the same configuration, and updated", () => {
    const rig = new EngineRig().start();
    rig.create({});
    const made = rig.addConsumer("S", {});
    expect(made).toMatchObject({ isDone: true, failure: null });
    expect(rig.addConsumer("S", {}, "create").value).toBe(made.value);
    const other = rig.addConsumer("S", { maxAckPending: 5 }, "create");
    expect(other.failure).toMatchObject({ errCode: 10148 });
    expect(rig.addConsumer("S", { maxAckPending: 5 }, "update").failure).toBeNull();
    expect(rig.stream("S").consumer("C")?.config.maxAckPending).toBe(5);
    const missing = rig.addConsumer("S", { durable: "D", name: "D" }, "update");
    expect(missing.failure).toMatchObject({ errCode: 10149 });
  });

  test("cannot exceed the stream's and the account's maximum", () => {
    const rig = new EngineRig({ A: { maxConsumers: 1 } }).start();
    rig.create({});
    rig.addConsumer("S", {});
    const second = rig.addConsumer("S", { durable: "D", name: "D" });
    expect(second.failure).toMatchObject({ errCode: 10026 });
  });

  test.each([
    ["the stream", {}, { maxConsumers: 1 }, {}],
    ["the account", { maxConsumers: 1 }, {}, {}],
    ["the server", {}, {}, { defaultMaxConsumers: 1 }],
  ])("of mirrors and sources are created at the maximum of %s", (_, account, stream, server) => {
    const rig = new EngineRig({ A: account }, server).start();
    rig.create(stream);
    rig.addConsumer("S", {});
    const direct = { durable: "", name: "M", direct: true, deliverSubject: "copy" };
    expect(rig.addConsumer("S", direct).failure).toBeNull();
    expect(rig.addConsumer("S", { durable: "A", name: "A", sourcing: true }).failure).toBeNull();
    const second = rig.addConsumer("S", { durable: "D", name: "D" });
    expect(second.failure).toMatchObject({ errCode: 10026 });
  });

  test("are limited by the server's default if neither stream nor account sets a maximum", () => {
    const rig = new EngineRig({ A: {} }, { defaultMaxConsumers: 1 }).start();
    rig.create({});
    rig.create({ name: "T", subjects: ["t.>"], maxConsumers: 2 });
    const second = { durable: "D", name: "D" };
    expect(rig.addConsumer("S", {}).failure).toBeNull();
    expect(rig.addConsumer("S", second).failure).toMatchObject({ errCode: 10026 });
    expect(rig.addConsumer("T", {}).failure).toBeNull();
    expect(rig.addConsumer("T", second).failure).toBeNull();
  });

  test("prevent the stream's consumer limits from being lowered below their settings", () => {
    const rig = new EngineRig().start();
    rig.create({});
    rig.addConsumer("S", { maxAckPending: 500 });
    rig.addConsumer("S", { durable: "B", name: "B", maxAckPending: 500 });
    const consumerLimits = { inactiveThresholdNanos: 0n, maxAckPending: 100 };
    expect(rig.update("S", { consumerLimits }).failure).toMatchObject({
      errCode: 10069,
      description: "change to limits violates consumers: B, C",
    });
  });

  test("are created idempotently", () => {
    const rig = new EngineRig().start();
    rig.create({});
    const repeated = (config: Partial<ConsumerConfig>): number | undefined => {
      expect(rig.addConsumer("S", config, "create").failure).toBeNull();
      return rig.addConsumer("S", config, "create").failure?.errCode;
    };
    expect(repeated({ durable: "D", name: "D" })).toBeUndefined();
    expect(repeated({ durable: "", name: "E" })).toBeUndefined();
    const lifetime = { inactiveThresholdNanos: 5_000_000_000n };
    expect(repeated({ durable: "", name: "F", ...lifetime })).toBeUndefined();
    expect(rig.addConsumer("S", { durable: "", name: "E" }).failure).toBeNull();
  });

  test("an update that adds or omits the durable name sets no inactive threshold", () => {
    const rig = new EngineRig().start();
    rig.create({});
    const threshold = (config: Partial<ConsumerConfig>): bigint | undefined => {
      const { failure, value } = rig.addConsumer("S", { name: "E", ...config });
      expect(failure).toBeNull();
      return value?.config.inactiveThresholdNanos;
    };
    expect(threshold({ durable: "", inactiveThresholdNanos: 1_000_000_000n })).toBe(1_000_000_000n);
    expect(threshold({ durable: "E" })).toBe(0n);
    expect(threshold({ durable: "" })).toBe(0n);
    expect(threshold({ durable: "E" })).toBe(0n);
  });

  test("an unused ephemeral consumer is deleted", async () => {
    const rig = new EngineRig().start();
    rig.create({});
    rig.addConsumer("S", { durable: "", name: "E", inactiveThresholdNanos: 1_000_000_000n });
    expect(rig.stream("S").consumerCount).toBe(1);
    rig.time.advance(3000);
    await settled(rig);
    expect(rig.stream("S").consumerCount).toBe(0);
  });
});

describe("after a restart", () => {
  test("file streams and durable consumers are restored, and in-memory ones are not", async () => {
    const rig = new EngineRig().start();
    rig.create({});
    rig.create({ name: "M", subjects: ["m"], storage: "memory" });
    rig.addConsumer("S", {});
    rig.client().publish("s.1", "x");
    rig.turn();
    await rig.restart();
    expect(rig.isReady).toBe(true);
    expect(rig.stream("S").access.store.state.messages).toBe(1);
    expect(rig.stream("S").consumer("C")?.status().pending).toBe(1);
    expect(rig.account().stream("M")).toBeNull();
    expect(rig.account().usage().storage).toBeGreaterThan(0);
    rig.client().publish("s.2", "y");
    rig.turn();
    expect(rig.stream("S").access.store.state.messages).toBe(2);
  });

  test("an asset that is unreadable or needs a higher API level stays offline without affecting others", async () => {
    const rig = new EngineRig().start();
    rig.create({});
    const newer = { ...plainConfig, name: "N", metadata: { "_nats.req.level": "9" } };
    const done = (): void => undefined;
    const level = encodeStreamDescription({ config: newer, createdNanos: 5n });
    rig.stores.describeStream({ account: "A", stream: "N" }, level, done);
    rig.stores.describeStream({ account: "A", stream: "X" }, encoder.encode("{oops"), done);
    const unknown = '{"created":"2026-01-01T00:00:00Z","config":{"name":"U","fancy":1}}';
    rig.stores.describeStream({ account: "A", stream: "U" }, encoder.encode(unknown), done);
    rig.turn();
    await rig.restart();
    expect(rig.stream("S").offlineReason).toBe("");
    expect(rig.stream("N").offlineReason).toBe(
      "unsupported - required API level: 9, current API level: 5",
    );
    expect(rig.stream("U").offlineReason).toContain('unknown field "fancy"');
    expect(rig.stream("X").offlineReason).toContain("decoding error");
    const asked = rig.addConsumer("N", {});
    expect(asked.failure).toMatchObject({ errCode: 10194 });
  });

  test("an unsupported consumer takes its stream offline", async () => {
    const rig = new EngineRig().start();
    rig.create({});
    rig.stores.describeConsumer(location, "C", encoder.encode("{}"), () => undefined);
    rig.turn();
    await rig.restart();
    expect(rig.stream("S").offlineReason).toBe('stopped - unsupported consumer "C"');
    expect(rig.stream("S").consumer("C")?.offlineReason).not.toBe("");
  });

  test("streams of accounts that are not served stay on disk", async () => {
    const rig = new EngineRig({ A: {}, B: {} }).start();
    rig.create({}, "B");
    rig.limits = { A: rig.limits["A"] ?? null, B: null };
    await rig.restart();
    expect(rig.engine.account("B")?.stream("S")).toBeNull();
    expect(rig.stores.find()).toHaveLength(1);
    rig.limits = { A: rig.limits["A"] ?? null, B: rig.limits["A"] ?? null };
    await rig.engine.applyTenants(() => rig.tenants());
    expect(rig.engine.account("B")?.stream("S")?.offlineReason).toBe("");
  });
});

describe("account changes at run time", () => {
  test("leave assets that are being created in other accounts untouched", async () => {
    const rig = new EngineRig({ A: {}, B: null }).start();
    const asked: (string | undefined)[] = [];
    const find = rig.stores.find.bind(rig.stores);
    rig.stores.find = (account) => {
      asked.push(account);
      return find(account);
    };
    await rig.engine.applyTenants(() => rig.tenants());
    expect(asked).toEqual([]);
    rig.limits = { A: rig.limits["A"] ?? null, B: noAccountLimits };
    await rig.engine.applyTenants(() => rig.tenants());
    expect(asked).toEqual(["B"]);
  });

  test("an account that is added again waits until its old streams are closed", async () => {
    const rig = new EngineRig({ A: {} }).start();
    rig.create({});
    const before = rig.stream("S");
    const whole = rig.tenants();
    const without = whole.map((tenant) => ({ ...tenant, limits: null }));
    const off = rig.engine.applyTenants(() => without);
    const on = rig.engine.applyTenants(() => whole);
    await settled(rig);
    await Promise.all([off, on]);
    expect(rig.stream("S").offlineReason).toBe("");
    expect(before === rig.stream("S")).toBe(false);
  });

  test("a queued change reads the list of accounts when it runs", async () => {
    const rig = new EngineRig({ A: {} }).start();
    rig.create({});
    const on = rig.limits["A"] ?? null;
    const dropped = rig.engine.dropAccounts(["A"]);
    rig.limits = { A: null };
    const applied = rig.engine.applyTenants(() => rig.tenants());
    rig.limits = { A: on };
    await settled(rig);
    await Promise.all([dropped, applied]);
    expect(rig.account("A").isEnabled).toBe(true);
    expect(rig.stream("S").offlineReason).toBe("");
  });
});

describe("a storage failure", () => {
  test("is reported once, and healthy streams keep working", () => {
    const rig = new EngineRig().start();
    rig.create({});
    rig.create({ name: "T", subjects: ["t"] });
    rig.stream("S").access.store.onFailed("EIO: broken");
    rig.stream("S").access.store.onFailed("EIO: broken");
    expect(rig.engine.failures).toEqual([
      { account: "A", stream: "S", consumer: "", reason: "EIO: broken" },
    ]);
    expect(rig.outOfStorage).toBe(0);
  });

  test("an exhausted disk quota stops only the affected stream", () => {
    const rig = new EngineRig().start();
    rig.create({});
    rig.isStorageFull = false;
    rig.stream("S").access.store.onFailed("EDQUOT: disk quota exceeded");
    expect(rig.engine.failures).toHaveLength(1);
    expect(rig.outOfStorage).toBe(1);
    expect(rig.log.lines.join()).not.toContain("out of File resources");
  });

  test("a consumer journal failure is reported as a consumer failure, and the stream keeps working", () => {
    const rig = new EngineRig().start();
    rig.create({});
    const journals: StateJournal[] = [];
    const open = rig.stores.openConsumer.bind(rig.stores);
    rig.stores.openConsumer = (where, name): StateJournal => {
      const journal = open(where, name);
      journals.push(journal);
      return journal;
    };
    rig.addConsumer("S", {});
    journals[0]?.onFailed("EIO: broken");
    expect(rig.engine.failures).toEqual([
      { account: "A", stream: "S", consumer: "C", reason: "EIO: broken" },
    ]);
    expect(rig.log.lines.join("\n")).not.toContain("stopped");
    expect(rig.stream("S").failure).toBeNull();
  });

  test("a full disk requests a restart and notifies the system account", () => {
    const rig = new EngineRig().start();
    rig.create({});
    const heard = rig.heard("$JS.EVENT.ADVISORY.SERVER.OUT_OF_STORAGE", "$SYS");
    rig.stream("S").access.store.onFailed("ENOSPC: no space left on device");
    rig.turn();
    expect(rig.outOfStorage).toBe(1);
    expect(texts(heard)).toMatchObject([
      {
        type: "io.nats.jetstream.advisory.v1.server_out_of_space",
        server: "eyes",
        server_id: "NID",
        stream: "S",
        cluster: "",
      },
    ]);
  });
});

/** Lets promises settle, because closing completes asynchronously. */
async function settled(rig: EngineRig): Promise<void> {
  for (let round = 0; round < 10; round++) {
    await Promise.resolve();
    rig.turn();
  }
}
