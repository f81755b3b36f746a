import { describe, expect, test } from "bun:test";
import { unlimitedJetStream } from "../../../../src/config/options/options.ts";
import { errorOf, optionsOf } from "../loading.ts";

describe("the jetstream block", () => {
  test("is disabled unless it is configured", () => {
    for (const text of ["port: 1", "jetstream: false", "jetstream: disabled"]) {
      expect(optionsOf(text).jetStream.isEnabled).toBe(false);
    }
    expect(optionsOf("jetstream { enabled: false, store_dir: x }").jetStream).toMatchObject({
      isEnabled: false,
      storeDir: "x",
    });
    for (const text of ["jetstream: true", "jetstream: Enabled", "jetstream {}"]) {
      expect(optionsOf(text).jetStream.isEnabled).toBe(true);
    }
  });

  test("syncs every write unless an interval is set", () => {
    const syncOf = (text: string): number =>
      optionsOf(`jetstream { ${text} }`).jetStream.syncIntervalMillis;
    expect(syncOf("")).toBe(0);
    expect(syncOf("sync_interval: always")).toBe(0);
    expect(syncOf('sync_interval: "2m"')).toBe(120_000);
    expect(syncOf("sync: 500ms")).toBe(500);
  });

  test("snapshot and catch-up limits are validated but have no effect", () => {
    const text = `meta_compact: 5, meta_compact_size: 5K, meta_compact_sync: true, max_outstanding_catchup: 1GB`;
    expect(optionsOf(`jetstream { ${text} }`).jetStream).toEqual(
      optionsOf("jetstream {}").jetStream,
    );
    expect(errorOf("jetstream { meta_compact: -1 }")).toContain("a non-negative number");
  });

  test("the keys are read into their options", () => {
    const text = `jetstream {
      strict: false, store_dir: "/tmp/x", max_mem: 1GB, max_file: "10G", domain: hub, key: k, prev_key: p
      cipher: ChaCha, unique_tag: " AZ: ", max_buffered_size: 5M, max_buffered_msgs: 7, request_queue_limit: 8
      info_queue_limit: 9, max_concurrent_io: 10, scrub_rate: 2MB, balance_leaders: false, write_caching: true, extension_hint: no_extend
      status_in_metadata: false, required_guarantees: [{ streams: ["KV_*", S], guarantees: synced_writes }]
      limits {
        max_ack_pending: 1, max_ha_assets: 2, max_request_batch: 3, default_max_consumers: 11, duplicate_window: "1m"
        batch { max_inflight_per_stream: 4, max_inflight_total: 5, max_msgs: 6, timeout: 7s }
      }
    }`;
    expect(optionsOf(text).jetStream).toMatchObject({
      isEnabled: true,
      storeDir: "/tmp/x",
      isInMemory: false,
      isStrict: false,
      syncIntervalMillis: 0,
      maxMemory: 2 ** 30,
      maxStore: 10 * 2 ** 30,
      domain: "hub",
      extensionHint: "no_extend",
      key: "k",
      previousKey: "p",
      cipher: "chachapoly",
      uniqueTag: "az:",
      balancesLeaders: false,
      cachesWrites: true,
      hasStatusInMetadata: false,
      requiredGuarantees: [
        { account: null, streams: ["KV_*", "S"], guarantees: ["synced_writes"] },
      ],
      maxBufferedBytes: 5_000_000,
      maxBufferedMessages: 7,
      requestQueueLimit: 8,
      infoQueueLimit: 9,
      maxConcurrentIo: 10,
      scrubRate: 2 * 1024 * 1024,
      tieredStorage: null,
      limits: {
        maxAckPending: 1,
        maxHaAssets: 2,
        maxRequestBatch: 3,
        defaultMaxConsumers: 11,
        duplicateWindowMillis: 60_000,
        batch: {
          maxInflightPerStream: 4,
          maxInflightTotal: 5,
          maxMessages: 6,
          timeoutMillis: 7000,
        },
      },
    });
  });

  const refused: readonly (readonly [string, string])[] = [
    ["jetstream: 5", '1:0: "jetstream" takes enabled, disabled or a block, got 5'],
    ["jetstream: foo", '1:0: "jetstream" takes enabled, disabled or a block, got "foo"'],
    ["jetstream { domain: [] }", '1:12: "domain" takes a string, got a list'],
    ["jetstream { strict: 5 }", '1:12: "strict" takes true or false, got 5'],
    ['jetstream { max_mem: "abc" }', '1:12: "max_mem" takes a size like 10GB or "10G", got "abc"'],
    [
      'jetstream { max_file: "10X" }',
      '1:12: "max_file" takes a size like 10GB or "10G", got "10X"',
    ],
    ["jetstream { cipher: foo }", '1:12: "cipher" takes chacha, chachapoly or aes, got "foo"'],
    ["jetstream { limits: 5 }", '1:12: "limits" takes a block of limits, got a number'],
    ["jetstream { limits { foo: 1 } }", '1:21: unknown field "foo"'],
    ["jetstream { limits { batch { foo: 1 } } }", '1:29: unknown field "foo"'],
    [
      "jetstream { max_concurrent_io: 3 }",
      '1:12: "max_concurrent_io" takes a number from 4 to 8192, got 3',
    ],
    ["jetstream { foo: 1 }", '1:12: unknown field "foo"'],
    ["store_dir: a\njetstream { store_dir: b }", "2:13: Duplicate 'store_dir' configuration"],
    [
      "accounts { A { jetstream { max_mem: x } } }",
      '1:27: "max_mem" takes a number or a size like 10GB, got "x"',
    ],
    ["accounts { A { jetstream { foo: x } } }", '1:27: unknown field "foo"'],
  ];
  test.each(refused)("%j is refused", (text, what) => {
    expect(errorOf(text)).toBe(`t.conf:${what}`);
  });
});

describe("an account's streams", () => {
  test("are off, on, or on with limits", () => {
    const of = (value: string): unknown =>
      optionsOf(`accounts { A { jetstream: ${value} } }`).accounts[0]?.jetStream;
    expect(of("disabled")).toBeNull();
    expect(of("false")).toBeNull();
    expect(of("enabled")).toEqual(unlimitedJetStream);
    expect(
      of("{ mem: 1K, disk: 2K, streams: 3, consumers: 4, max_bytes: true, max_ack_pending: 5 }"),
    ).toEqual({
      ...unlimitedJetStream,
      maxMemory: 1000,
      maxStore: 2000,
      maxStreams: 3,
      maxConsumers: 4,
      maxBytesRequired: true,
      maxAckPending: 5,
    });
    expect(of("{ cluster_traffic: owner }")).toMatchObject({ clusterTraffic: "owner" });
  });
});
