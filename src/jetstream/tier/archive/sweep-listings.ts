// Lists an archive at growing intervals, so that a sweep finds the files that failed or late
// requests have left in the bucket. A slow listing does not delay the manifest.

import { backoffMillis } from "../../../base/backoff.ts";
import { messageOrRethrow } from "../../../base/server-error.ts";
import { Timer } from "../../../base/timer.ts";
import type { Timers } from "../../../ports/timers.ts";
import type { Archive } from "../../store/store-tier.ts";
import { type ArchiveListing, listArchive } from "./archive-listing.ts";
import { firstSweepMillis, maxSweepMillis } from "./archive-sweeper.ts";
import type { BucketRequests } from "./bucket-requests.ts";

export interface SweepListingsDeps {
  readonly archive: Archive;
  readonly timers: Timers;
  /** Called with an exception that is not a failure of the bucket. */
  readonly onBroken: (error: unknown) => void;
}

/**
 * A sweep collects about this many outdated manifest files. They pile up in a bucket that refuses
 * deletions.
 */
const maxOutdatedFiles = 65_536;
/** A round waits this long for a sweep's listing. A slower one is left to a later round. */
const maxListingWaitMillis = 2000;

export class SweepListings {
  readonly #deps: SweepListingsDeps;
  readonly #requests: BucketRequests;
  readonly #wantRound: () => void;
  readonly #timer = new Timer();
  /** The sweeps since late writes were last expected. */
  #sweeps = 0;
  #isSweepDue = true;
  /** The listing of the sweep in progress. `result` is the reason if it has failed. */
  #listing: { result: ArchiveListing | string | null } | null = null;

  constructor(deps: SweepListingsDeps, requests: BucketRequests, wantRound: () => void) {
    this.#deps = deps;
    this.#requests = requests;
    this.#wantRound = wantRound;
    this.#sweepLater(0);
  }

  get isListing(): boolean {
    return this.#listing !== null;
  }

  /** Begins a listing if a sweep is due. Returns null unless one has ended. */
  async take(): Promise<ArchiveListing | string | null> {
    if (this.#isSweepDue && this.#listing === null) {
      const listing: { result: ArchiveListing | string | null } = { result: null };
      this.#listing = listing;
      const ended = listArchive(this.#requests, this.#deps.archive, maxOutdatedFiles)
        .catch(messageOrRethrow)
        .then((found) => {
          listing.result = found;
        }, this.#deps.onBroken);
      await this.#requests.until<void>((timers, done) => {
        void ended.then(done);
        return timers.after(maxListingWaitMillis, done);
      });
      if (listing.result === null) {
        void ended.then(() => this.#wantRound());
      }
    }
    const result = this.#listing?.result ?? null;
    this.#listing = result === null ? this.#listing : null;
    return result;
  }

  /** Call this when a sweep has used the result of `take`. */
  swept(): void {
    this.#isSweepDue = false;
  }

  /** A write has failed, and may still take effect. Starts again at the shortest interval. */
  expectLateWrites(): void {
    if (this.#sweeps > 0) {
      this.#sweepLater(0);
    }
  }

  close(): void {
    this.#timer.close();
  }

  #sweepLater(sweeps: number): void {
    this.#sweeps = sweeps;
    const millis = backoffMillis(firstSweepMillis, maxSweepMillis, sweeps);
    this.#timer.start(this.#deps.timers, millis, () => {
      this.#isSweepDue = true;
      this.#sweepLater(sweeps + 1);
      this.#wantRound();
    });
  }
}
