// Provides a journal with several groups whose logs are randomly appended to, truncated and
// compacted. It records each group's state after every change.

import { expect } from "bun:test";
import { concatBytes } from "../../../src/base/bytes.ts";
import { checksumModule } from "../../../src/host/wasm-modules.ts";
import { type Entry, entryKind } from "../../../src/raft/entry.ts";
import { RaftLog } from "../../../src/raft/log.ts";
import { MemberStore, noState, type SavedMember } from "../../../src/raft/member-store.ts";
import type { MemberId } from "../../../src/raft/members.ts";
import { Journal } from "../../../src/replication/journal/journal.ts";
import type { Sealer } from "../../../src/storage/crypto/sealing.ts";
import type { LogDeps } from "../../../src/storage/log/log-deps.ts";
import { makeStorage } from "../../../src/storage/make-storage.ts";
import { compression } from "../../support/compression.ts";
import { KeepingLog } from "../host/keeping-log.ts";
import { SimulatedDisk } from "../host/simulated-disk.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { SimulatedTime } from "../host/simulated-time.ts";
import { ToySealer } from "../storage/toy-sealer.ts";

export const journalDirectory = "/data/raft";

function ignore(): void {
  // The output is not used.
}

/** Formats a group's saved state and log as text. */
export function pictureOf({ state, log }: SavedMember): string {
  const entries = log.from(log.snapshotPoint.index + 1, Number.POSITIVE_INFINITY);
  return JSON.stringify([state, log.snapshotPoint, entries.map(pictureOfEntry)]);
}

export function pictureOfEntry({ index, term, kind, bytes }: Entry): string {
  return `${index} ${term} ${kind} ${Bun.hash(bytes)}`;
}

interface Version {
  readonly ticket: number;
  readonly picture: string;
  readonly entries: readonly string[];
}

export class JournalStage {
  readonly random: SimulatedRandom;
  readonly time: SimulatedTime = new SimulatedTime();
  readonly #sealer: Sealer | null;
  readonly segmentBytes: number;
  disk: SimulatedDisk;
  journal: Journal;
  readonly stores: Map<string, MemberStore> = new Map();
  readonly versions: Map<string, Version[]> = new Map();
  durable = 0;
  failure: string | null = null;

  /** A third of the journals are encrypted, unless `mayEncrypt` is false. */
  constructor(seed: number, segmentBytes = 40_000, mayEncrypt = true) {
    this.segmentBytes = segmentBytes;
    this.random = new SimulatedRandom(seed);
    this.#sealer = this.random.isOne(3) && mayEncrypt ? new ToySealer() : null;
    this.disk = new SimulatedDisk({ random: this.random, timers: this.time });
    this.disk.makeDirectory("/data");
    this.disk.syncDirectoryNow("/");
    this.journal = this.#open();
    for (let left = 1 + this.random.below(4); left > 0; left--) {
      this.#begin(`group ${left}`);
    }
  }

  /** Applies a random change to a group. */
  change(): void {
    const [name, store] = this.random.pick([...this.stores]);
    const kind = this.random.below(20);
    const { log, state } = store;
    if (kind < 13) {
      for (let left = this.random.below(4); left >= 0; left--) {
        const bytes = this.#payload();
        const index = log.lastIndex + 1;
        store.append({ index, term: state.term, kind: entryKind.data, bytes });
      }
    } else if (kind < 15) {
      store.save({ term: state.term + 1, vote: `${this.random.below(9)}` as MemberId });
    } else if (kind < 17 && log.lastIndex > log.snapshotPoint.index) {
      // Simulate a leader of a new term, whose entries differ.
      store.save({ term: state.term + 1 });
      store.cut(
        log.snapshotPoint.index + 1 + this.random.below(log.lastIndex - log.snapshotPoint.index),
      );
    } else if (kind < 19) {
      const index =
        log.snapshotPoint.index + this.random.below(log.lastIndex - log.snapshotPoint.index + 1);
      store.compactTo({ index, term: log.termAt(index), members: log.membersAt(index) });
    } else {
      const index = log.lastIndex + this.random.below(5);
      store.compactTo({ index, term: state.term, members: log.members });
    }
    this.#write(name, store);
  }

  /** Appends entries of one byte to a group. */
  appendTiny(name: string, count: number): void {
    const store = this.stores.get(name);
    if (store !== undefined) {
      for (let left = count; left > 0; left--) {
        const [index, bytes] = [store.log.lastIndex + 1, Uint8Array.of(1)];
        store.append({ index, term: store.state.term, kind: entryKind.data, bytes });
      }
      this.#write(name, store);
    }
  }

  /** Compacts a group's whole log. */
  compact(name: string): void {
    const store = this.stores.get(name);
    if (store !== undefined) {
      const { lastIndex: index, lastTerm: term, members } = store.log;
      store.compactTo({ index, term, members });
      this.#write(name, store);
    }
  }

  endTurn(turnsPerRest = 6): void {
    if (this.random.isOne(turnsPerRest)) {
      this.journal.rest();
    }
    for (const name of this.journal.stragglers()) {
      const log = this.stores.get(name)?.log;
      if (log !== undefined) {
        this.journal.complete(name, log);
      }
    }
    this.journal.flush();
  }

  /** Checks that each group matches its last durable version or a later one. */
  checkWhole(): void {
    expect(this.journal.mayLackGroups).toBe(false);
    for (const [name, versions] of this.versions) {
      const durableAt = versions.findLastIndex(({ ticket }) => ticket <= this.durable);
      const saved = this.journal.found.get(name)?.saved;
      const possible = versions.slice(durableAt).map(({ picture }) => picture);
      expect(possible).toContain(saved ? pictureOf(saved) : "nothing");
    }
  }

  /** Restarts after a process kill, or after a power loss if `hasPower` is false. */
  restart(hasPower: boolean): void {
    this.time.forget();
    this.disk = hasPower ? this.disk.killProcess(this.time) : this.disk.losePower(this.time);
    this.journal = this.#open();
  }

  /** Reopens the journal in the same process after a disk failure. */
  reopen(): void {
    this.failure = null;
    this.disk.fault = () => null;
    this.journal = this.#open();
  }

  /** Continues from the recovered state. Groups that never became durable are created again. */
  resumeFromRecovered(): void {
    this.durable = 0;
    for (const name of this.stores.keys()) {
      const saved = this.journal.found.get(name)?.saved;
      if (saved) {
        this.stores.set(name, new MemberStore(saved));
        this.versions.set(name, [versionOf(0, saved)]);
      } else {
        this.#begin(name);
      }
    }
  }

  #open(): Journal {
    return new Journal(
      {
        deps: this.#deps(),
        directory: journalDirectory,
        sealer: this.#sealer,
        segmentBytes: this.segmentBytes,
      },
      {
        onDurable: (ticket) => {
          this.durable = ticket;
          this.journal.flush();
        },
        onFailed: (reason) => {
          this.failure = reason;
        },
      },
    );
  }

  #deps(): LogDeps {
    return makeStorage({
      disk: this.disk,
      clock: this.time,
      timers: this.time,
      random: this.random,
      log: new KeepingLog(),
      checksumModule: checksumModule(),
      compression,
      syncIntervalMillis: 0,
      wake: ignore,
    });
  }

  #begin(name: string): void {
    const members = { voters: ["1" as MemberId], leaving: [], learners: [] };
    const saved = { state: noState, log: new RaftLog({ index: 0, term: 0, members }) };
    const ticket = this.journal.begin(name, "1" as MemberId, saved);
    this.stores.set(name, new MemberStore(saved));
    const before = { ticket: 0, picture: "nothing", entries: [] };
    this.versions.set(name, [before, versionOf(ticket, saved)]);
  }

  #write(name: string, store: MemberStore): void {
    const changes = store.take();
    if (changes !== null) {
      const ticket = this.journal.change(name, changes);
      this.versions.get(name)?.push(versionOf(ticket, store));
    }
  }

  /** Some payloads have long runs of zeros, which look like unwritten space. */
  #payload(): Uint8Array {
    const bytes = this.random.bytes(this.random.below(30));
    return this.random.isOne(5)
      ? concatBytes([
          bytes,
          new Uint8Array(this.random.below(this.random.isOne(8) ? 40_000 : 3000)),
          bytes,
        ])
      : bytes;
  }
}

function versionOf(ticket: number, saved: SavedMember): Version {
  const { log } = saved;
  const entries = log
    .from(log.snapshotPoint.index + 1, Number.POSITIVE_INFINITY)
    .map(pictureOfEntry);
  return { ticket, picture: pictureOf(saved), entries };
}
