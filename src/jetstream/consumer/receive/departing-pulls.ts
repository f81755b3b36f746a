// Decides how each open pull request reaches the next leader when a consumer's leadership ends, so that it arrives there once.

import { type ContinuedReply, minPauseMillis, type OpenPull } from "../../stream/receiver-state.ts";
import type { ConsumerCore } from "../consumer-core.ts";
import type { PullRequest } from "./pull-queue.ts";

/** After a pause this long the followers have another leader, and ignore the reports of this one. */
const replacedMillis = 4000;

export class DepartingPulls {
  readonly #core: ConsumerCore;
  /** The final report has these. */
  readonly #handedOver: OpenPull[] = [];
  /** The next leader may have a copy of these. */
  readonly #orphaned: OpenPull[] = [];
  /** No other server knows these. */
  readonly #late: OpenPull[] = [];

  constructor(core: ConsumerCore) {
    this.#core = core;
  }

  add(request: PullRequest): void {
    this.#listFor(request)?.push(request.state);
  }

  passOn(continued: readonly ContinuedReply[]): void {
    const { deps } = this.#core;
    const { account, name, pullCluster } = deps.stream;
    const stream = { domain: deps.settings.domain, account, name };
    pullCluster?.passOn(stream, this.#orphaned, false, deps.reporter?.term);
    pullCluster?.passOn(stream, this.#late, true);
    pullCluster?.onHandedOver(stream, this.#handedOver);
    if (deps.reporter?.hasHandedOver && deps.reporter.omitsContinuedReplies) {
      pullCluster?.passOnContinued(stream, deps.name, continued);
    }
  }

  #listFor({ reportId, arrivedAt, isForwarded, isInherited }: PullRequest): OpenPull[] | null {
    const { deps, isSuspended } = this.#core;
    const { reporter } = deps;
    if (reporter?.hasHandedOver) {
      return reportId === 0 ? this.#late : this.#handedOver;
    }
    // Entry servers resume nothing after a planned change.
    const pauseMillis =
      reporter === undefined || isSuspended ? 0 : arrivedAt - reporter.pausedSince;
    if (isForwarded) {
      // A request that waited for a paused leader also goes from its entry server to the successor, which may have served it by now.
      return pauseMillis >= minPauseMillis ? null : this.#orphaned;
    }
    return pauseMillis >= replacedMillis && !isInherited ? this.#late : this.#orphaned;
  }
}
