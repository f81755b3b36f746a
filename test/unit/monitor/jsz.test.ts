import { describe, expect, test } from "bun:test";
import { MemoryStores } from "../../../src/jetstream/store/memory/memory-stores.ts";
import { type HealthzOptions, healthz } from "../../../src/monitor/pages/healthz.ts";
import { type JszOptions, jsz, jszOfAccount } from "../../../src/monitor/pages/jsz.ts";
import { varz } from "../../../src/monitor/pages/varz.ts";
import { EngineRig } from "../jetstream/engine-rig.ts";
import { FakeView } from "./fake-view.ts";
import { jetStreamStats as figures } from "./jetstream-status.ts";

const plain: JszOptions = {
  account: "",
  accounts: false,
  streams: false,
  consumers: false,
  directConsumers: false,
  config: false,
  leaderOnly: false,
  offset: 0,
  limit: 0,
  raft: false,
  streamLeaderOnly: false,
  showsOrderingKeys: false,
};

const whole: HealthzOptions = {
  account: "",
  stream: "",
  consumer: "",
  hasDetails: false,
  isEnabledOnly: false,
  isServerOnly: false,
  isMetaOnly: false,
  needsHubs: false,
  needsOperator: false,
};

function running(): { readonly view: FakeView; readonly rig: EngineRig } {
  const rig = new EngineRig({ A: { maxMemory: 100 }, B: {}, OFF: null }).start();
  rig.create({ maxBytes: 500 });
  rig.addConsumer("S", {});
  rig.client().publish("s.1", "x");
  rig.turn();
  const view = new FakeView();
  view.settings = {
    ...view.settings,
    jetStream: { ...view.settings.jetStream, isEnabled: true },
  };
  view.streams = rig.engine;
  view.jetStreamStatus = figures;
  return { view, rig };
}

function page(view: FakeView, options: Partial<JszOptions>): unknown {
  const result = jsz(view, { ...plain, ...options });
  return result.ok ? JSON.parse(JSON.stringify(result.value)) : result.refusal;
}

describe("/jsz", () => {
  test("shows the configuration and the totals", () => {
    expect(page(running().view, {})).toEqual({
      memory: 0,
      storage: 33,
      reserved_memory: 0,
      reserved_storage: 500,
      accounts: 2,
      ha_assets: 0,
      api: { level: 4, total: 7, errors: 1 },
      server_id: "NID",
      now: "2026-11-22T23:33:50.5Z",
      config: {
        max_memory: 1000,
        max_storage: 2000,
        store_dir: "/var/js",
        sync_interval: 120_000_000_000,
        sync_always: true,
        domain: "hub",
        compress_ok: true,
        strict: true,
      },
      limits: {
        max_ack_pending: 5,
        default_max_consumers: -1,
        max_duplicate_window: 1_000_000_000,
      },
      streams: 1,
      consumers: 1,
      messages: 1,
      bytes: 34,
      total: 2,
    });
  });

  test("includes the requested level of detail", () => {
    const { view } = running();
    expect(page(view, { accounts: true })).toMatchObject({
      account_details: [
        { name: "A", reserved_memory: 100, reserved_storage: 18_446_744_073_709_552_000 },
        { name: "B" },
      ],
    });
    expect(page(view, { streams: true })).toMatchObject({
      account_details: [
        { stream_detail: [{ name: "S", state: { messages: 1, consumer_count: 1 } }] },
        {},
      ],
    });
    expect(page(view, { consumers: true, config: true })).toMatchObject({
      account_details: [
        {
          stream_detail: [
            {
              config: { name: "S", max_bytes: 500 },
              consumer_detail: [{ name: "C", num_pending: 1, config: { durable_name: "C" } }],
            },
          ],
        },
        {},
      ],
    });
    expect(page(view, { raft: true })).toMatchObject({ streams_leader: 1, consumers_leader: 1 });
  });

  test("pages through accounts, or shows the one that is named", () => {
    const { view } = running();
    const names = (options: Partial<JszOptions>): unknown => {
      const body = page(view, options) as { account_details?: { name: string }[] };
      return body.account_details?.map(({ name }) => name);
    };
    expect(names({ accounts: true, offset: 1 })).toEqual(["B"]);
    expect(names({ accounts: true, limit: 1 })).toEqual(["A"]);
    expect(names({ accounts: true, limit: -1 })).toEqual(["A", "B"]);
    expect(names({ account: "B" })).toEqual(["B"]);
    expect(names({ account: "nobody", streams: true })).toBeUndefined();
  });

  test("for one account rejects an unknown account or one without JetStream", () => {
    const { view } = running();
    const importsAndExports = {
      streamExports: [],
      serviceExports: [],
      streamImports: [],
      serviceImports: [],
    };
    for (const name of ["A", "OFF"]) {
      view.accounts.set(name, {
        traffic: {
          name,
          nameTag: name,
          connections: 0,
          leafnodes: 0,
          subscriptions: 0,
          received: { messages: 0, bytes: 0 },
          sent: { messages: 0, bytes: 0 },
          slowConsumers: 0,
        },
        isSystem: false,
        hasJetStream: name === "A",
        updatedNanos: 0n,
        importsAndExports: { name, ...importsAndExports },
        mappings: [],
      });
    }
    const refusal = (account: string): unknown => {
      const result = jszOfAccount(view, { ...plain, account });
      return result.ok ? result.value : result.refusal;
    };
    expect(refusal("A")).toMatchObject({ name: "A" });
    expect(refusal("OFF")).toBe('account "OFF" not jetstream enabled');
    expect(refusal("nobody")).toBe('account "nobody" not found');
  });

  test("is part of /varz, which omits the details while JetStream is off", () => {
    expect(varz(running().view, {})).toMatchObject({
      jetstream: { config: { max_memory: 1000 }, stats: { storage: 33 }, limits: {} },
    });
    expect(varz(new FakeView(), {})).toMatchObject({ jetstream: {} });
  });
});

describe("/healthz with streams", () => {
  const ask = (view: FakeView, options: Partial<HealthzOptions> = {}): unknown => {
    const { code, body } = healthz(view, { ...whole, ...options });
    return [code, body.error ?? body.errors ?? body.status];
  };

  test("is healthy when every asset is served", () => {
    const { view } = running();
    expect(ask(view)).toEqual([200, "ok"]);
    expect(ask(view, { account: "A", stream: "S", consumer: "C" })).toEqual([200, "ok"]);
  });

  test("reports an unknown asset as not found", () => {
    const { view } = running();
    expect(ask(view, { account: "Z" })).toEqual([404, 'JetStream account "Z" not found']);
    expect(ask(view, { account: "OFF" })).toEqual([404, 'JetStream account "OFF" not found']);
    const stream = 'JetStream stream "T" not found on account "A"';
    expect(ask(view, { account: "A", stream: "T" })).toEqual([404, stream]);
    expect(ask(view, { account: "A", stream: "S", consumer: "D", hasDetails: true })).toEqual([
      404,
      [
        {
          type: "CONSUMER",
          account: "A",
          stream: "S",
          consumer: "D",
          error: 'JetStream consumer "D" not found for stream "S" on account "A"',
        },
      ],
    ]);
  });

  test("reports failed storage, and every failure with details", () => {
    const { view, rig } = running();
    rig.stream("S").access.store.onFailed("EIO: broken");
    const error = "JetStream stream 'A > S' write error: EIO: broken";
    expect(ask(view)).toEqual([503, error]);
    expect(ask(view, { account: "B" })).toEqual([200, "ok"]);
    expect(ask(view, { isEnabledOnly: true })).toEqual([200, "ok"]);
    expect(ask(view, { hasDetails: true })).toEqual([
      503,
      [{ type: "STREAM", account: "A", stream: "S", error }],
    ]);
  });

  test("waits for recovery, and for JetStream if it is configured to run", () => {
    const { view } = running();
    const engine = view.streams;
    expect(engine).not.toBeNull();
    view.streams = engine && {
      syncTimes: [],
      resources: { remote: { bytes: 0 } },
      stores: new MemoryStores({ wake: () => undefined }),
      isRecovered: false,
      context: engine.context,
      accounts: engine.accounts,
      failures: [],
      account: (name) => engine.account(name),
      directConsumersOf: (stream) => engine.directConsumersOf(stream),
    };
    view.problem = "not accepting client connections";
    expect(ask(view)).toEqual([503, "JetStream is still recovering streams"]);
    expect(ask(view, { isServerOnly: true })).toEqual([500, "not accepting client connections"]);
    view.problem = null;
    view.streams = null;
    expect(ask(view)).toEqual([503, "JetStream not enabled (10076)"]);
    expect(ask(view, { isServerOnly: true })).toEqual([200, "ok"]);
  });
});
