// Decides how each open pull request reaches the next leader when a consumer's leadership ends, so that it arrives there once. It also
// tells that leader which deliveries were never sent.

import type { ConsumerCore } from "../../../consumer/consumer-core.ts";
import type { PullRequest } from "../../../consumer/receive/pull-queue.ts";
import {
  type ContinuedReply,
  mayBeReplaced,
  noEntry,
  type OpenPull,
  unknownEntry,
} from "../../../stream/receiver-state.ts";
import type { StreamName } from "../../../stream/stream-name.ts";
import { maxContinuedWaitMillis, maxOrphanMillis } from "../../timing.ts";
import { continuedMessage, unsentMessages } from "../resumed-pull.ts";

export function streamNameOf({ deps: { settings, stream } }: ConsumerCore): StreamName {
  return { domain: settings.domain, account: stream.account, name: stream.name };
}

/** Call this before the deferred deliveries are discarded. The next leader may commit their records, and would wait for the ack wait. */
export function passOnUnsent(core: ConsumerCore): void {
  const { name, stream, reporter } = core.deps;
  const unsent = core.sender.deferred?.all ?? [];
  if (reporter !== undefined && unsent.length > 0) {
    const { term } = reporter;
    stream.pullCluster?.passOnNotices(streamNameOf(core), name, maxOrphanMillis, () =>
      unsentMessages(term, unsent),
    );
  }
}

export class DepartingPulls {
  readonly #core: ConsumerCore;
  /** The final report has these. */
  readonly #handedOver: OpenPull[] = [];
  /** The next leader may have a copy of these. */
  readonly #orphaned: OpenPull[] = [];
  /** No other server knows these. */
  readonly #late: OpenPull[] = [];
  /** These waited for this leader during a pause. By entry server, which normally resumes them. */
  readonly #forwarded: Map<string, OpenPull[]> = new Map();

  constructor(core: ConsumerCore) {
    this.#core = core;
  }

  add(request: PullRequest): void {
    this.#listFor(request)?.push(request.state);
  }

  passOn(continued: readonly ContinuedReply[]): void {
    const { deps } = this.#core;
    const { pullCluster } = deps.stream;
    const stream = streamNameOf(this.#core);
    const term = deps.reporter?.term;
    pullCluster?.passOn(stream, this.#orphaned, { term });
    pullCluster?.passOn(stream, this.#late, { isLate: true });
    for (const [entry, pulls] of this.#forwarded) {
      pullCluster?.passOn(stream, pulls, { term, entry });
    }
    pullCluster?.onHandedOver(stream, this.#handedOver);
    if (
      deps.reporter?.hasHandedOver &&
      deps.reporter.omitsContinuedReplies &&
      continued.length > 0
    ) {
      pullCluster?.passOnNotices(stream, deps.name, maxContinuedWaitMillis, (now) =>
        continued.map((one) => continuedMessage(one, now)),
      );
    }
  }

  #listFor(request: PullRequest): OpenPull[] | null {
    const { deps, now } = this.#core;
    const { reporter, fence } = deps;
    if (reporter?.hasHandedOver) {
      return request.reportId === 0 ? this.#late : this.#handedOver;
    }
    // Entry servers resume nothing after a planned change.
    if (reporter === undefined || fence?.isSuspended || !mayBeReplaced(reporter)) {
      return this.#orphaned;
    }
    const {
      pausedSince,
      isForwarded,
      origin: { entry },
    } = request;
    if (pausedSince !== reporter.pausedSince()) {
      // The successor has sent the status of an expired request.
      return isForwarded && now >= request.expiresAt ? null : this.#orphaned;
    }
    if (!isForwarded) {
      return request.reportId === 0 && !request.isInherited ? this.#late : this.#orphaned;
    }
    if (entry === noEntry || entry === unknownEntry || request.isInherited) {
      return null;
    }
    const pulls = this.#forwarded.get(entry) ?? [];
    this.#forwarded.set(entry, pulls);
    return pulls;
  }
}
