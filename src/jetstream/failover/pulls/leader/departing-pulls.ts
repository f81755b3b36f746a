// Decides how each open pull request reaches the next leader when a consumer's leadership ends, so
// that it arrives there once.

import type { ConsumerCore } from "../../../consumer/consumer-core.ts";
import type { PullRequest } from "../../../consumer/receive/pull-request.ts";
import {
  mayBeReplaced,
  noEntry,
  type OpenPull,
  unknownEntry,
} from "../../../stream/receiver-state.ts";

export class DepartingPulls {
  readonly #core: ConsumerCore;
  /** Requests that the handover's final report includes. */
  readonly #handedOver: OpenPull[] = [];
  /** Requests of which the next leader may have a copy. */
  readonly #orphaned: OpenPull[] = [];
  /** Requests that no other server knows. */
  readonly #late: OpenPull[] = [];
  /**
   * Requests that arrived while this leader was paused, by the entry server that normally resumes
   * them.
   */
  readonly #forwarded: Map<string, OpenPull[]> = new Map();

  constructor(core: ConsumerCore) {
    this.#core = core;
  }

  add(request: PullRequest): void {
    this.#listFor(request)?.push(request.state);
  }

  passOn(): void {
    const { deps } = this.#core;
    const { pullCluster } = deps.stream;
    const stream = this.#core.streamName;
    const term = deps.reporter?.term;
    pullCluster?.passOn(stream, this.#orphaned, { term });
    pullCluster?.passOn(stream, this.#late, { isLate: true });
    for (const [entry, pulls] of this.#forwarded) {
      pullCluster?.passOn(stream, pulls, { term, entry });
    }
    pullCluster?.onHandedOver(stream, this.#handedOver);
  }

  /** Returns null if the request is left to other servers. */
  #listFor(request: PullRequest): OpenPull[] | null {
    const { deps, now } = this.#core;
    const { reporter, fence } = deps;
    const isReported = request.reportId !== 0;
    if (reporter?.hasHandedOver) {
      return isReported ? this.#handedOver : this.#late;
    }
    // Entry servers resume nothing after a planned change.
    if (reporter === undefined || fence?.isSuspended || !mayBeReplaced(reporter)) {
      return this.#orphaned;
    }
    // This leader was frozen, and a successor has served the requests that entry servers have
    // resumed.
    const isForwarded = request.backup === "entryServer";
    const arrivedBeforePause = request.pausedSince !== reporter.pausedSince();
    if (arrivedBeforePause) {
      // The successor has sent the status of an expired request.
      return isForwarded && now >= request.expiresAt ? null : this.#orphaned;
    }
    if (!isForwarded) {
      return isReported || request.isInherited ? this.#orphaned : this.#late;
    }
    // The request is sent on only if its client leaves the entry server, which must be known in
    // order to check that.
    const { entry } = request.origin;
    if (entry === noEntry || entry === unknownEntry || request.isInherited) {
      return null;
    }
    return this.#forwarded.getOrInsert(entry, []);
  }
}
