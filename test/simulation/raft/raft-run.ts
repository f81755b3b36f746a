// Simulates one Raft group from a seed. Random faults occur for a while, and after they stop the
// group must make progress. It must then serve during a partial failure, and stay safe when random
// faults are added to that.

import { utf8Bytes } from "../../../src/base/text.ts";
import { allOf, type MemberId, type Members, noMember } from "../../../src/raft/members.ts";
import type { Action } from "../../../src/raft/outbox.ts";
import type { RaftNode } from "../../../src/raft/raft-node.ts";
import { lineOfSeed } from "../host/drawn-line.ts";
import { checkMajority } from "../host/partial-failure.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { RaftCluster } from "./raft-cluster.ts";
import { RaftLine, tickMillis } from "./raft-line.ts";
import { RaftPartialFailure } from "./raft-partial-failure.ts";
import type { RaftStation } from "./raft-station.ts";

const maxVoters = 7;
const maxHistory = 600;
const maxSteps = 2000;
const stepsDuringPartialFailure = 400;
/** The number of ticks within which a healed group must make progress. */
const minElectionTicks = 300;
const maxLetters = 400;

interface WantedSnapshot {
  readonly to: RaftStation;
  readonly from: MemberId;
}

export class RaftRun {
  readonly history: string[] = [];
  readonly #random: SimulatedRandom;
  readonly #cluster: RaftCluster;
  /** The directions in which all messages are dropped. */
  readonly #cut: Set<string> = new Set();
  /** The index that each read must observe, by member and ticket. */
  readonly #reads: Map<string, number> = new Map();
  #snapshots: WantedSnapshot[] = [];
  #lastId = 0;
  #proposals = 0;
  #partial: RaftPartialFailure | null = null;
  readonly #lossy: number;
  readonly #roundTripMillis: number;

  constructor(seed: number) {
    this.#random = new SimulatedRandom(seed);
    this.#cluster = new RaftCluster(() => this.#random.fork());
    this.#cluster.onAction = (station, action) => this.#onAction(station, action);
    const count = 3 + this.#random.below(maxVoters - 2);
    const line = lineOfSeed(seed, count);
    this.#cluster.line = line && new RaftLine(line);
    // Each direction of the line is rounded up to whole ticks.
    this.#roundTripMillis = line === null ? 0 : line.roundTripMillis + 2 * tickMillis;
    this.#cluster.handicapOf = (id) => this.#partial?.handicapOf(id) ?? 0;
    this.#note(`line: ${JSON.stringify(line)}`);
    this.#cluster.found(Array.from({ length: count }, () => this.#newId()));
    this.#lossy = this.#random.pick([0, 5, 30]);
  }

  get committed(): number {
    return this.#cluster.checker.lastCommitted;
  }

  play(): void {
    const leader = this.#failAndRecover(200 + this.#random.below(maxSteps));
    this.#failLastingly(leader);
    this.#failAndRecover(stepsDuringPartialFailure);
  }

  /** Returns the leader after the recovery. */
  #failAndRecover(steps: number): RaftNode {
    for (let left = steps; left > 0; left--) {
      this.#fail();
    }
    this.#heal();
    return this.#converge();
  }

  /**
   * Every voter with a good disk must apply new entries promptly, including both ends of a
   * partition.
   */
  #failLastingly(leader: RaftNode): void {
    const partial = new RaftPartialFailure(this.#random, leader);
    this.#partial = partial;
    this.#note(`lasting: ${partial.description}`);
    const { voters } = leader.log.members;
    const nodes = voters.flatMap((id) => this.#cluster.stations.get(id)?.node ?? []);
    const healthy = nodes.filter(({ id }) => !partial.hasBadDisk(id));
    const write = (): (() => readonly string[]) => {
      const index = nodes.find(({ isLeading }) => isLeading)?.propose(utf8Bytes("probe"));
      return () =>
        healthy
          .filter(({ applied }) => typeof index !== "number" || applied < index)
          .map(({ id }) => `member ${id}`);
    };
    const terms = (): string => `${nodes.map(({ term }) => term)}`;
    for (const millis of checkMajority({ write, terms, roundTripMillis: this.#roundTripMillis })) {
      for (let passed = 0; passed < millis; passed += tickMillis) {
        this.#tickAll();
      }
      this.#hearAll();
    }
  }

  // --- failure phase

  #fail(): void {
    const kind = this.#random.below(1000);
    const station = this.#random.pick([...this.#cluster.stations.values()]);
    if (station.node === null && kind < 100) {
      this.#restart(station);
    } else if (kind < 500) {
      for (let left = this.#random.below(12); left >= 0; left--) {
        this.#deliverOne();
      }
    } else if (kind < 650) {
      this.#sync(station);
    } else if (kind < 850) {
      this.#advance(1 / this.#cluster.stations.size);
      this.#cluster.step(station, (node) => {
        node.electorate = [...this.#cluster.stations.keys()];
        this.#partial?.review(node);
        node.tick();
      });
    } else if (kind < 890) {
      this.#propose();
    } else if (kind < 910) {
      this.#hint(station);
    } else if (kind < 955) {
      this.#read();
    } else if (kind < 965) {
      this.#cluster.compact(station);
    } else if (kind < 975) {
      this.#installSnapshot();
    } else if (kind < 983) {
      this.#changeMembers();
    } else if (kind < 986) {
      this.#leading()?.transferLeadership();
    } else if (kind < 992) {
      this.#changeNetwork();
    } else {
      this.#restart(station);
    }
  }

  #deliverOne(): void {
    const { letters } = this.#cluster;
    const at = this.#random.isOne(3) ? this.#random.below(letters.length) : 0;
    const letter = letters[at];
    if (letter === undefined) {
      return;
    }
    // Some messages are duplicated and reordered.
    if (!this.#random.isOne(20) || letters.length > maxLetters) {
      letters.splice(at, 1);
    }
    const isLost = this.#random.below(100) < this.#lossy;
    if (!isLost && !this.#isCut(letter.from, letter.to)) {
      this.#cluster.deliver(letter);
    }
  }

  #propose(): void {
    const node = this.#leading();
    if (node !== undefined) {
      this.#proposals++;
      node.propose(utf8Bytes(`proposal ${this.#proposals}`));
      this.#flush();
    }
  }

  #read(): void {
    const node = this.#leading();
    const ticket = node?.read() ?? null;
    if (node !== undefined && ticket !== null) {
      this.#reads.set(`${node.id} ${node.term} ${ticket}`, this.#cluster.checker.lastCommitted);
      this.#flush();
    }
  }

  /** Gives a member a reachability hint, which may be late or wrong. */
  #hint(station: RaftStation): void {
    const other = this.#random.pick([...this.#cluster.stations.values()]);
    const isThere = other.node !== null && !this.#isCut(other.id, station.id);
    this.#cluster.step(station, (node) => {
      if (this.#random.isOne(10) ? isThere : !isThere) {
        node.silent(other.id);
      } else {
        node.onPeerActive(other.id);
        this.#tellLeaderless(node.id, other);
      }
    });
  }

  #tellLeaderless(to: MemberId, { id, node }: RaftStation): void {
    const station = this.#cluster.stations.get(to);
    if (node !== null && node.leader === noMember && station !== undefined) {
      station.node?.notLeading(id, node.term);
    }
  }

  #changeNetwork(): void {
    if (this.#random.isOne(2)) {
      this.#cut.clear();
      return;
    }
    const ids = [...this.#cluster.stations.keys()];
    const side = new Set(ids.filter(() => this.#random.isOne(2)));
    const isOneWay = this.#random.isOne(3);
    for (const one of side) {
      for (const other of ids.filter((id) => !side.has(id))) {
        this.#cut.add(`${one}>${other}`);
        if (!isOneWay) {
          this.#cut.add(`${other}>${one}`);
        }
      }
    }
    this.#note(`cut ${[...side]} ${isOneWay ? "one way" : ""}`);
  }

  #restart(station: RaftStation): void {
    if (station.node !== null) {
      this.#note(`${station.id} ends`);
      this.#cluster.crash(station, this.#random.below(station.unsynced.length + 1));
      if (this.#random.isOne(3) && this.#mayDamage(station)) {
        this.#damage(station);
      }
    } else {
      this.#note(`${station.id} begins`);
      station.start();
      this.#cluster.step(station, () => undefined);
    }
  }

  /** Data is recoverable as long as only a minority has lost it. */
  #mayDamage({ id }: RaftStation): boolean {
    const hurt = [...this.#hurt(), id];
    return [...this.#cluster.stations.values()].every(({ saved, node }) =>
      [saved.log, node?.log ?? saved.log].every((log) =>
        [log.members, log.snapshotPoint.members].every(
          ({ voters, leaving }) => isMinority(hurt, voters) && isMinority(hurt, leaving),
        ),
      ),
    );
  }

  /** The members that have lost data and not yet recovered it. */
  #hurt(): readonly MemberId[] {
    return [...this.#cluster.stations.values()]
      .filter(
        ({ node, saved }) =>
          node?.isWhole === false ||
          saved.log.damaged > 0 ||
          (saved.state.lostTerm > 0 && saved.log.lastTerm <= saved.state.lostTerm),
      )
      .map(({ id }) => id);
  }

  #damage(station: RaftStation): void {
    const { log } = station.saved;
    const index =
      log.snapshotPoint.index + 1 + this.#random.below(log.lastIndex - log.snapshotPoint.index);
    if (this.#random.isOne(2)) {
      this.#note(`${station.id} loses all from ${index} on`);
      station.loseEnd(index);
    } else if (station.damage(index)) {
      this.#note(`${station.id} cannot read ${index}`);
    }
  }

  #changeMembers(): void {
    const node = this.#leading();
    if (node === undefined) {
      return;
    }
    const { voters, learners } = node.log.members;
    const kind = this.#random.below(3);
    if (kind === 0 && learners.length < 2 && this.#cluster.stations.size < 12) {
      const id = this.#newId();
      if (node.changeMembers(voters, [...learners, id]) === null) {
        this.#note(`${id} joins`);
        this.#cluster.join(id);
      }
    } else if (kind === 1 && voters.length < maxVoters) {
      const all = [...voters, ...learners];
      if (isMinority(this.#hurt(), all)) {
        this.#toldMembers(node.changeMembers(all, []), "learners vote");
      }
    } else {
      const gone = this.#random.pick(voters);
      const rest = [...voters, ...learners].filter((id) => id !== gone);
      if (rest.length > 2 && isMinority(this.#hurt(), rest)) {
        this.#toldMembers(node.changeMembers(rest, []), `${gone} leaves`);
      }
    }
    this.#flush();
  }

  #toldMembers(refusal: string | null, what: string): void {
    if (refusal === null) {
      this.#note(what);
    }
  }

  #installSnapshot(): void {
    const snapshots = this.#snapshots;
    this.#snapshots = [];
    for (const { to, from } of snapshots) {
      this.#cluster.installSnapshot(to, from);
    }
  }

  // --- recovery phase

  #heal(): void {
    this.#note("all is well again");
    this.#partial = null;
    this.#cut.clear();
    for (const station of this.#cluster.stations.values()) {
      if (station.node === null) {
        station.start();
      }
    }
    this.#hearAll();
  }

  #hearAll(): void {
    for (const station of this.#cluster.stations.values()) {
      this.#cluster.step(station, (node) => {
        for (const other of this.#cluster.stations.values()) {
          if (!this.#isCut(other.id, node.id)) {
            node.onPeerActive(other.id);
            this.#tellLeaderless(node.id, other);
          }
        }
      });
    }
  }

  #tickAll(): void {
    this.#advance(1);
    this.#settle();
    for (const station of this.#cluster.stations.values()) {
      this.#cluster.step(station, (node) => {
        this.#partial?.review(node);
        if (node.wantsTicks) {
          node.tick();
        }
      });
    }
  }

  #converge(): RaftNode {
    let wanted = 0;
    for (let tick = 0; tick < minElectionTicks; tick++) {
      this.#tickAll();
      this.#hearAll();
      const node = this.#leading();
      if (wanted === 0 && node !== undefined) {
        const index = node.propose(utf8Bytes("the last one"));
        wanted = typeof index === "number" ? index : 0;
      } else if (wanted > 0 && node !== undefined && this.#isEverybodyAt(node.log.members)) {
        return node;
      }
    }
    const states = [...this.#cluster.stations.values()].map(({ id, node }) =>
      [id, node?.term, node?.leader, node?.isWhole, node?.applied, node?.log.lastIndex].join(" "),
    );
    throw new Error(
      `the group does not go on; id, term, leader, whole, applied, last:\n${states.join("\n")}`,
    );
  }

  #isEverybodyAt(members: Members): boolean {
    const { lastIndex } = this.#leading()?.log ?? { lastIndex: -1 };
    return allOf(members).every(
      (id) => this.#cluster.stations.get(id)?.node?.applied === lastIndex,
    );
  }

  #settle(): void {
    for (let round = 0; round < 50; round++) {
      const { letters } = this.#cluster;
      this.#cluster.letters = [];
      for (const letter of letters.filter(({ from, to }) => !this.#isCut(from, to))) {
        this.#cluster.deliver(letter);
      }
      this.#installSnapshot();
      for (const station of this.#cluster.stations.values()) {
        this.#sync(station);
      }
      if (this.#cluster.letters.length === 0) {
        return;
      }
    }
  }

  // --- internals

  #advance(ticks: number): void {
    this.#cluster.advance(ticks);
    this.#partial?.advance(ticks);
  }

  #sync(station: RaftStation): void {
    if (this.#partial?.completesSync(station) !== false) {
      this.#cluster.sync(station);
    }
  }

  #isCut(from: MemberId, to: MemberId): boolean {
    return this.#cut.has(`${from}>${to}`) || this.#partial?.cuts(from, to) === true;
  }

  #newId(): MemberId {
    this.#lastId++;
    return String(this.#lastId) as MemberId;
  }

  /** Returns a member that considers itself the leader. If several do, returns any of them. */
  #leading(): RaftNode | undefined {
    const leading = this.#cluster.running.filter(({ node }) => node?.isLeading);
    const newest = Math.max(...leading.map(({ node }) => node?.term ?? 0));
    const found = this.#random.isOne(4)
      ? leading[this.#random.below(leading.length)]
      : leading.find(({ node }) => node?.term === newest);
    return found?.node ?? undefined;
  }

  #flush(): void {
    for (const station of this.#cluster.running) {
      this.#cluster.step(station, () => undefined);
    }
  }

  #onAction({ id, state, node }: RaftStation, action: Action): void {
    if (action.kind === "fetchSnapshot") {
      const to = this.#cluster.stations.get(id);
      this.#snapshots.push(...(to === undefined ? [] : [{ to, from: action.from }]));
    } else if (action.kind === "halt") {
      throw new Error(`${id}: ${action.reason}`);
    } else if (action.kind === "lead") {
      this.#note(`${id} leads in term ${action.term}`);
    }
    for (const ticket of action.kind === "read" ? action.tickets : []) {
      const min = this.#reads.get(`${id} ${node?.term} ${ticket}`) ?? 0;
      if (state.index < min) {
        throw new Error(`${id} reads the state at ${state.index}, and ${min} was committed`);
      }
    }
  }

  #note(what: string): void {
    this.history.push(what);
    this.history.splice(0, this.history.length - maxHistory);
  }
}

function isMinority(hurt: readonly MemberId[], of: readonly MemberId[]): boolean {
  return of.length === 0 || of.filter((id) => hurt.includes(id)).length * 2 < of.length;
}
