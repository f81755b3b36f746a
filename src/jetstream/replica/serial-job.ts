// Runs one job of a replica at a time, in steps. A caller that needs the job's result can complete it at once.

import { atOnce, type Gradual } from "../../base/gradual.ts";
import type { Scans } from "../stream/scans.ts";

export class SerialJob {
  readonly #scans: Scans;
  #complete: (() => void) | null = null;

  constructor(scans: Scans) {
    this.#scans = scans;
  }

  /** Completes the previous job, and takes the first step of this one. The result is null if the stream is closed before the last. */
  run<Result>(work: Gradual<Result>, onDone: (result: Result | null) => void): void {
    this.complete();
    const first = work.next();
    if (first.done === true || this.#scans.isEnded) {
      onDone(first.done === true ? first.value : atOnce(work));
      return;
    }
    const scan = this.#scans.run(work, (result) => {
      this.#complete = null;
      onDone(result === "unavailable" ? null : result);
    });
    if (scan !== null) {
      this.#complete = (): void => {
        this.#complete = null;
        const result = atOnce(work);
        scan[Symbol.dispose]();
        onDone(result);
      };
    }
  }

  complete(): void {
    this.#complete?.();
  }
}
