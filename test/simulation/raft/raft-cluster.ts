// Runs a Raft group in one process. Messages, disks and time advance only when the test says so.
// Every message is encoded and decoded, and the checker examines every step.

import { unreachable } from "../../../src/base/assert.ts";
import type { IntegerSource } from "../../../src/base/ids.ts";
import { VarintWriter } from "../../../src/formats/varint-writer.ts";
import { RaftLog } from "../../../src/raft/log.ts";
import { noState } from "../../../src/raft/member-store.ts";
import type { MemberId } from "../../../src/raft/members.ts";
import type { Message } from "../../../src/raft/message.ts";
import { readMessage, writeMessage } from "../../../src/raft/message-layout.ts";
import type { Action } from "../../../src/raft/outbox.ts";
import type { RaftNode } from "../../../src/raft/raft-node.ts";
import { RaftChecker } from "./raft-checker.ts";
import type { Letter, RaftLine } from "./raft-line.ts";
import { appliedTo, RaftStation } from "./raft-station.ts";

/** Called for each action of a member. */
export type OnAction = (station: RaftStation, action: Action) => void;

export class RaftCluster {
  readonly stations: Map<MemberId, RaftStation> = new Map();
  readonly checker: RaftChecker = new RaftChecker();
  letters: Letter[] = [];
  /** Set this before the group is bootstrapped. */
  line: RaftLine | null = null;
  handicapOf: (id: MemberId) => number = () => 0;
  onAction: OnAction = () => undefined;
  readonly #draw: (id: MemberId) => IntegerSource;
  readonly #writer: VarintWriter = new VarintWriter();

  constructor(draw: (id: MemberId) => IntegerSource) {
    this.#draw = draw;
  }

  get running(): readonly RaftStation[] {
    return [...this.stations.values()].filter(({ node }) => node !== null);
  }

  /** Bootstraps a group whose members all know each other. */
  found(voters: readonly MemberId[]): void {
    for (const id of voters) {
      const snapshotPoint = { index: 0, term: 0, members: { voters, leaving: [], learners: [] } };
      this.#place(
        new RaftStation(id, this.#draw(id), { state: noState, log: new RaftLog(snapshotPoint) }),
      );
    }
  }

  /** Adds an empty member that waits to be contacted. */
  join(id: MemberId): RaftStation {
    return this.#place(new RaftStation(id, this.#draw(id)));
  }

  /** Applies an event to a member, and starts the actions that it requests. */
  step(station: RaftStation, event: (node: RaftNode) => void): void {
    const { node } = station;
    if (node === null) {
      return;
    }
    const { committed } = node;
    const { members } = node.log;
    const wasLeading = node.isLeading;
    event(node);
    if (node.isLeading) {
      this.checker.leads(node, wasLeading ? committed : node.committed, members);
    }
    for (const action of node.takeActions()) {
      this.#do(station, node, action);
    }
  }

  /** Lets time pass on the line. */
  advance(ticks: number): void {
    this.letters.push(...(this.line?.advance(ticks) ?? []));
  }

  deliver({ from, to, bytes }: Letter): void {
    const station = this.stations.get(to);
    const message = readMessage(bytes);
    if (message === null) {
      throw new Error(`no message: ${bytes.toHex()}`);
    }
    if (station !== undefined) {
      this.step(station, (node) => node.receive(from, message));
    }
  }

  sync(station: RaftStation): void {
    for (const changes of station.unsynced) {
      this.checker.stored(station.id, changes);
    }
    this.step(station, () => {
      for (const { to, message } of station.sync()) {
        this.#send(station.id, to, message);
      }
    });
  }

  /** Drops the log entries that the member's state already covers. */
  compact(station: RaftStation): void {
    this.step(station, (node) => {
      if (node.applied === station.state.index) {
        station.savedState = station.state;
        node.compact(node.applied);
      }
    });
  }

  crash(station: RaftStation, kept: number): void {
    for (const changes of station.unsynced.slice(0, kept)) {
      this.checker.stored(station.id, changes);
    }
    station.crash(kept);
  }

  /** Installs a snapshot of another member's state. Returns false if none is available. */
  installSnapshot(to: RaftStation, from: MemberId): boolean {
    const snapshot = this.stations.get(from)?.snapshot() ?? null;
    if (snapshot !== null && to.node !== null && snapshot.snapshotPoint.index > to.node.applied) {
      to.state = snapshot.state;
      to.savedState = snapshot.state;
      this.step(to, (node) => node.snapshotInstalled(snapshot.snapshotPoint));
    }
    return snapshot !== null;
  }

  #place(station: RaftStation): RaftStation {
    this.stations.set(station.id, station);
    const paths = this.line?.pathsOf(station.id) ?? station.paths;
    station.paths = { ...paths, handicapOf: (id) => this.handicapOf(id) };
    station.start();
    return station;
  }

  #do(station: RaftStation, node: RaftNode, action: Action): void {
    switch (action.kind) {
      case "store":
        station.unsynced.push(action.changes);
        this.checker.changed(action.changes, node);
        break;
      case "send":
        if (action.after === 0 || station.isStored(action.after)) {
          this.#send(station.id, action.to, action.message);
        } else {
          station.delayed.push(action);
        }
        break;
      case "apply":
        station.state = action.entries.reduce(appliedTo, station.state);
        this.checker.applied(action.entries, station.state);
        break;
      case "stopLeading":
      case "lead":
      case "read":
      case "fetchSnapshot":
      case "halt":
        break;
      default:
        unreachable(action);
    }
    this.onAction(station, action);
  }

  #send(from: MemberId, to: MemberId, message: Message): void {
    this.#writer.clear();
    writeMessage(this.#writer, message);
    const letter = { from, to, bytes: this.#writer.bytes.slice() };
    if (this.line?.carry(letter) !== true) {
      this.letters.push(letter);
    }
  }
}
