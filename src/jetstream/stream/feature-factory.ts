// Makes the features of a stream beside the plain path, and holds what all streams of a server share in them.

import { Batches } from "./batch/batch.ts";
import type { BatchTotals } from "./batch/batch-limits.ts";
import { Counter } from "./publish/counter.ts";
import { Schedules } from "./schedule/schedule.ts";
import { type OriginDeps, Origins } from "./source/source-origins.ts";
import type { StreamCore, StreamFeatures } from "./stream-features.ts";

export class FeatureFactory {
  readonly #deps: OriginDeps;
  /** Open batches of all streams. */
  readonly batchTotals: BatchTotals = { atomic: 0, fast: 0 };

  constructor(deps: OriginDeps) {
    this.#deps = deps;
  }

  /** `openOrigins`: where a stream keeps that whose files are not below its name. */
  make(
    core: StreamCore,
    openOrigins: OriginDeps["openOrigins"] = this.#deps.openOrigins,
  ): StreamFeatures {
    const batches = new Batches(core, this.batchTotals);
    const schedules = new Schedules(core);
    const origins = new Origins(core, { ...this.#deps, openOrigins });
    return {
      batches,
      counter: new Counter(core),
      schedules,
      lifecycles: [batches, schedules, origins],
      origins,
    };
  }
}
