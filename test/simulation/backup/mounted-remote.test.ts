// Runs `create` and `prune` on a model of `rclone mount`. It cannot read a file that is open for
// writing, removes a file from the remote at once, and uploads new files late and in any order.

import { expect, test } from "bun:test";
import { DiskError } from "../../../src/base/server-error.ts";
import { seeds } from "../../support/seeds.ts";
import { BackupWorld, directory, type StoredMessage, spare } from "./backup-world.ts";

const minuteMillis = 60_000;
const maxUploadMinutes = 55;

test("a first backup reads no file that is still being written", () =>
  BackupWorld.play(1, 1, async (world) => {
    const { disk } = world.machine;
    const openFile = disk.openFile.bind(disk);
    const written = new Set<string>();
    disk.openFile = (path, access) => {
      if (written.has(path)) {
        throw new DiskError("EPERM", `open ${path}: operation not permitted`);
      }
      const file = openFile(path, access);
      if (access === "create") {
        written.add(path);
        file[Symbol.dispose] = (): void => void written.delete(path);
      }
      return file;
    };
    await world.addStream("S");
    await world.addWorker("S");
    await world.put("s.a", world.noise(10_000));
    const point = await world.create();
    expect(point).toMatchObject({ warnings: [], consistent: true });
    expect(point.stored_bytes).toBeLessThan(10_000);
    await world.done("verify");
  }));

class MountedRemote {
  readonly #world: BackupWorld;
  /** When each file reaches the remote, by its path. */
  readonly #arrivals: Map<string, number> = new Map();
  /** The messages of each point, by its time. */
  readonly #saved: Map<string, readonly StoredMessage[]> = new Map();
  #hadPoint = false;

  constructor(world: BackupWorld) {
    this.#world = world;
    Object.assign(world.machine.disk, { isUserSpace: () => true });
  }

  get #nowMillis(): number {
    return this.#world.cluster.simulation.time.wallMillis() + this.#world.machine.wallOffsetMillis;
  }

  async create(): Promise<void> {
    this.#saved.set((await this.#world.create()).time, await this.#world.messages("S"));
    await this.#check();
  }

  async prune(age: string): Promise<void> {
    expect(await this.#world.done(`prune --keep ${age}`)).toContain("--upload-lag");
    await this.#check();
  }

  async wait(minutes: number): Promise<void> {
    this.#world.machine.wallOffsetMillis += minutes * minuteMillis;
    await this.#check();
  }

  /**
   * Once the remote has had a whole point, it must always have one. A command only adds files that
   * arrive later, so the remote has the fewest files after its last removal.
   */
  async #check(): Promise<void> {
    const world = this.#world;
    const files = world.files();
    const arrivalOf = (path: string): number =>
      this.#arrivals.getOrInsertComputed(path, () => {
        const minutes = 1 + world.cluster.simulation.random.below(maxUploadMinutes);
        return this.#nowMillis + minutes * minuteMillis;
      });
    world.setFiles(new Map([...files].filter(([path]) => arrivalOf(path) <= this.#nowMillis)));
    let hasPoint = false;
    for (const { time } of (await world.points()).toReversed()) {
      hasPoint = (await world.run(`restore --at ${time}`, spare)).code === 0;
      if (hasPoint) {
        expect(await world.messages("S", spare)).toEqual(this.#saved.get(time) ?? []);
        await world.api("STREAM.DELETE.S", "", spare);
        break;
      }
    }
    expect(hasPoint || !this.#hadPoint).toBe(true);
    this.#hadPoint = hasPoint;
    world.setFiles(files);
  }
}

test.each(seeds(4))(
  "the remote always has a whole point, and is pruned in the end (seed %d)",
  (seed) =>
    BackupWorld.play(1, seed, async (world) => {
      const { random } = world.cluster.simulation;
      const remote = new MountedRemote(world);
      await world.addStream("S", { max_msgs_per_subject: 1 });
      await world.put("s.kept", "<kept>");
      for (let round = 0; round < 12; round++) {
        await world.put(`s.${round}`, "<added>");
        await world.put("s.replaced", `<replaced ${round}>`);
        await remote.create();
        for (let left = 1 + random.below(2); left > 0; left--) {
          await remote.wait([0, 0, 20, 61, 1440][random.below(5)] ?? 0);
          await remote.prune(["0s", "0s", "2h"][random.below(3)] ?? "");
        }
      }
      for (let left = 2; left > 0; left--) {
        await remote.wait(61);
        await remote.prune("0s");
      }
      expect(world.machine.disk.list(`${directory}/points`)).toHaveLength(1);
      expect(world.storedText().match(/<replaced \d+>/g)).toEqual(["<replaced 11>"]);
    }),
  60_000,
);

test("--upload-lag overrides what the type of the volume implies", () =>
  BackupWorld.play(1, 1, async (world) => {
    await world.addStream("S");
    await world.create();
    await world.create();
    expect(await world.done("prune --keep 0s --upload-lag 10m")).toContain("removed 0 points");
    Object.assign(world.machine.disk, { isUserSpace: () => true });
    expect(await world.done("prune --keep 0s --upload-lag 0")).toStartWith("removed 1 point,");
  }));
