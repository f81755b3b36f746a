// Simulates one seeded run of a cluster. Machines, disks and the network fail for a while and then
// recover, after which every replica must store every committed entry within a bounded time.

import { ServerError } from "../../../src/base/server-error.ts";
import { layLine, lineOfSeed } from "../host/drawn-line.ts";
import { drawPartialFailure, hasLastingFailure } from "../host/partial-failure.ts";
import type { SimulatedRandom } from "../host/simulated-random.ts";
import { Simulation } from "../host/simulation.ts";
import { encodePut } from "./key-value-state.ts";
import { PlayedGroup } from "./played-group.ts";
import { ReplicatedServer } from "./replicated-server.ts";
import { checkLastingFailure } from "./unfit-groups.ts";

const keys = 12;
const maxSteps = 150;
const healedSeconds = 90;
const maxHistory = 80;
const journalDirectory = "/data/raft";

export class ReplicatedRun {
  readonly history: string[] = [];
  readonly #simulation: Simulation;
  readonly #random: SimulatedRandom;
  readonly #hasLastingFailure: boolean;
  readonly #servers: readonly ReplicatedServer[];
  readonly #groups: readonly PlayedGroup[];
  /** The server that has lost data. No other server may lose data until it has recovered. */
  #hurt: ReplicatedServer | null = null;
  #puts = 0;

  constructor(seed: number) {
    this.#simulation = new Simulation(seed);
    this.#hasLastingFailure = hasLastingFailure(seed);
    this.#random = this.#simulation.random;
    const count = 3 + this.#random.below(3);
    const addresses = Array.from({ length: count }, (_, at) => `10.0.0.${at + 1}`);
    const groups = Array.from(
      { length: 1 + this.#random.below(3) },
      (_, at) => new PlayedGroup(`group ${at + 1}`),
    );
    this.#groups = groups;
    this.#servers = addresses.map(
      (address) => new ReplicatedServer(this.#simulation, address, addresses),
    );
    const jitter = this.#random.pick([0, 5, 40]);
    for (const [one, other] of this.#pairs()) {
      const link = this.#simulation.network.link(one.address, other.address);
      link.delayMillis = this.#random.below(4);
      link.jitterMillis = jitter;
    }
    this.history.push(layLine(this.#simulation.network, addresses, lineOfSeed(seed, count)));
    for (const server of this.#servers) {
      server.onState = (name, state) => groups.find((group) => group.name === name)?.watch(state);
      server.begin();
    }
    for (const group of groups) {
      group.found(this.#some(3));
    }
  }

  /** Entries that were committed, in all groups. */
  get committed(): number {
    return this.#groups.reduce((sum, { acknowledged }) => sum + acknowledged, 0);
  }

  play(): void {
    this.#advance(this.#random.below(4000));
    for (let left = 30 + this.#random.below(maxSteps); left > 0; left--) {
      if (this.#random.isOne(4)) {
        this.#fail();
      }
      this.#work();
      this.#advance(this.#random.below(this.#random.isOne(5) ? 2500 : 200));
      this.#look();
    }
    this.#heal();
    this.#converge();
    if (this.#hasLastingFailure) {
      // Servers exchange heartbeats only if they share a group, as all do in the meta group.
      new PlayedGroup("all").found(this.#servers);
      checkLastingFailure(
        this.#simulation,
        new Map(this.#servers.map(({ address, running }) => [address, running?.replicator])),
        () => encodePut({ key: "probe", value: "x" }),
        (event) => this.#note(event),
      );
      this.#converge();
    }
  }

  // --- workload and replica placement

  #work(): void {
    for (let left = this.#random.below(12); left > 0; left--) {
      this.#puts++;
      const key = `key ${this.#random.below(keys)}`;
      const value = "x".repeat(this.#random.below(200));
      this.#random.pick(this.#groups).put({ key, value: `${this.#puts} ${value}` });
    }
    const group = this.#random.pick(this.#groups);
    group.read();
    if (this.#random.isOne(3)) {
      group.reconcile();
    }
    if (this.#random.isOne(40)) {
      group.leader?.transferLeadership();
    }
    if (this.#random.isOne(30)) {
      this.#move(group);
    }
  }

  /** Moves a replica to a server that has none, while the workload continues. */
  #move(group: PlayedGroup): void {
    const used = [...group.replicas.values()];
    const free = this.#servers.filter((server) => !used.includes(server) && server.running);
    if (free.length > 0 && this.#hurt === null && group.isWell) {
      const [from, to] = [this.#random.pick(used), this.#random.pick(free)];
      if (to.group(group.name) === undefined) {
        this.#note(`${group.name} moves from ${from.address} to ${to.address}`);
        group.replace(from, to);
      }
    }
  }

  // --- failures

  #fail(): void {
    const down = this.#servers.find(({ running }) => running === null);
    if (down !== undefined && this.#random.isOne(2)) {
      this.#begin(down);
      return;
    }
    const server = this.#random.pick(this.#servers);
    const kind = this.#random.below(14);
    if (server.running === null) {
      return;
    }
    if (kind < 6) {
      const mayLose =
        this.#hurt === null && this.#groups.every((group) => group.isWellWithout(server));
      const hasPower = this.#random.isOne(2);
      this.#note(`${server.address} ${hasPower ? "is killed" : "loses its power"}`);
      server.end(hasPower);
      if (mayLose && this.#random.isOne(2)) {
        this.#damage(server);
      }
    } else if (kind < 8) {
      this.#cut();
      this.#simulation.time.after(this.#random.below(9000), () => {
        this.#simulation.network.healAll();
      });
    } else if (kind < 10) {
      this.#note(`${server.address} is paused`);
      server.running.pause.begin();
      this.#simulation.time.after(this.#random.below(6000), () => server.running?.pause.end());
    } else if (kind < 11) {
      this.#failDisk(server);
    } else if (kind < 13) {
      const other = this.#random.pick(this.#servers);
      const failure = drawPartialFailure(this.#simulation, server.address, other.address);
      this.#note(failure.description);
      this.#simulation.time.after(this.#random.below(9000), failure.repair);
    } else {
      server.machine.wallOffsetMillis += this.#random.below(200_000) - 100_000;
    }
  }

  #begin(server: ReplicatedServer): void {
    this.#note(`${server.address} begins`);
    if (!this.#tryToBegin(server)) {
      return;
    }
    for (const group of this.#groups) {
      const isHere = [...group.replicas.values()].includes(server);
      const isUnknown = isHere && server.group(group.name) === undefined;
      if (isUnknown && !group.beginAgain(server)) {
        this.#note(`${server.address} has lost ${group.name}`);
        group.replace(server, server);
      }
    }
  }

  /** False if its disk fails. */
  #tryToBegin(server: ReplicatedServer): boolean {
    try {
      server.begin();
      return true;
    } catch (failure) {
      if (!(failure instanceof ServerError)) {
        throw failure;
      }
      this.#note(`${server.address}: ${failure.message}`);
      server.end(true);
      return false;
    }
  }

  /** Only one server at a time may lose durable data. */
  #damage(server: ReplicatedServer): void {
    this.#hurt = server;
    if (this.#random.isOne(4)) {
      this.#note(`${server.address} is wiped`);
      server.wipe();
      return;
    }
    const { disk } = server.machine;
    const files = [...disk.files()].filter(([, content]) => content.length > 0);
    const [path, bytes] = this.#random.pick(files);
    const place = this.#random.below(bytes.length);
    // Bits can also flip on a disk that is full or failing.
    const { capacity, fault } = disk;
    disk.capacity = Number.MAX_SAFE_INTEGER;
    disk.fault = () => null;
    const file = disk.openFile(path, "update");
    file.write(Uint8Array.of((bytes[place] ?? 0) ^ (1 << this.#random.below(8))), 0, 1, place);
    file.syncNow();
    disk.capacity = capacity;
    disk.fault = fault;
    this.#note(`${server.address}: ${path} is damaged at ${place}`);
  }

  #failDisk({ address, machine }: ReplicatedServer): void {
    const { disk } = machine;
    if (this.#random.isOne(2)) {
      this.#note(`${address}: the disk is full`);
      disk.capacity = disk.space().total - disk.space().free + this.#random.below(2000);
      this.#simulation.time.after(this.#random.below(9000), () => {
        machine.disk.capacity = Number.MAX_SAFE_INTEGER;
      });
    } else {
      this.#note(`${address}: the disk fails now and then`);
      const from = this.#random.pick(["write", "sync"]);
      disk.fault = (action, path) =>
        action === from && path.startsWith(journalDirectory) && this.#random.isOne(5)
          ? "EIO"
          : null;
      this.#simulation.time.after(this.#random.below(9000), () => {
        disk.fault = () => null;
      });
    }
  }

  #cut(): void {
    const side = new Set(this.#servers.filter(() => this.#random.isOne(2)));
    const isOneWay = this.#random.isOne(3);
    for (const [one, other] of this.#pairs()) {
      if (side.has(one) !== side.has(other) && (side.has(one) || !isOneWay)) {
        this.#simulation.network.link(one.address, other.address).cut();
      }
    }
    const names = [...side].map(({ address }) => address);
    this.#note(`cut off${isOneWay ? ", one way" : ""}: ${names.join(", ")}`);
  }

  // --- recovery phase

  #heal(): void {
    this.#note("all is well again");
    this.#simulation.network.healAll();
    for (const server of this.#servers) {
      const { disk } = server.machine;
      disk.fault = () => null;
      disk.resume();
      disk.capacity = Number.MAX_SAFE_INTEGER;
      server.running?.pause.end();
      if (server.running === null) {
        this.#begin(server);
      }
    }
  }

  #converge(): void {
    for (let second = 0; second < healedSeconds; second++) {
      this.#advance(1000);
      const areThere = this.#groups.map((group) => group.reconcile());
      if (areThere.every(Boolean) && this.#groups.every((group) => group.difference() === null)) {
        return;
      }
    }
    const told = this.#groups.map((group) => `${group.name}: ${group.told}`);
    throw new Error(`all is well, and yet:\n${told.join("\n")}`);
  }

  // --- internals

  /** Throws if a replica has detected a safety violation. */
  #look(): void {
    for (const { running, address } of this.#servers) {
      for (const [name, { fault }] of running?.states ?? []) {
        if (fault !== null && / (?:both lead|were committed)/.test(fault)) {
          throw new Error(`${address}, ${name}: ${fault}`);
        }
      }
    }
    if (this.#hurt?.running && this.#groups.every((group) => group.isWell)) {
      this.#hurt = null;
    }
  }

  #some(count: number): readonly ReplicatedServer[] {
    const left = [...this.#servers];
    return Array.from({ length: count }, () => {
      const [one] = left.splice(this.#random.below(left.length), 1);
      return one as ReplicatedServer;
    });
  }

  #pairs(): readonly (readonly [ReplicatedServer, ReplicatedServer])[] {
    return this.#servers.flatMap((one) =>
      this.#servers.filter((other) => other !== one).map((other) => [one, other] as const),
    );
  }

  #advance(millis: number): void {
    this.#simulation.time.advance(millis);
  }

  #note(what: string): void {
    this.history.push(`${Math.round(this.#simulation.time.monotonicMillis())} ${what}`);
    this.history.splice(0, this.history.length - maxHistory);
  }
}
