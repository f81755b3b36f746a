// Keeps one disk budget for each volume of a store. There is usually one volume, but the directory
// of an account, a stream or the Raft state may be a mount point or a link to another.

import { failureOf } from "../../base/server-error.ts";
import { Timer } from "../../base/timer.ts";
import type { Disk, DiskSpace } from "../../ports/disk.ts";
import type { Host } from "../../ports/host.ts";
import type { Log } from "../../ports/log.ts";
import { BudgetedDisk } from "./budgeted-disk.ts";
import { DiskBudget, type DiskBudgetDeps } from "./disk-budget.ts";
import { ReserveFile } from "./reserve-file.ts";

const maintenanceMillis = 1000;
/** The pause before each step of preallocation, which keeps it out of the server's start. */
const growthMillis = 20;
/** After a sync has waited this long, a call to the file system may block too. */
const stalledMillis = 100;
/** A volume counts as full in the log until it has had room for this many seconds. */
const recoveredRounds = 10;

export interface StoreVolumesDeps extends Pick<DiskBudgetDeps, "streamBytes" | "buffers"> {
  readonly host: Pick<Host, "disk" | "timers"> & { readonly log: Log };
  /** The store's view of the host's disk. */
  readonly disk: Disk;
  readonly directory: string;
  readonly progress: { readonly waitMillis: number };
  /** Called when a volume has become full, but not again while it keeps filling up. */
  readonly onFull: () => void;
}

interface Volume {
  readonly budget: DiskBudget;
  readonly directory: string;
  roundsUntilRecovered: number;
}

export class StoreVolumes implements Disposable {
  /** Counts its writes towards the budgets, and takes space from their reserves. */
  readonly disk: Disk;
  /** The budget of the store's own directory. */
  readonly main: DiskBudget;
  readonly #deps: StoreVolumesDeps;
  readonly #volumes: Map<number, Volume> = new Map();
  /** The directories that are on another volume than their parents, each with a final slash. */
  readonly #mounts: Map<string, DiskBudget> = new Map();
  readonly #growth = new Timer();
  #isRunning = false;
  readonly #timers: DisposableStack = new DisposableStack();

  constructor(deps: StoreVolumesDeps) {
    this.#deps = deps;
    this.main = this.#add(this.#volumeOf(deps.directory) ?? -1, deps.directory);
    this.disk = new BudgetedDisk(deps.disk, (path) => this.#budgetOf(path));
    if (deps.disk.queue !== undefined) {
      deps.disk.queue.freeSpace = (attempt, isQuota): boolean => {
        const isVolumeFull = !isQuota && this.#volumes.size === 1;
        return this.#budgets.filter((budget) => budget.release(attempt, isVolumeFull)).length > 0;
      };
    }
  }

  get fullest(): DiskBudget {
    return this.#budgets.reduce((one, other) => (other.roomBytes < one.roomBytes ? other : one));
  }

  get #budgets(): readonly DiskBudget[] {
    return Array.from(this.#volumes.values(), ({ budget }) => budget);
  }

  /** Begins to measure and to preallocate. The process must have the store's lock. */
  start(): void {
    const { timers } = this.#deps.host;
    this.#timers.use(timers.every(maintenanceMillis, () => this.#maintain(), "shared"));
    this.#timers.defer(() => this.#releaseSpareReserves());
    this.#isRunning = true;
    this.#measureSoon();
  }

  /** The stores that tests and development leave behind must not each keep a reserve. */
  #releaseSpareReserves(): void {
    for (const budget of this.#isStalled ? [] : this.#budgets) {
      if (budget.roomBytes >= 2 * budget.reserveBytes) {
        budget.release(Number.POSITIVE_INFINITY);
      }
    }
  }

  [Symbol.dispose](): void {
    this.#timers.dispose();
    this.#isRunning = false;
    this.#growth.close();
  }

  /** Returns the budget of the volume that has this directory, or will have it once it exists. */
  locate(directory: string): DiskBudget {
    let volume = this.#volumeOf(directory);
    let top = directory;
    while (volume === null && parentOf(top) !== "") {
      top = parentOf(top);
      volume = this.#volumeOf(top);
    }
    const known = volume === null ? this.main : this.#volumes.get(volume)?.budget;
    if (volume === null || known === this.#budgetOf(`${directory}/`)) {
      return known ?? this.main;
    }
    const isInside = (path: string): boolean => path.startsWith(`${this.#deps.directory}/`);
    top = isInside(top) ? top : directory;
    while (isInside(parentOf(top)) && this.#volumeOf(parentOf(top)) === volume) {
      top = parentOf(top);
    }
    const budget = known ?? this.#add(volume, top);
    this.#mounts.set(`${top}/`, budget);
    return budget;
  }

  #budgetOf(path: string): DiskBudget {
    let longest = "";
    for (const prefix of this.#mounts.keys()) {
      longest = prefix.length > longest.length && path.startsWith(prefix) ? prefix : longest;
    }
    return this.#mounts.get(longest) ?? this.main;
  }

  #volumeOf(path: string): number | null {
    const { disk } = this.#deps.host;
    let volume: number | null = null;
    failureOf(() => {
      volume = disk.exists(path) ? disk.volumeOf(path) : null;
    });
    return volume;
  }

  #add(volume: number, directory: string): DiskBudget {
    const { host, streamBytes, buffers } = this.#deps;
    const deps: DiskBudgetDeps = {
      reserve: new ReserveFile(host.disk.preallocation ?? null, directory),
      measure: (onDone) =>
        host.disk.measureSpace(directory, (space) => {
          if (!this.#timers.disposed) {
            onDone(space);
          }
        }),
      onMeasured: () => this.#adjust(budget),
      streamBytes,
      buffers,
    };
    const budget = new DiskBudget(deps, this.#isRunning ? null : spaceAt(host.disk, directory));
    if (this.#isRunning) {
      budget.measure();
    }
    this.#volumes.set(volume, { budget, directory, roundsUntilRecovered: 0 });
    return budget;
  }

  get #isStalled(): boolean {
    const { disk, progress } = this.#deps;
    return disk.queue?.isStalled === true || progress.waitMillis >= stalledMillis;
  }

  #adjust(budget: DiskBudget): void {
    if (this.#isRunning && !this.#isStalled && budget.adjustReserve()) {
      this.#measureSoon();
    }
  }

  #measureSoon(): void {
    this.#growth.start(this.#deps.host.timers, growthMillis, () => {
      for (const budget of this.#budgets) {
        budget.measure();
      }
    });
  }

  #maintain(): void {
    for (const volume of this.#volumes.values()) {
      volume.budget.tick();
      this.#logChange(volume);
      for (const reclaimer of volume.budget.isLow ? volume.budget.reclaimers : []) {
        reclaimer.reclaim();
      }
    }
  }

  #logChange(volume: Volume): void {
    const { log } = this.#deps.host;
    const { budget, directory } = volume;
    if (budget.isFull) {
      if (volume.roundsUntilRecovered === 0) {
        log.error(
          `JetStream: the disk of ${directory} is full except for its reserve: this server stores no new messages until streams are drained, purged or deleted, or the volume is enlarged`,
        );
        this.#deps.onFull();
      }
      volume.roundsUntilRecovered = recoveredRounds;
    } else if (volume.roundsUntilRecovered > 0 && --volume.roundsUntilRecovered === 0) {
      log.notice(`JetStream: the disk of ${directory} has space again`);
    }
  }
}

/** Returns null if the volume cannot be measured. */
function spaceAt(disk: Disk, path: string): DiskSpace | null {
  let space: DiskSpace | null = null;
  failureOf(() => {
    space = disk.space(path);
  });
  return space;
}

function parentOf(path: string): string {
  return path.slice(0, Math.max(path.lastIndexOf("/"), 0));
}
