// Keeps the lifecycle state of each local replica, and makes every transition together with its
// record in the journal.
//
//     begin         absent or stored  -> beginning
//     (durable)     beginning         -> running
//     resume        stored            -> running
//     putBack       open              -> stored
//     discardLog    open              -> stored, with an empty log
//     remove        any               -> absent

import { assert } from "../base/assert.ts";
import type { RaftLog } from "../raft/log.ts";
import type { SavedMember } from "../raft/member-store.ts";
import type { MemberId } from "../raft/members.ts";
import { type Beginning, bootstrapState } from "./bootstrap-state.ts";
import type { FoundGroup, Journal } from "./journal/journal.ts";
import { withoutLog } from "./recovered-log.ts";
import type { ReplicaGroup } from "./replica-group.ts";
import type { UnstoredChanges } from "./unstored-changes.ts";
import { VolatileLog } from "./volatile-log.ts";

interface OpenParts {
  readonly group: ReplicaGroup;
  /** Null if the replica's log is in the journal. */
  readonly volatile: VolatileLog | null;
}

type OpenState =
  /** The replica is not durable yet, so it cannot have acknowledged anything. */
  | ({ readonly kind: "beginning"; readonly beginning: Beginning } & OpenParts)
  /** The replica is durable. Its group may have halted. */
  | ({ readonly kind: "running" } & OpenParts);

type ReplicaState =
  | { readonly kind: "absent" }
  /** Only the journal has the replica. */
  | ({ readonly kind: "stored" } & FoundGroup)
  | OpenState;

export interface ReplicaLifecycleDeps {
  /** The journal is replaced after a disk failure. */
  readonly journal: () => Journal;
  readonly unstored: UnstoredChanges;
  /** Called when a replica is no longer open. */
  readonly onClosed: (group: ReplicaGroup) => void;
}

export class ReplicaLifecycle {
  readonly #deps: ReplicaLifecycleDeps;
  readonly #open: Map<string, OpenState> = new Map();
  /**
   * Replicas that asked for a snapshot and have not caught up since. Their data may be ahead of
   * their log, whether they are open or stored.
   */
  readonly #receiving: Set<string>;

  constructor(deps: ReplicaLifecycleDeps) {
    this.#deps = deps;
    this.#receiving = new Set(this.#journal.isReceivingSnapshot ? this.names : []);
  }

  get #journal(): Journal {
    return this.#deps.journal();
  }

  /** The groups whose replica is not absent. */
  get names(): readonly string[] {
    return [...new Set([...this.#journal.found.keys(), ...this.#open.keys()])];
  }

  get open(): ReadonlyMap<string, OpenState> {
    return this.#open;
  }

  stateOf(name: string): ReplicaState {
    const found = this.#journal.found.get(name);
    return this.#open.get(name) ?? (found ? { kind: "stored", ...found } : { kind: "absent" });
  }

  /**
   * A removed group may still be notified of its last changes, and a new group may have taken its
   * name.
   */
  isOpen(group: ReplicaGroup): boolean {
    return this.#open.get(group.name)?.group === group;
  }

  /** The log that the journal has to keep. */
  logOf(name: string): RaftLog | undefined {
    const state = this.stateOf(name);
    if (state.kind === "absent") {
      return undefined;
    }
    return (state.kind === "stored" ? state.saved : (state.volatile?.blank ?? state.group)).log;
  }

  // --- transitions

  begin(group: ReplicaGroup, beginning: Beginning, saved: SavedMember): void {
    assert(!this.#open.has(group.name), "a new replica would replace an open one");
    if (this.#journal.failure === null) {
      this.#record(group, saved);
    } else {
      group.withNode((node) => node.halt("the disk failed before the replica started"));
    }
    this.#open.set(group.name, { kind: "beginning", beginning, ...this.#partsOf(group) });
  }

  resume(group: ReplicaGroup): void {
    const state = this.stateOf(group.name);
    assert(state.kind === "stored" && state.member === group.id, "only a stored replica resumes");
    if (group.state.isVolatile === true) {
      this.#journal.found.delete(group.name);
    }
    this.#open.set(group.name, { kind: "running", ...this.#partsOf(group) });
  }

  /** Returns false while the replica's changes are not yet durable. */
  putBack(name: string): boolean {
    const { group, volatile } = this.#open.get(name) ?? {};
    const isStored = (volatile ?? group)?.isStored !== false;
    if (group !== undefined && isStored) {
      this.#journal.found.set(name, { member: group.id, saved: volatile?.blank ?? group.saved });
      this.#close(group);
    }
    return isStored;
  }

  discardLog(group: ReplicaGroup, initialMembers: readonly MemberId[]): void {
    const saved = withoutLog(group.saved, initialMembers);
    assert(
      saved.state.term === group.term && saved.state.vote === group.vote,
      "a replica would forget its vote with its log",
    );
    assert(
      saved.state.lostTerm >= group.log.lastTerm,
      "a replica would vote without the entries that it has acknowledged",
    );
    this.#close(group);
    this.#journal.begin(group.name, group.id, saved);
    this.#journal.found.set(group.name, { member: group.id, saved });
  }

  remove(name: string, onDurable: () => void): void {
    const group = this.#open.get(name)?.group;
    this.#deps.unstored.add(this.#journal.remove(name), onDurable);
    this.#journal.found.delete(name);
    this.#receiving.delete(name);
    if (group !== undefined) {
      this.#close(group);
    }
  }

  /**
   * Restarts an open replica from a journal that was reopened after a failure. If that journal
   * lacks it, only a beginning replica is created again.
   */
  restart(state: OpenState): void {
    const { group, volatile } = state;
    let saved = this.#journal.found.get(group.name)?.saved;
    if (saved === undefined && state.kind === "beginning") {
      saved = bootstrapState(state.beginning);
      this.#record(group, saved);
    }
    if (volatile !== null) {
      volatile.restart();
    } else if (saved !== undefined) {
      group.restart(saved);
    }
  }

  #record(group: ReplicaGroup, saved: SavedMember): void {
    this.#deps.unstored.add(this.#journal.begin(group.name, group.id, saved), () => {
      const state = this.#open.get(group.name);
      if (state?.group === group) {
        this.#open.set(group.name, { kind: "running", group, volatile: state.volatile });
      }
    });
  }

  #partsOf(group: ReplicaGroup): OpenParts {
    const { journal, unstored } = this.#deps;
    const isVolatile = group.state.isVolatile === true;
    return { group, volatile: isVolatile ? new VolatileLog(group, journal, unstored) : null };
  }

  #close(group: ReplicaGroup): void {
    assert(this.isOpen(group), "a replica is closed twice");
    this.#open.delete(group.name);
    this.#deps.onClosed(group);
  }

  // --- snapshots

  isReceiving(name: string): boolean {
    return this.#receiving.has(name);
  }

  beginReceiving(name: string): void {
    this.#receiving.add(name);
    this.#journal.isReceivingSnapshot = true;
  }

  reviewReceiving(): void {
    for (const name of this.#receiving) {
      const group = this.#open.get(name)?.group;
      if (group?.hasCaughtUp && group.isStored) {
        this.#receiving.delete(name);
      }
    }
    this.#journal.isReceivingSnapshot = this.#receiving.size > 0;
  }
}
