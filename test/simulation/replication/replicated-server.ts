// Simulates one server of a cluster: a machine whose process runs the replicas of several groups.
// It can be killed, paused, wiped or damaged, or lose power.

import { Scheduler } from "../../../src/base/scheduler.ts";
import type { Clock } from "../../../src/ports/clock.ts";
import type { Timers } from "../../../src/ports/timers.ts";
import type { MemberId } from "../../../src/raft/members.ts";
import type { PeerListener, PeerTransport } from "../../../src/replication/peer-transport.ts";
import type { ReplicaGroup } from "../../../src/replication/replica-group.ts";
import type { PeerId } from "../../../src/replication/replica-id.ts";
import type { ReplicatedState } from "../../../src/replication/replicated-state.ts";
import { Replicator } from "../../../src/replication/replicator.ts";
import type { LogDeps } from "../../../src/storage/log/log-deps.ts";
import { makeStorage } from "../../../src/storage/make-storage.ts";
import type { SimulatedMachine, Simulation } from "../host/simulation.ts";
import { KeyValueState } from "./key-value-state.ts";
import { SocketTransport } from "./socket-transport.ts";
import { transferWhileUnfit } from "./unfit-groups.ts";

const directory = "/data/raft";
const stateDirectory = "/data/state";
const segmentBytes = 30_000;

/** Queues events while a process is paused, until it resumes. */
class Pause {
  #isPaused = false;
  readonly #waiting: (() => void)[] = [];

  begin(): void {
    this.#isPaused = true;
  }

  end(): void {
    this.#isPaused = false;
    for (const action of this.#waiting.splice(0)) {
      action();
    }
  }

  guard(action: () => void): void {
    if (this.#isPaused) {
      this.#waiting.push(action);
    } else {
      action();
    }
  }
}

class PausingTimers implements Timers {
  readonly scheduler: Scheduler;
  readonly #timers: Timers;
  readonly #pause: Pause;

  constructor(timers: Timers, pause: Pause) {
    this.scheduler = new Scheduler(timers.scheduler.clock, this);
    this.#timers = timers;
    this.#pause = pause;
  }

  after(millis: number, action: () => void): Disposable {
    return this.#timers.after(millis, () => this.#pause.guard(action));
  }

  every(millis: number, action: () => void): Disposable {
    let isDue = false;
    return this.#timers.every(millis, () => {
      // Missed ticks are not replayed.
      if (!isDue) {
        isDue = true;
        this.#pause.guard(() => {
          isDue = false;
          action();
        });
      }
    });
  }

  endOfTurn(action: () => void): void {
    this.#timers.endOfTurn(() => this.#pause.guard(action));
  }
}

class PausingTransport implements PeerTransport {
  readonly #transport: PeerTransport;
  readonly #pause: Pause;

  constructor(transport: PeerTransport, pause: Pause) {
    this.#transport = transport;
    this.#pause = pause;
  }

  listen(self: PeerId, listener: PeerListener): void {
    const pause = this.#pause;
    this.#transport.listen(self, {
      frame: (from, bytes) => {
        const kept = bytes.slice();
        pause.guard(() => listener.frame(from, kept));
      },
      connected: (peer) => pause.guard(() => listener.connected(peer)),
      refused: (peer) => pause.guard(() => listener.refused(peer)),
    });
  }

  send(to: PeerId, parts: readonly Uint8Array[]): void {
    this.#transport.send(to, parts);
  }
}

export interface RunningServer {
  readonly replicator: Replicator;
  readonly storage: LogDeps;
  readonly states: Map<string, KeyValueState>;
  readonly pause: Pause;
}

export class ReplicatedServer {
  readonly address: string;
  readonly machine: SimulatedMachine;
  running: RunningServer | null = null;
  onState: (group: string, state: KeyValueState) => void = () => undefined;
  /** Creates the state for groups that do not use the key-value store. */
  otherState: (storage: LogDeps, group: string) => ReplicatedState | null = () => null;
  readonly #addresses: readonly string[];

  constructor(simulation: Simulation, address: string, addresses: readonly string[]) {
    this.address = address;
    this.machine = simulation.machine(address);
    this.#addresses = addresses.filter((other) => other !== address);
    this.machine.disk.makeDirectory("/data");
    this.machine.disk.syncDirectoryNow("/");
  }

  /** Throws when the journal cannot be read. */
  begin(): void {
    const host = this.machine.begin();
    const pause = new Pause();
    const timers = new PausingTimers(host.timers, pause);
    const clock: Clock = host.clock;
    const { disk, random, log, checksumModule, compression } = host;
    const storage = makeStorage({
      disk,
      clock,
      timers,
      random,
      log,
      checksumModule,
      compression,
      syncIntervalMillis: 0,
      wake: () => undefined,
    });
    const sockets = new SocketTransport(host.network, host.timers, this.#addresses);
    const transport = new PausingTransport(sockets, pause);
    const options = { storage, directory, sealer: null, transport, segmentBytes };
    const replicator = new Replicator(options);
    this.running = { replicator, storage, states: new Map(), pause };
    replicator.start();
    transferWhileUnfit(storage, replicator);
    for (const name of replicator.names) {
      const state = this.#stateOf(name);
      const isIntact = state.durableIndex >= replicator.snapshotIndex(name);
      replicator.resume(name, state, isIntact);
    }
  }

  /**
   * Creates a new replica on this server. The initial members of a group are given each other's
   * ids.
   */
  place(group: string, id: MemberId, initialMembers: readonly MemberId[]): void {
    const { disk } = this.machine;
    const path = `${stateDirectory}/${group}`;
    if (disk.exists(path)) {
      disk.remove(path);
    }
    this.running?.replicator.begin(group, id, initialMembers, this.#stateOf(group));
  }

  group(name: string): ReplicaGroup | undefined {
    return this.running?.replicator.group(name);
  }

  end(hasPower: boolean): void {
    this.running = null;
    if (hasPower) {
      this.machine.kill();
    } else {
      this.machine.losePower();
    }
  }

  /** Deletes a replica. This happens only when the meta leader requests it. */
  erase(group: string, onGone: () => void): void {
    const { disk } = this.machine;
    const path = `${stateDirectory}/${group}`;
    this.running?.replicator.remove(group, onGone);
    this.running?.states.delete(group);
    if (disk.exists(path)) {
      disk.remove(path);
    }
  }

  wipe(): void {
    const { disk } = this.machine;
    disk.removeDirectory("/data");
    disk.makeDirectory("/data");
    disk.syncVolumeNow("/");
  }

  #stateOf(group: string): ReplicatedState {
    const { running } = this;
    if (running === null) {
      throw new Error(`${this.address} does not run`);
    }
    const other = this.otherState(running.storage, group);
    if (other !== null) {
      return other;
    }
    const state = new KeyValueState(running.storage, stateDirectory, group);
    running.states.set(group, state);
    this.onState(group, state);
    return state;
  }
}
