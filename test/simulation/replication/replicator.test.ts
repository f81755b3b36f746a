// Tests replicas of a key-value store on simulated machines, step by step: normal operation and
// recovery from failures.

import { expect, test } from "bun:test";
import { shares } from "../../../src/base/scheduler.ts";
import { maxStepEntries } from "../../../src/raft/apply-pace.ts";
import { maxSliceEntries } from "../../../src/raft/apply-slices.ts";
import { type MemberId, noMember } from "../../../src/raft/members.ts";
import { Simulation } from "../host/simulation.ts";
import { encodePut } from "./key-value-state.ts";
import { ReplicatedServer } from "./replicated-server.ts";

const addresses = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];

class Trio {
  readonly simulation: Simulation;
  readonly servers: readonly ReplicatedServer[];

  constructor(seed: number) {
    this.simulation = new Simulation(seed);
    this.servers = addresses.map(
      (address) => new ReplicatedServer(this.simulation, address, addresses),
    );
    for (const server of this.servers) {
      server.begin();
    }
    this.found("numbers");
  }

  found(group: string): void {
    const ids = this.servers.map(({ running }) => running?.replicator.newReplica() as MemberId);
    this.servers.forEach((server, at) => {
      server.place(group, ids[at] as MemberId, ids);
    });
  }

  advance(millis: number): void {
    this.simulation.time.advance(millis);
  }

  leader(group = "numbers"): ReplicatedServer {
    const leading = this.servers.filter(
      ({ running }) => (running?.states.get(group)?.leadingTerm ?? 0) > 0,
    );
    expect(leading).toHaveLength(1);
    return leading[0] as ReplicatedServer;
  }

  put(key: string, value: string, group = "numbers"): void {
    const index = this.leader(group).group(group)?.propose(encodePut({ key, value }));
    expect(index).toBeNumber();
  }

  values(key: string, group = "numbers"): readonly (string | undefined)[] {
    return this.servers.map(({ running }) => running?.states.get(group)?.values.get(key));
  }
}

test("a write on the leader is replicated to all servers", () => {
  const trio = new Trio(1);
  trio.advance(3000);
  trio.put("one", "1");
  trio.advance(300);
  expect(trio.values("one")).toEqual(["1", "1", "1"]);
});

test("many groups share one sync and one frame per turn", () => {
  const trio = new Trio(3);
  const groups = Array.from({ length: 40 }, (_, at) => `group ${at}`);
  for (const group of groups) {
    trio.found(group);
  }
  trio.advance(5000);
  const syncs = (): number =>
    trio.servers.reduce((sum, { running }) => sum + (running?.storage.group.syncs ?? 0), 0);
  const before = syncs();
  for (const group of groups) {
    trio.put("one", "1", group);
  }
  trio.advance(500);
  for (const group of groups) {
    expect(trio.values("one", group)).toEqual(["1", "1", "1"]);
  }
  // The leaders are on three servers: each writes for its own groups, and for those of the two
  // others.
  expect(syncs() - before).toBeLessThan(20);
});

test("a continuously written group sends its replicas one frame per disk write", () => {
  const trio = new Trio(6);
  trio.advance(3000);
  const leader = trio.leader();
  const syncs = (): number => leader.running?.storage.group.syncs ?? 0;
  const before = syncs();
  let frames = 0;
  trio.simulation.network.onBytes = (_, to, from) => {
    frames += from.address === leader.address && to.address !== leader.address ? 1 : 0;
  };
  for (let value = 0; value < 500; value++) {
    trio.put("one", `${value}`);
    trio.advance(1);
  }
  // Heartbeats go to both followers, and the final commit index is sent in a separate frame.
  const beats = 2 * 5;
  expect(syncs() - before).toBeLessThan(200);
  expect(frames).toBeLessThanOrEqual(2 * (syncs() - before) + beats);
  trio.advance(500);
  expect(trio.values("one")).toEqual(["499", "499", "499"]);
});

test("idle groups write nothing and send nothing", () => {
  const trio = new Trio(4);
  for (let left = 40; left > 0; left--) {
    trio.found(`group ${left}`);
  }
  trio.advance(20_000);
  const syncs = trio.servers.map(({ running }) => running?.storage.group.syncs);
  let bytes = 0;
  trio.simulation.network.onBytes = (chunk) => {
    bytes += chunk.length;
  };
  trio.advance(10_000);
  expect(trio.servers.map(({ running }) => running?.storage.group.syncs)).toEqual(syncs);
  // Heartbeats are sent per pair of servers, regardless of the number of groups.
  expect(bytes).toBeLessThan(10 * 5 * 6 * 20);
});

/**
 * Writes an entry of about 1 KiB each second, and returns the lengths of the running servers' logs.
 */
function writeSlowly(trio: Trio, seconds: number): readonly number[] {
  for (let second = 0; second < seconds; second++) {
    trio.put("one", `${second}`.padEnd(1000));
    trio.advance(1000);
  }
  return trio.servers
    .flatMap((server) => server.group("numbers")?.log ?? [])
    .map((log) => log.lastIndex - log.snapshotPoint.index);
}

test("a log with light traffic keeps about one to two minutes of entries, unless a member is down", () => {
  const trio = new Trio(4);
  trio.advance(3000);
  const isRecent = (length: number): boolean => length >= 59 && length <= 140;
  expect(writeSlowly(trio, 200).map(isRecent)).toEqual([true, true, true]);
  const absent = trio.servers.find((server) => server !== trio.leader());
  absent?.end(true);
  expect(writeSlowly(trio, 200).map((length) => length >= 200)).toEqual([true, true]);
  absent?.begin();
  expect(writeSlowly(trio, 130).map(isRecent)).toEqual([true, true, true]);
}, 60_000);

test("a leadership transfer leaves the group leaderless for less than 250 ms", () => {
  const trio = new Trio(5);
  trio.advance(3000);
  const old = trio.leader();
  old.group("numbers")?.transferLeadership();
  trio.advance(250);
  expect(trio.leader()).not.toBe(old);
  trio.put("one", "1");
  trio.advance(100);
  expect(trio.values("one")).toEqual(["1", "1", "1"]);
});

test("a leader whose process was suspended is no longer leader when it resumes", () => {
  const trio = new Trio(6);
  trio.advance(3000);
  const old = trio.leader();
  old.running?.pause.begin();
  trio.advance(4000);
  const reads: boolean[] = [];
  old.group("numbers")?.read((isGood) => reads.push(isGood));
  old.running?.pause.end();
  trio.advance(1000);
  expect(reads).toEqual([false]);
  expect(trio.leader()).not.toBe(old);
});

test("a full disk fails a server's replica, which recovers once space is available", () => {
  const trio = new Trio(7);
  trio.advance(3000);
  const full = trio.leader();
  const { disk } = full.machine;
  disk.capacity = disk.space().total - disk.space().free;
  // The value exceeds the space that the journal has reserved.
  trio.put("one", "1".repeat(200_000));
  trio.advance(4000);
  expect(full.running?.states.get("numbers")?.fault).toContain("no space");
  trio.put("two", "2");
  trio.advance(300);
  disk.capacity = Number.MAX_SAFE_INTEGER;
  trio.advance(8000);
  expect(trio.values("two")).toEqual(["2", "2", "2"]);
});

test("a replica that is removed during a disk failure blocks nothing afterwards", () => {
  const trio = new Trio(9);
  trio.found("other");
  trio.advance(3000);
  const [server] = trio.servers;
  const disk = server?.machine.disk;
  if (server === undefined || disk === undefined) {
    throw new Error("there are three servers");
  }
  disk.fault = (action) => (action === "write" ? "EIO" : null);
  trio.put("one", "1");
  trio.advance(1000);
  server.running?.replicator.remove("other", () => undefined);
  disk.fault = () => null;
  trio.advance(8000);
  trio.put("two", "2");
  trio.advance(500);
  expect(trio.values("two")).toEqual(["2", "2", "2"]);
});

test("a lost state is restored from a snapshot when the log is not sufficient", () => {
  const trio = new Trio(8);
  trio.advance(3000);
  for (let at = 0; at < 100; at++) {
    trio.put(`key ${at}`, String(at));
    trio.advance(20);
  }
  // Idle logs are trimmed completely.
  trio.advance(30_000);
  const [server] = trio.servers;
  server?.end(true);
  server?.machine.disk.remove("/data/state/numbers");
  server?.begin();
  trio.advance(5000);
  expect(trio.values("key 7")).toEqual(["7", "7", "7"]);
});

test("a killed leader is replaced within 700 ms, and catches up after it restarts", () => {
  const trio = new Trio(2);
  trio.advance(3000);
  trio.put("one", "1");
  trio.advance(300);
  const old = trio.leader();
  old.end(true);
  trio.advance(700);
  trio.put("two", "2");
  trio.advance(300);
  old.begin();
  trio.advance(2000);
  expect(trio.values("one")).toEqual(["1", "1", "1"]);
  expect(trio.values("two")).toEqual(["2", "2", "2"]);
});

/**
 * Proposes a burst whose every step uses up the time of a turn. Returns the entries that each
 * server applies in each turn.
 */
function slowBurst(trio: Trio, count: number): ReadonlyMap<ReplicatedServer, number[]> {
  const { time } = trio.simulation;
  trio.advance(3000);
  const turns = new Map(trio.servers.map((server) => [server, [] as number[]]));
  for (const [server, applied] of turns) {
    let inTurn = 0;
    const onApplied = ({ length }: readonly unknown[]): void => {
      if (inTurn === 0 && length > 0) {
        time.endOfTurn(() => {
          applied.push(inTurn);
          inTurn = 0;
        });
      }
      inTurn += length;
      time.spend(shares.replication.maxMillis);
    };
    Object.assign(server.running?.states.get("numbers") ?? {}, { onApplied });
  }
  for (let value = 1; value <= count; value++) {
    trio.put("one", `${value}`);
  }
  return turns;
}

test("the leader and its followers spread a burst that is slow to apply over several turns", () => {
  const trio = new Trio(1);
  const turns = slowBurst(trio, 3 * maxStepEntries);
  trio.advance(1000);
  expect([...turns.values()]).toEqual(addresses.map(() => new Array(3).fill(maxStepEntries)));
});

test("a leader applies entries that commit together in one turn", () => {
  const trio = new Trio(1);
  const turns = slowBurst(trio, 3 * maxStepEntries);
  const group = trio.leader().group("numbers");
  group?.commitTogether(group.applied + 2, group.log.lastIndex - 1);
  trio.advance(1000);
  expect(turns.get(trio.leader())).toEqual([3 * maxStepEntries - 1, 1]);
});

test("a leader that transfers its leadership postpones no entry", () => {
  const trio = new Trio(1);
  const turns = slowBurst(trio, 3 * maxStepEntries);
  const leader = trio.leader();
  leader.group("numbers")?.transferLeadership(noMember);
  trio.advance(1000);
  expect(trio.leader() === leader).toBe(false);
  expect(turns.get(leader)).toEqual([3 * maxStepEntries]);
});

test("restarted replicas apply their logs in slices, and offer no snapshot between them", () => {
  const trio = new Trio(1);
  trio.advance(3000);
  const slices = trio.servers.map((server) => {
    const taken: [entries: number, offersSnapshot: boolean][] = [];
    // An unsaved state keeps the whole log.
    Object.assign(server.running?.states.get("numbers") ?? {}, { makeDurable: () => undefined });
    server.onState = (name, state) => {
      state.onApplied = ({ length }) =>
        length > 0 && taken.push([length, server.group(name)?.currentSnapshotPoint() !== null]);
    };
    return taken;
  });
  const count = 2.5 * maxSliceEntries;
  for (let value = 1; value <= count; value++) {
    trio.put("one", `${value}`);
  }
  trio.advance(1000);
  for (const server of trio.servers) {
    server.end(true);
    server.begin();
  }
  trio.advance(5000);
  expect(trio.values("one")).toEqual(addresses.map(() => `${count}`));
  for (const taken of slices) {
    expect(Math.max(...taken.map(([entries]) => entries))).toBe(maxSliceEntries);
    expect(taken.map(([, offersSnapshot]) => offersSnapshot)).toEqual([false, false, true]);
  }
});
