// One journal for all groups of a server: each turn is one write and one sync, however many groups it concerns. The next
// batch is written when the one before is durable, so that only the last can ever be torn.

import { assert } from "../../base/assert.ts";
import { newToken } from "../../base/ids.ts";
import { failureOf } from "../../base/server-error.ts";
import type { RaftLog } from "../../raft/log.ts";
import type { Changes, SavedMember } from "../../raft/member-store.ts";
import { type MemberId, nobody } from "../../raft/members.ts";
import type { Sealer } from "../../storage/crypto/sealing.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";
import { LogSync } from "../../storage/log/log-sync.ts";
import { WriteAhead } from "../../storage/log/write-ahead.ts";
import { BatchWriter } from "./batch-layout.ts";
import { JournalGroup } from "./journal-group.ts";
import { recoverJournal } from "./journal-recovery.ts";
import { encodeSegmentHead, segmentName } from "./journal-segment.ts";

/** A file that has more is followed by another. */
const segmentBytesMost = 16 * 1024 * 1024;
/** More files are not kept: what groups need of the oldest is written again. */
const segmentsMost = 8;
/** Of a batch's memory that is kept for the next; more until `rest`, since fresh pages cost more than what is copied into them. */
const bufferBytesMost = 1024 * 1024;
const busyBytesMost = 16 * 1024 * 1024;
const ownerLength = 12;

export interface JournalOptions {
  readonly deps: LogDeps;
  readonly folder: string;
  /** Of entries; who belongs to which group can be read by anybody. */
  readonly sealer: Sealer | null;
  /** Smaller ones let tests see in little what happens in large. */
  readonly segmentBytes?: number;
}

export interface JournalOwner {
  /** All changes up to this ticket survive a loss of power. */
  onDurable(ticket: number): void;
  /** Nothing more will. Called once. */
  onFailed(reason: string): void;
}

export interface FoundGroup {
  readonly member: MemberId;
  /** Null: its vote may be lost. It must not go on under this name. */
  readonly saved: SavedMember | null;
}

export class Journal {
  /** Whose journal this is: another one behind each loss of it. */
  readonly owner: string;
  readonly found: Map<string, FoundGroup> = new Map();
  /** There may have been groups that cannot be found any more. */
  readonly hasLost: boolean;
  readonly #options: JournalOptions;
  readonly #owner: JournalOwner;
  readonly #sync: LogSync;
  readonly #writer: BatchWriter;
  readonly #ahead: WriteAhead = new WriteAhead();
  readonly #groups: Map<string, JournalGroup> = new Map();
  #touched: Set<JournalGroup> = new Set();
  #segments: number[];
  #nextSegment: number;
  /** The next batch begins another file. */
  #isEnded: boolean;
  readonly #salt: bigint;
  #end: number;
  #nextBatch: number;
  #written = 0;
  /** There are too many files, and nobody was asked yet to write the rest of the oldest again. */
  #isFull = false;
  #failure: string | null = null;

  /** Throws ServerError when it cannot be read. */
  constructor(options: JournalOptions, owner: JournalOwner) {
    const { deps, folder, sealer } = options;
    this.#options = options;
    this.#owner = owner;
    this.#writer = new BatchWriter(deps.checksum, sealer);
    const recovered = recoverJournal(deps, folder, sealer);
    this.#segments = [...recovered.segments];
    this.#end = recovered.end;
    this.#nextSegment = recovered.nextSegment;
    this.#isEnded = !recovered.goesOn;
    this.hasLost = recovered.hasLost;
    this.#nextBatch = Math.max(1, recovered.nextBatch);
    this.owner = recovered.head?.owner ?? newToken(deps.random, ownerLength);
    this.#salt =
      recovered.head?.salt ?? new DataView(deps.random.bytes(8).buffer).getBigUint64(0, true);
    for (const [name, history] of recovered.groups) {
      const saved = history.restore();
      const member = history.last?.member ?? nobody;
      if (saved !== null && member !== nobody) {
        this.#groups.set(name, new JournalGroup(name, member, saved, history.place));
        this.found.set(name, { member, saved: history.isForgotten ? null : saved });
      }
    }
    if (this.#segments.length === 0) {
      this.#create();
    }
    this.#sync = new LogSync(deps, folder, {
      onSynced: (ticket) => {
        this.#onSynced(ticket);
      },
      onFailed: (reason) => {
        this.#fail(reason);
      },
    });
  }

  get failure(): string | null {
    return this.#failure;
  }

  /** What is changed now is written when the disk is done with what came before. */
  get isWriting(): boolean {
    return this.#sync.isRunning;
  }

  /** A replica that is new here. It is there when its ticket is durable. */
  begin(name: string, member: MemberId, saved: SavedMember): number {
    const group = new JournalGroup(name, member, saved);
    // What stands there of an earlier replica is none of its business.
    group.complete(saved.log);
    return this.#touch(group);
  }

  change(name: string, changes: Changes): number {
    const group = this.#groups.get(name);
    assert(group !== undefined, "only a group that was begun changes");
    group.change(changes);
    return this.#touch(group);
  }

  /** By order alone: the replica is forgotten, with its vote. */
  remove(name: string): number {
    const group = this.#groups.get(name);
    if (group === undefined) {
      return 0;
    }
    group.member = nobody;
    return this.#touch(group);
  }

  /** Groups for the sake of which the oldest file would have to stay: `complete` is called for each. */
  stragglers(): readonly string[] {
    const [oldest = 0] = this.#segments;
    const isFull = this.#isFull;
    this.#isFull = false;
    return !isFull
      ? []
      : [...this.#groups.values()]
          .filter(({ neededFrom, member }) => neededFrom <= oldest && member !== nobody)
          .map(({ name }) => name);
  }

  complete(name: string, log: RaftLog): void {
    const group = this.#groups.get(name);
    if (group !== undefined) {
      group.complete(log);
      this.#touch(group);
    }
  }

  /** Writes what is pending, unless the disk is still at what came before. */
  flush(): void {
    if (this.#failure === null && !this.#sync.isRunning && this.#touched.size > 0) {
      const failure = failureOf(() => {
        this.#write();
      });
      if (failure === null) {
        this.#sync.start(this.#written);
      } else {
        this.#fail(failure.message);
      }
    }
  }

  /** Now and then: memory that large batches took is given back. */
  rest(): void {
    this.#writer.trim(bufferBytesMost);
  }

  /** Everything is durable, or never will be. */
  async close(): Promise<void> {
    await Promise.resolve();
    while (this.#failure === null && (this.#sync.isRunning || this.#touched.size > 0)) {
      this.flush();
      await this.#sync.ended();
    }
    for (const number of this.#segments) {
      this.#options.deps.files.close(this.#pathOf(number));
    }
  }

  #touch(group: JournalGroup): number {
    this.#groups.set(group.name, group);
    this.#touched.add(group);
    this.#written++;
    return this.#written;
  }

  #pathOf(number: number): string {
    return `${this.#options.folder}/${segmentName(number)}`;
  }

  #headOf(number: number): Uint8Array {
    const { checksum } = this.#options.deps;
    const previousEnd = this.#end;
    return encodeSegmentHead(
      { salt: this.#salt, number, previousEnd, owner: this.owner },
      checksum,
    );
  }

  /** Others know the owner from now on: it is waited for. Throws DiskError. */
  #create(): void {
    const { deps, folder } = this.#options;
    deps.directories.settleNow(folder);
    const number = this.#nextSegment;
    const head = this.#headOf(number);
    const file = deps.files.file(this.#pathOf(number), "create");
    file.write(head, 0, head.length, 0);
    file.syncNow();
    deps.disk.syncDirectoryNow(folder);
    this.#segments = [number];
    this.#nextSegment++;
    this.#isEnded = false;
    this.#end = head.length;
  }

  /** Throws DiskError. */
  #write(): void {
    const { deps, segmentBytes = segmentBytesMost } = this.#options;
    const touched = this.#touched;
    this.#touched = new Set();
    const isNew = this.#isEnded || this.#end >= segmentBytes;
    const number = isNew ? this.#nextSegment : (this.#segments.at(-1) ?? 0);
    const head = isNew ? [this.#headOf(number)] : [];
    const start = head[0]?.length ?? this.#end;
    const parts = [...touched].map((group) => group.take(number));
    const place = { place: start, salt: this.#salt };
    const batch = this.#writer.write(this.#nextBatch, parts, place);
    const path = this.#pathOf(number);
    if (isNew) {
      this.#cutAhead();
      this.#sync.makeFolder();
      deps.files.file(path, "create").writeAll([...head, batch], 0);
      this.#sync.madeFile();
      this.#segments.push(number);
      this.#nextSegment++;
      this.#isEnded = false;
    } else {
      this.#ahead.write(deps.files.file(path), [batch], start, deps.clock.monotonicMillis());
    }
    this.#sync.wrote(path, number, start + batch.length, false);
    this.#end = start + batch.length;
    this.#nextBatch++;
    this.#writer.trim(busyBytesMost);
    if (isNew) {
      this.#drop();
    }
  }

  #cutAhead(): void {
    const last = this.#segments.at(-1);
    if (last !== undefined) {
      this.#ahead.cut(this.#options.deps.files.file(this.#pathOf(last)), this.#end);
    }
  }

  /** Files that no group needs go when this batch is durable. */
  #drop(): void {
    let oldest = this.#segments.at(-1) ?? 0;
    for (const group of this.#groups.values()) {
      oldest = group.member === nobody ? oldest : Math.min(oldest, group.neededFrom);
    }
    for (const number of this.#segments.filter((one) => one < oldest)) {
      this.#sync.removeLater(this.#pathOf(number), this.#written);
    }
    this.#segments = this.#segments.filter((number) => number >= oldest);
    this.#isFull = this.#segments.length > segmentsMost;
    for (const [name, { member, neededFrom }] of this.#groups) {
      if (member === nobody && neededFrom < oldest) {
        this.#groups.delete(name);
      }
    }
  }

  #onSynced(ticket: number): void {
    // What came meanwhile is written first: the disk has work while others are told.
    this.flush();
    this.#owner.onDurable(ticket);
  }

  #fail(reason: string): void {
    if (this.#failure === null) {
      this.#failure = reason;
      this.#owner.onFailed(reason);
    }
  }
}
