// Plays a Raft scenario. Lines that begin with ">" are commands, and the result of each is written
// below it. After each command, messages are delivered and disks sync until the group is idle,
// except for what the scenario delays.
//
//   members 1 2 3                  bootstrap a group
//   join 4                         add an empty server
//   campaign 1                     1 starts an election
//   tick 9                         advance time
//   fill 1                         propose long entries until one is rejected
//   propose 1 a, read 1            propose an entry, request a read
//   hand 1 2                       1 transfers leadership to 2
//   change 1 voters 1 2 4 learners 5
//   show                           print the state of every member
//   apart 1 2 | 3 4 5              partition the group until: together
//   drop 1>2                       silently drop messages
//   hold 1>2                       delay messages until: free 1>2
//   drop 1>2 append                only messages of that kind; the same for hold and free
//   slow 1                         the disk of 1 does not sync until: sync 1
//   crash 1                        stop 1 and lose its unsynced data; restart it with: start 1
//   blink 1                        crash and restart so fast that no peer notices
//   damage 1 5                     make entry 5 unreadable
//   lose 1 5                       lose all entries from 5 on
//   break 1                        the disk fails
//   compact 1                      drop the log entries that the state already covers

import { utf8Text } from "../../../src/base/bytes.ts";
import { utf8Bytes } from "../../../src/base/text.ts";
import { decodeMembers, type Entry, entryKind } from "../../../src/raft/entry.ts";
import { type MemberId, type Members, noMember } from "../../../src/raft/members.ts";
import { readMessage } from "../../../src/raft/message-layout.ts";
import type { Action } from "../../../src/raft/outbox.ts";
import { RaftCluster } from "./raft-cluster.ts";
import type { Letter } from "./raft-line.ts";
import type { RaftStation } from "./raft-station.ts";

const maxRounds = 200;
const longEntry: Uint8Array = new Uint8Array(1024 * 1024);
const maxLongEntries = 100;

export class ScenarioPlayer {
  readonly #cluster: RaftCluster;
  readonly #dropped: Set<string> = new Set();
  readonly #delayedWays: Set<string> = new Set();
  #delayed: Letter[] = [];
  readonly #slow: Set<MemberId> = new Set();
  #lines: string[] = [];
  /** The entries applied since the last command, and the members that applied them. */
  #applied: Map<string, MemberId[]> = new Map();
  readonly #snapshots: (readonly [RaftStation, MemberId])[] = [];

  constructor() {
    // Members with lower numbers have shorter election timeouts.
    this.#cluster = new RaftCluster((id) => ({ below: (bound) => Number(id) % bound }));
    this.#cluster.onAction = (station, action) => this.#onAction(station, action);
  }

  play(scenario: string): string {
    const sent = scenario.split("\n").flatMap((line) => {
      if (!line.startsWith("> ")) {
        return line === "" || line.startsWith("#") ? [line] : [];
      }
      return [line, ...this.#playLine(line.slice(2).split(" "))];
    });
    return sent.join("\n");
  }

  #playLine([verb = "", ...words]: readonly string[]): readonly string[] {
    this.#lines = [];
    this.#applied = new Map();
    this.#do(verb, words);
    this.#settle();
    const applied = [...this.#applied].map(
      ([what, ids]) => `${what} applied by ${ids.sort().join(" ")}`,
    );
    return [...this.#lines, ...applied];
  }

  #do(verb: string, words: readonly string[]): void {
    const ids = words as readonly MemberId[];
    const [first = noMember, second = noMember] = ids;
    const way = words.join(" ");
    const verbs: Readonly<Record<string, () => void>> = {
      members: () => this.#cluster.found(ids),
      join: () => this.#cluster.join(first),
      campaign: () => this.#cluster.step(this.#station(first), (node) => node.campaign()),
      tick: () => this.#tick(Number(way)),
      propose: () => this.#propose(first, words.slice(1).join(" ")),
      fill: () => this.#fill(first),
      read: () => this.#read(first),
      hand: () =>
        this.#cluster.step(this.#station(first), (node) => node.transferLeadership(second)),
      change: () => this.#change(first, words.slice(1)),
      show: () => this.#show(),
      apart: () => this.#apart(words),
      together: () => this.#together(),
      drop: () => this.#dropped.add(way),
      hold: () => this.#delayedWays.add(way),
      free: () => this.#free(way),
      slow: () => this.#slow.add(first),
      sync: () => this.#slow.delete(first),
      crash: () => this.#crash(this.#station(first)),
      start: () => this.#start(this.#station(first)),
      blink: () => {
        this.#cluster.crash(this.#station(first), 0);
        this.#station(first).start();
      },
      damage: () => this.#station(first).damage(Number(second)),
      lose: () => this.#station(first).loseEnd(Number(second)),
      break: () => this.#cluster.step(this.#station(first), (node) => node.halt("its disk failed")),
      compact: () => this.#cluster.compact(this.#station(first)),
    };
    const act = verbs[verb];
    if (act === undefined) {
      throw new Error(`no such line: ${verb}`);
    }
    act();
  }

  #station(id: MemberId): RaftStation {
    const station = this.#cluster.stations.get(id);
    if (station === undefined) {
      throw new Error(`there is no member ${id}`);
    }
    return station;
  }

  // --- commands

  #tick(count: number): void {
    for (let left = count; left > 0; left--) {
      for (const station of this.#cluster.running) {
        this.#cluster.step(station, (node) => {
          if (node.wantsTicks) {
            node.tick();
          }
        });
      }
      this.#settle();
    }
  }

  #propose(id: MemberId, text: string): void {
    this.#cluster.step(this.#station(id), (node) => {
      const index = node.propose(utf8Bytes(text));
      this.#lines.push(typeof index === "number" ? `at ${index}` : `refused: ${index}`);
    });
  }

  #fill(id: MemberId): void {
    this.#cluster.step(this.#station(id), (node) => {
      let answer: number | string = 0;
      for (let left = maxLongEntries; left > 0 && typeof answer === "number"; left--) {
        answer = node.propose(longEntry);
      }
      this.#lines.push(typeof answer === "number" ? "nothing is refused" : `refused: ${answer}`);
    });
  }

  #read(id: MemberId): void {
    this.#cluster.step(this.#station(id), (node) => {
      if (node.read() === null) {
        this.#lines.push("refused: notLeading");
      }
    });
  }

  #change(id: MemberId, words: readonly string[]): void {
    const learnersAt = words.indexOf("learners");
    const idsOf = (part: readonly string[]): readonly MemberId[] =>
      part.slice(1).map((word) => word as MemberId);
    const voters = idsOf(words.slice(0, learnersAt < 0 ? words.length : learnersAt));
    const learners = learnersAt < 0 ? [] : idsOf(words.slice(learnersAt));
    this.#cluster.step(this.#station(id), (node) => {
      const refusal = node.changeMembers(voters, learners);
      if (refusal !== null) {
        this.#lines.push(`refused: ${refusal}`);
      }
    });
  }

  #apart(words: readonly string[]): void {
    const sides = words.join(" ").split(" | ");
    const groups = sides.map((side) => side.split(" ") as MemberId[]);
    for (const group of groups) {
      const others = groups.filter((other) => other !== group).flat();
      for (const one of group) {
        for (const other of others) {
          this.#dropped.add(`${one}>${other}`);
          this.#hears(one, other, false);
        }
      }
    }
  }

  #together(): void {
    this.#dropped.clear();
    for (const { id: one } of this.#cluster.running) {
      for (const { id: other } of this.#cluster.running) {
        this.#hears(one, other, true);
      }
    }
  }

  #free(way: string): void {
    this.#delayedWays.delete(way);
    this.#cluster.letters.unshift(...this.#delayed.filter((letter) => isOn(letter, way)));
    this.#delayed = this.#delayed.filter((letter) => !isOn(letter, way));
  }

  #crash(station: RaftStation): void {
    this.#cluster.crash(station, 0);
    for (const { id } of this.#cluster.running) {
      this.#hears(id, station.id, false);
    }
  }

  #start(station: RaftStation): void {
    station.start();
    for (const other of this.#cluster.stations.values()) {
      this.#hears(station.id, other.id, other.node !== null);
      this.#hears(other.id, station.id, true);
    }
  }

  #hears(one: MemberId, other: MemberId, isHeard: boolean): void {
    if (one !== other) {
      this.#cluster.step(this.#station(one), (node) =>
        isHeard ? node.onPeerActive(other) : node.silent(other),
      );
    }
  }

  #show(): void {
    for (const { id, node, saved } of this.#cluster.stations.values()) {
      const log = node?.log ?? saved.log;
      const entries = log.from(log.snapshotPoint.index + 1, Number.POSITIVE_INFINITY);
      const parts = [
        node === null ? "down" : `term ${node.term}${node.isLeading ? ", leads" : ""}`,
        ...(log.snapshotPoint.index > 0 ? [`state up to ${log.snapshotPoint.index}`] : []),
        entries.map((entry) => `${entry.term}.${entry.index}${textOf(entry)}`).join(" "),
        ...(node === null ? [] : [`committed ${node.committed}`]),
      ];
      this.#lines.push(`${id}: ${parts.filter((part) => part !== "").join("; ")}`);
    }
  }

  // --- results

  #settle(): void {
    for (let round = 0; round < maxRounds; round++) {
      const { letters } = this.#cluster;
      this.#cluster.letters = [];
      for (const letter of letters) {
        this.#arrive(letter);
      }
      for (const [to, from] of this.#snapshots.splice(0)) {
        this.#cluster.installSnapshot(to, from);
      }
      const busy = this.#cluster.running.filter(
        ({ id, unsynced, delayed }) => !this.#slow.has(id) && unsynced.length + delayed.length > 0,
      );
      for (const station of busy) {
        this.#cluster.sync(station);
      }
      if (this.#cluster.letters.length === 0 && busy.length === 0) {
        return;
      }
    }
    throw new Error("it does not come to rest");
  }

  #arrive(letter: Letter): void {
    if ([...this.#delayedWays].some((way) => isOn(letter, way))) {
      this.#delayed.push(letter);
    } else if (![...this.#dropped].some((way) => isOn(letter, way))) {
      this.#cluster.deliver(letter);
    }
  }

  #onAction({ id }: RaftStation, action: Action): void {
    switch (action.kind) {
      case "apply":
        for (const entry of action.entries.filter(({ kind }) => kind !== entryKind.first)) {
          const isLong = entry.bytes.length === longEntry.length;
          const what = isLong ? "all long ones" : `${entry.index}${textOf(entry)}`;
          const known = this.#applied.get(what) ?? [];
          this.#applied.set(what, known.includes(id) ? known : [...known, id]);
        }
        break;
      case "lead":
        this.#lines.push(`${id} leads in term ${action.term}`);
        break;
      case "stopLeading":
        this.#lines.push(`${id} leads no more`);
        break;
      case "read":
        this.#lines.push(`${id} answers the read`);
        break;
      case "fetchSnapshot":
        this.#lines.push(`${id} fetches a snapshot from ${action.from}`);
        this.#snapshots.push([this.#station(id), action.from]);
        break;
      case "halt":
        this.#lines.push(`${id} takes no part any more: ${action.reason}`);
        break;
      default:
    }
  }
}

/** `way` is a direction such as "1>2", optionally followed by a message kind. */
function isOn({ from, to, bytes }: Letter, way: string): boolean {
  const [ends, kind] = way.split(" ");
  return ends === `${from}>${to}` && (kind === undefined || readMessage(bytes)?.kind === kind);
}

function textOf({ kind, bytes }: Entry): string {
  switch (kind) {
    case entryKind.damaged:
      return " damaged";
    case entryKind.first:
      return "";
    case entryKind.members:
      return ` ${textOfMembers(decodeMembers(bytes))}`;
    default:
      return ` ${utf8Text(bytes)}`;
  }
}

function textOfMembers(members: Members | null): string {
  const { voters = [], leaving = [], learners = [] } = members ?? {};
  return [
    `(voters ${voters.join(",")}`,
    ...(leaving.length > 0 ? [`leaving ${leaving.join(",")}`] : []),
    ...(learners.length > 0 ? [`learners ${learners.join(",")}`] : []),
  ]
    .join(" ")
    .concat(")");
}
