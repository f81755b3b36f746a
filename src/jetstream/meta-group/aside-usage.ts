// Measures the data in `aside/`, whichever process has put it there.

import { backoffMillis } from "../../base/backoff.ts";
import { runWithin } from "../../base/gradual.ts";
import { failureOf } from "../../base/server-error.ts";
import { treeBytes } from "../../storage/file/tree-size.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";

/** A new directory is still being filled, so it is measured again at growing intervals. */
const minMeasureMillis = 500;
const maxMeasureMillis = 60_000;

export interface AsideSize {
  readonly directory: string;
  readonly bytes: number;
}

export class AsideUsage implements AsideSize {
  readonly directory: string;
  readonly #storage: LogDeps;
  #bytes = 0;
  #names = "";
  #measurements = 0;
  #dueMillis = 0;
  #isMeasuring = false;

  constructor(storage: LogDeps, clusterDirectory: string) {
    this.#storage = storage;
    this.directory = `${clusterDirectory}/aside`;
  }

  get bytes(): number {
    this.refresh();
    return this.#bytes;
  }

  /** Starts a measurement if one is due. That of a large directory ends in a later turn. */
  refresh(): void {
    const { disk, clock, timers } = this.#storage;
    if (this.#isMeasuring || disk.queue?.isStalled === true) {
      return;
    }
    let names = "";
    failureOf(() => {
      names = disk.exists(this.directory) ? disk.list(this.directory).join("/") : "";
    });
    const now = clock.monotonicMillis();
    if (names !== this.#names) {
      this.#names = names;
      this.#measurements = 0;
    } else if (names === "" || now < this.#dueMillis) {
      return;
    }
    this.#dueMillis = now + backoffMillis(minMeasureMillis, maxMeasureMillis, this.#measurements++);
    this.#isMeasuring = true;
    const jobs = timers.scheduler.background;
    const measurement = treeBytes(disk, this.directory);
    jobs.begin("size of set-aside data", () => {
      const step = runWithin(measurement, jobs);
      this.#isMeasuring = step.done !== true;
      this.#bytes = step.done === true ? step.value : this.#bytes;
      return this.#isMeasuring;
    });
  }
}
