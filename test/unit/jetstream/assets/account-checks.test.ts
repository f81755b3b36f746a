import { expect, test } from "bun:test";
import { validateCreate, validateUpdate } from "../../../../src/jetstream/assets/account-checks.ts";
import { ConfigIndex } from "../../../../src/jetstream/assets/config-index.ts";
import {
  AccountResources,
  type AccountUsageLimits,
  noAccountLimits,
  ServerResources,
} from "../../../../src/jetstream/resources.ts";
import type { StreamConfig } from "../../../../src/jetstream/stream/config/stream-config.ts";
import { SimulatedTime } from "../../../simulation/host/simulated-time.ts";
import { crossed, tangled } from "../../../support/wildcard-lists.ts";
import { KeptLog } from "../../broker/broker-rig.ts";
import { plainConfig } from "../stream/stream-rig.ts";

/**
 * Validates the last stream in a cluster that has the others: as an update if one of them has its
 * name.
 */
function refusal(
  limits: Partial<AccountUsageLimits>,
  streams: readonly Partial<StreamConfig>[],
  isRestore = false,
): number | null {
  const server = new ServerResources({ memory: 0, file: 0 }, new KeptLog(), new SimulatedTime());
  const all = streams.map(
    (stream, at): StreamConfig => ({
      ...plainConfig,
      name: `S${at}`,
      subjects: [`s${at}`],
      ...stream,
    }),
  );
  const wanted = all.pop() ?? plainConfig;
  // A second configuration under one name is an update that is proposed and not yet applied.
  const existing = new ConfigIndex();
  const pending: StreamConfig[] = [];
  for (const config of all) {
    if (existing.configs.has(config.name)) {
      pending.push(config);
    } else {
      existing.set(config.name, config);
    }
  }
  const scope = {
    resources: new AccountResources(server, { ...noAccountLimits, ...limits }),
    isClustered: true,
    duplicateWindowLimitNanos: 0n,
    unmetRequirement: () => null,
    configOf: (name: string) => all.find((one) => one.name === name) ?? null,
    existing,
    pending,
  };
  const former = scope.configOf(wanted.name);
  const checked =
    former === null
      ? validateCreate(scope, wanted, false, isRestore)
      : validateUpdate(scope, former, wanted, false, null);
  return checked.ok ? null : checked.refusal.errCode;
}

test("a stream that is being updated counts once, with the larger reservation", () => {
  const both = [
    { name: "A", maxBytes: 10 },
    { name: "A", maxBytes: 60 },
  ];
  expect(refusal({ maxStorage: 100, maxStreams: 2 }, [...both, { maxBytes: 40 }])).toBeNull();
  expect(refusal({ maxStorage: 100 }, [...both, { maxBytes: 41 }])).toBe(10047);
});

test("the size rules of a stream's own tier apply, also when an update moves it to another tier", () => {
  const R3 = {
    ...noAccountLimits,
    maxBytesRequired: true,
    storageMaxStreamBytes: 50,
    maxStreams: 1,
  };
  const limits = { tiers: { R1: noAccountLimits, R3 } };
  expect(refusal(limits, [{}])).toBeNull();
  expect(refusal(limits, [{ replicas: 3 }])).toBe(10113);
  expect(refusal(limits, [{ replicas: 3, maxBytes: 51 }])).toBe(10122);
  const fitting = { replicas: 3, maxBytes: 50 };
  expect(refusal(limits, [{ name: "A" }, { name: "A", ...fitting }])).toBeNull();
  expect(refusal(limits, [fitting, { name: "A" }, { name: "A", ...fitting }])).toBe(10027);
});

test("a stream's reservation counts once per replica", () => {
  const one = { replicas: 3, maxBytes: 30 };
  expect(refusal({ maxStorage: 100 }, [one, { maxBytes: 10 }])).toBeNull();
  expect(refusal({ maxStorage: 100 }, [one, { maxBytes: 11 }])).toBe(10047);
  expect(refusal({ maxStorage: 100, maxMemory: 5 }, [one, { storage: "memory" }])).toBeNull();
  expect(refusal({ maxMemory: 0 }, [{ storage: "memory" }])).toBe(10028);
});

test("a stream update does not count against the stream's own earlier reservation", () => {
  const before = { name: "A", maxBytes: 90 };
  expect(
    refusal({ maxStorage: 100, maxStreams: 1 }, [before, { ...before, maxBytes: 99 }]),
  ).toBeNull();
  expect(refusal({ maxStreams: 1 }, [before, {}])).toBe(10027);
});

test("each tier has its own limits, which apply per replica", () => {
  const tier = { ...noAccountLimits, maxStorage: 100, maxStreams: 1 };
  const limits = { tiers: { R1: tier, R3: tier } };
  expect(refusal(limits, [{ maxBytes: 100 }, { replicas: 3, maxBytes: 100 }])).toBeNull();
  expect(refusal(limits, [{ replicas: 3, maxBytes: 101 }])).toBe(10047);
  expect(refusal(limits, [{}, {}])).toBe(10027);
  expect(refusal(limits, [{ replicas: 5 }])).toBe(10120);
});

test("a stream is not scaled into a tier without storage, but may stay in it or leave it", () => {
  const none = { ...noAccountLimits, maxStorage: 0 };
  const [one, three] = [{ name: "A" }, { name: "A", replicas: 3 }];
  const limits = { tiers: { R1: noAccountLimits, R3: none } };
  expect(refusal(limits, [one, three])).toBe(10047);
  expect(refusal(limits, [three, { ...three, description: "changed" }])).toBeNull();
  expect(refusal(limits, [three, one])).toBeNull();
  expect(refusal({ tiers: { R1: none, R3: noAccountLimits } }, [three, one])).toBe(10047);
  const reserved = { tiers: { R1: { ...none, maxStorage: 10 }, R3: noAccountLimits } };
  expect(refusal(reserved, [{ maxBytes: 10 }, three, one])).toBeNull();
  const reservedR3 = { tiers: { R1: noAccountLimits, R3: { ...none, maxStorage: 10 } } };
  expect(refusal(reservedR3, [{ replicas: 3, maxBytes: 10 }, one, three])).toBeNull();
});

test("the totals of an account follow updates and deletions", () => {
  const index = new ConfigIndex();
  index.set("A", { ...plainConfig, name: "A", subjects: ["a"], maxBytes: 10 });
  index.set("B", { ...plainConfig, name: "B", subjects: ["b"], maxBytes: 5, storage: "memory" });
  index.set("C", { ...plainConfig, name: "C", subjects: ["c"], maxBytes: -1 });
  index.set("A", { ...plainConfig, name: "A", subjects: ["a"], maxBytes: 20, replicas: 3 });
  index.set("C", null);
  expect([...index.totals]).toEqual([
    [1, { streams: 1, memory: 5, file: 0 }],
    [3, { streams: 1, memory: 0, file: 20 }],
  ]);
});

test("many mixed wildcards are compared with those of stored and of proposed streams", () => {
  const stored = { name: "A", subjects: crossed(4000) };
  const proposed = { name: "A", subjects: crossed(4000, "x") };
  const subjects = crossed(4000, "y");
  expect(refusal({}, [stored, proposed, { subjects }])).toBeNull();
  for (const taken of ["z.2.free.r", "z.2.free.rx"]) {
    expect(refusal({}, [stored, proposed, { subjects: [...subjects, taken] }])).toBe(10065);
  }
});

test("subjects that are too costly to compare are rejected, unless the stream already has them", () => {
  const stream = { name: "A", subjects: tangled(2000) };
  const other = { name: "B", subjects: tangled(2000, "x") };
  expect(refusal({}, [stream])).toBe(10052);
  expect(refusal({}, [stream], true)).toBeNull();
  expect(refusal({}, [other, stream, { ...stream, description: "new" }])).toBeNull();
  expect(refusal({}, [{ subjects: tangled(8000) }, { subjects: tangled(500, "x") }])).toBe(10052);
});

test("the transforms of all sources share one limit, unless the stream already has them", () => {
  const subjectTransforms = tangled(4000).map((src) => ({ src, dest: "d" }));
  const sources = Array.from({ length: 4 }, (_, at) => ({
    name: `O${at}`,
    optStartSequence: 0n,
    optStartTimeNanos: null,
    filterSubject: "",
    subjectTransforms,
    external: null,
    consumer: null,
  }));
  const stream = { name: "A", sources };
  expect(refusal({}, [{ sources: sources.slice(0, 1) }])).toBeNull();
  expect(refusal({}, [stream])).toBe(10052);
  expect(refusal({}, [stream, { ...stream, description: "new" }])).toBeNull();
});
