// Runs one seed of what operators do with volumes. Copies are taken at different times of a working
// cluster. Each server then gets its current volume, an older copy, an empty volume or another
// server's volume, and the servers start in a drawn order.

import { expect } from "bun:test";
import type { SimulatedRandom } from "../../host/simulated-random.ts";
import type { SeededRun } from "../../run-seeds.ts";
import { three } from "../support/diagnosed-cluster.ts";
import { type Volume, VolumeCluster } from "../support/volume-cluster.ts";

const emptyVolume: Volume = new Map();

export class VolumeRun implements SeededRun {
  readonly history: string[] = [];
  readonly #world: VolumeCluster;
  readonly #random: SimulatedRandom;
  #createdStreams = 0;

  constructor(seed: number) {
    this.#world = new VolumeCluster(seed);
    this.#random = this.#world.simulation.random;
  }

  async run(): Promise<void> {
    const world = this.#world;
    try {
      await world.form();
      const copies = await this.#takeCopies();
      for (const index of three) {
        world.kill(index);
      }
      await world.run(1000);
      const owners = this.#mountVolumes(copies);
      await this.#startInTurn();
      if (!(await world.becomesHealthy())) {
        // Three distinct volumes, or two and an empty one, always have a quorum.
        const present = owners.filter((owner) => owner !== null);
        const hasQuorum = present.length > 1 && new Set(present).size === present.length;
        // The exception is a stream that was being scaled down to the volume that is lost.
        const hasLostStream =
          present.length < 3 && (await this.#isAdvised("nats stream rm SCALED"));
        // Two histories can also begin the same term, which halts a replica until its restart.
        const isExcused = hasLostStream || (await world.serverWithRivalLeader()) !== null;
        expect(hasQuorum && !isExcused, "a cluster with a quorum stays unhealthy").toBe(false);
        await this.#followAdvice();
      }
      await world.createStreams();
      await world.expectConsistent();
    } catch (failure) {
      this.history.push(...(await world.describe()));
      throw failure;
    }
  }

  async #takeCopies(): Promise<readonly Volume[]> {
    const world = this.#world;
    const copies: Volume[] = [];
    await this.#work(0);
    for (const index of this.#order()) {
      const isStopped = this.#random.below(2) === 0;
      this.history.push(`copy s${index}, ${isStopped ? "stopped" : "running"}`);
      if (isStopped) {
        await world.stop(index);
      }
      copies[index] = world.volumeOf(index);
      if (isStopped) {
        world.start(index);
        expect(await world.becomesHealthy()).toBe(true);
      }
      await this.#work(index);
    }
    return copies;
  }

  /** Returns the server that each volume is from, or null for an empty one. */
  #mountVolumes(copies: readonly Volume[]): readonly (number | null)[] {
    const world = this.#world;
    const current = three.map((index) => world.volumeOf(index));
    const homes = this.#random.below(4) === 0 ? this.#order() : three;
    world.forgetAcknowledgements();
    return homes.map((home, index) => {
      const kind = this.#random.pick([
        ...Array(8).fill("older"),
        "current",
        "current",
        "empty",
        "other",
      ]);
      const owner = kind === "other" ? (home + 1 + this.#random.below(2)) % 3 : home;
      const volumes = kind === "current" ? current : copies;
      world.mount(index, kind === "empty" ? emptyVolume : (volumes[owner] ?? emptyVolume));
      this.history.push(`s${index} gets: ${kind}, of s${owner}`);
      return kind === "empty" ? null : owner;
    });
  }

  async #startInTurn(): Promise<void> {
    const world = this.#world;
    const order = this.#order();
    for (const [started, index] of order.entries()) {
      this.history.push(`start s${index}`);
      world.start(index);
      if (started > 0 && this.#random.below(4) > 0) {
        await world.run(this.#random.pick([500, 3000, 6000]));
        await this.#work(index);
      }
      await world.expectOneCluster();
    }
  }

  async #work(index: number): Promise<void> {
    const world = this.#world;
    const steps: Readonly<Record<string, () => Promise<unknown>>> = {
      publish: () => world.publish(index, 1 + this.#random.below(4)),
      acknowledge: () => world.takeJobs(index, 1 + this.#random.below(4)),
      compact: () => world.compactLogs(index),
      stepDown: () => world.lead(index),
      create: () => world.createStream(index, `X${this.#createdStreams++ % 2}`),
      delete: () => world.deleteStream(index, `X${this.#random.below(2)}`),
      scale: () => world.scale(index, this.#random.pick([1, 3])),
    };
    for (let left = 1 + this.#random.below(3); left > 0; left--) {
      const name = this.#random.pick(["publish", "publish", ...Object.keys(steps)]);
      this.history.push(`  ${name}`);
      await steps[name]?.();
    }
    await world.run(this.#random.pick([0, 200, 1500]));
  }

  async #isAdvised(command: string): Promise<boolean> {
    for (const index of three) {
      if ((await this.#world.doctor(index)).some(({ advice }) => advice.includes(command))) {
        return true;
      }
    }
    return false;
  }

  /** Does only what the doctor's advice says. */
  async #followAdvice(): Promise<void> {
    const world = this.#world;
    for (let round = 0; round < 6; round++) {
      await world.publish(round % 3, 1);
      await world.expectOneCluster();
      this.history.push(`advice: ${await world.followAdvice()}`);
      if (await world.becomesHealthy()) {
        return;
      }
    }
    throw new Error("the doctor's advice does not lead to a healthy cluster");
  }

  #order(): readonly number[] {
    const first = this.#random.below(3);
    const step = 1 + this.#random.below(2);
    return three.map((at) => (first + at * step) % 3);
  }
}
