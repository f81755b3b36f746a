// Creates the optional features of a stream (batches, counters, schedules, mirror and sources) and holds the state that they
// share across all streams of a server.

import { Batches } from "./batch/batch.ts";
import type { BatchTotals } from "./batch/open-batches.ts";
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

  /** `openOrigins` overrides where the origin journal is stored, for a stream whose directory is not derived from its name. */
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
