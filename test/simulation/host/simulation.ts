// Simulates a whole cluster in one process: machines with disks, the network between them, and a
// clock that the test advances. The same seed produces the same run byte for byte, which `digest`
// can verify.

import { createHash } from "node:crypto";
import { SimulatedDisk } from "./simulated-disk.ts";
import { SimulatedHost } from "./simulated-host.ts";
import { SimulatedNetwork } from "./simulated-network.ts";
import { SimulatedObjectStore } from "./simulated-object-store.ts";
import { SimulatedRandom } from "./simulated-random.ts";
import type { FrozenClock, SimulatedScheduler } from "./simulated-scheduler.ts";
import { SimulatedTime } from "./simulated-time.ts";

/** The initial disk capacity of a machine. */
export const diskBytes: number = 2 ** 30;

export class Simulation {
  readonly time: SimulatedTime = new SimulatedTime();
  readonly random: SimulatedRandom;
  readonly network: SimulatedNetwork;
  readonly objectStore: SimulatedObjectStore;
  readonly #machines: Map<string, SimulatedMachine> = new Map();
  /** A running checksum of all network traffic and of when it arrived. */
  #traffic = 0;

  constructor(seed: number) {
    this.random = new SimulatedRandom(seed);
    this.network = new SimulatedNetwork(this.time, this.random);
    this.objectStore = new SimulatedObjectStore(this.time, new SimulatedRandom(~seed));
    this.network.onBytes = (bytes) => {
      this.#traffic = Bun.hash.crc32(bytes, (this.#traffic + this.time.monotonicMillis()) >>> 0);
    };
  }

  /** Returns the machine with this address, creating it on first use. */
  machine(address: string): SimulatedMachine {
    let machine = this.#machines.get(address);
    if (machine === undefined) {
      machine = new SimulatedMachine(this, address);
      this.#machines.set(address, machine);
    }
    return machine;
  }

  /**
   * Returns a hash of all network traffic so far, its arrival times and the contents of the disks.
   */
  digest(): string {
    const hash = createHash("sha256").update(`${this.#traffic} `);
    for (const { address, disk } of this.#machines.values()) {
      for (const [path, bytes] of disk.files()) {
        hash.update(`${address} ${path} ${bytes.length} `).update(bytes);
      }
    }
    return hash.digest("hex");
  }
}

export class SimulatedMachine {
  readonly address: string;
  /** The offset of this machine's wall clock. */
  wallOffsetMillis = 0;
  readonly environment: Record<string, string> = {};
  readonly #simulation: Simulation;
  readonly #scheduler: SimulatedScheduler;
  #disk: SimulatedDisk;
  readonly #running: SimulatedHost[] = [];
  #lastPid = 0;

  constructor(simulation: Simulation, address: string) {
    this.#simulation = simulation;
    this.address = address;
    const { random, network } = simulation;
    this.#scheduler = network.station(address).scheduler;
    this.#disk = new SimulatedDisk({ random, timers: this.#scheduler, capacity: diskBytes });
  }

  /** The current disk. It is a new instance after each kill or power loss. */
  get disk(): SimulatedDisk {
    return this.#disk;
  }

  /** Starts a process, restoring power first if necessary. */
  begin(): SimulatedHost {
    const { time, random, network, objectStore } = this.#simulation;
    network.setPower(this.address, true);
    this.#lastPid += 1;
    const host = new SimulatedHost({
      address: this.address,
      pid: this.#lastPid,
      time,
      wallOffset: () => this.wallOffsetMillis,
      random: random.fork(),
      network,
      disk: this.#disk,
      objectStore,
      environment: this.environment,
    });
    this.#running.push(host);
    return host;
  }

  /**
   * Stops all processes: no timer, socket or disk callback runs until `thaw`. The operating system
   * still accepts connections and buffers data, so peers notice only the silence. The wall clock
   * keeps running.
   */
  freeze(clock: FrozenClock = "running"): void {
    this.#scheduler.freeze(clock);
  }

  thaw(): void {
    this.#scheduler.thaw();
  }

  /** Kills all processes without a clean shutdown. No written data is lost. */
  kill(): void {
    this.#end(true);
    this.#disk = this.#disk.killProcess(this.#scheduler);
  }

  /** Cuts the power. Any part of the unsynced data may be lost, and peers are not notified. */
  losePower(): void {
    this.#end(false);
    this.#disk = this.#disk.losePower(this.#scheduler);
  }

  #end(hasPower: boolean): void {
    this.#simulation.network.setPower(this.address, hasPower);
    for (const host of this.#running.splice(0)) {
      host.end(hasPower);
    }
    this.#scheduler.reset();
  }
}
