// Decides, each time a mirror or source gets a consumer, whether its position still applies to the
// origin. If that is not evident, it runs a search and gives the result to the mirror or source.

import { required } from "../../../base/assert.ts";
import type { StreamSourceConfig } from "../config/stream-config.ts";
import type { StreamCore } from "../stream-core.ts";
import {
  type Agreement,
  agreementByName,
  type Candidate,
  HistorySearch,
  type SearchedOrigin,
  type SearchStep,
} from "./history-search.ts";
import type { MessageStamp, OriginHistory } from "./origin-history.ts";
import type { OriginRecord } from "./origin-record.ts";
import { keepsPosition, type OriginConsumer, type OriginStream } from "./source-request.ts";

export type OriginKind = "mirror" | "source";

/** The position of a mirror or of one source. */
export interface CopyPosition<C extends Candidate = Candidate> {
  readonly kind: OriginKind;
  readonly source: StreamSourceConfig;
  /** The origin sequence of the last stored message, or 0 if there is none. */
  readonly position: number;
  /** The identity of the origin stream that `position` refers to, or "" if it is unknown. */
  readonly identity: string;
  readonly record: Readonly<OriginRecord>;
  /** From an edit until `resume`: the position has yet to be derived from the candidates. */
  readonly isEdited: boolean;
  /** The sequence at which to read from the beginning, or 0 for the configured start. */
  firstSequence?(isOriginChanged: boolean): number;
  current(): C;
  /** All positions that may apply to the origin, the likeliest last. */
  candidates(): readonly C[];
  /** The position applies. The history may have gained samples. */
  verified(history: OriginHistory): void;
  /** The origin is no longer the stream that was copied. `resume` follows eventually. */
  originChanged?(): void;
  /**
   * Sets the position, and calls back when it is durable. The origin has nothing before `first`.
   */
  resume(
    agreements: readonly Agreement<C>[],
    origin: ResumedOrigin,
    onReady: () => void,
    first: MessageStamp,
  ): void;
}

export interface ResumedOrigin extends Omit<OriginRecord, "history"> {
  readonly identity: string;
}

export class PositionCheck {
  /** While it is set, the delivered messages are compared and not stored. */
  search: HistorySearch<Candidate> | null = null;
  readonly #core: StreamCore;
  readonly #copy: CopyPosition;
  #change: SearchedOrigin["change"] = "none";
  /** The start of the consumer that the search is waiting for. */
  #wanted: number | null = null;
  /** The sequence at which the last consumer began. */
  #began = 0;

  constructor(core: StreamCore, copy: CopyPosition) {
    this.#core = core;
    this.#copy = copy;
  }

  /** Whether the position is assumed to apply. Otherwise `resume` has to set it. */
  get hasPosition(): boolean {
    return this.#change !== "proven" && !this.#copy.isEdited;
  }

  /** The identity that the origin must have, or "", and the sequence that it must have reached. */
  get expected(): Pick<CopyPosition, "identity" | "position"> {
    const identity = this.search?.origin.identity ?? "";
    return this.hasPosition ? this.#copy : { identity, position: 0 };
  }

  /**
   * The sequence at which the next consumer starts, or 0 for the configured start. A durable
   * consumer ignores it unless the origin has lost that consumer, and cannot be moved back later.
   */
  get start(): number {
    const { position, record } = this.#copy;
    const continues = this.hasPosition && position > 0 && !record.isDurable;
    const start = this.#wanted ?? (continues ? position + 1 : 0);
    return start || (this.#copy.firstSequence?.(this.#change === "proven") ?? 0);
  }

  seek(sequence: number): void {
    this.#wanted = sequence;
  }

  originChanged(): void {
    this.#change = "proven";
    this.cancel();
    this.#copy.originChanged?.();
  }

  cancel(): void {
    this.search = null;
    this.#wanted = null;
  }

  /** Whether the origin's message proves that it has reused a copied sequence. */
  contradicts(sequence: number, timeMicros: number): boolean {
    const copy = this.#copy;
    return (
      copy.identity !== "" && copy.record.history.compare(sequence, timeMicros) === "different"
    );
  }

  opened(consumer: OriginConsumer, { identity, previous }: OriginStream): SearchStep {
    const isWanted = this.#wanted !== null;
    this.#wanted = null;
    this.#began = consumer.deliveredSequence + 1;
    if (this.search !== null && isWanted) {
      return this.search.opened(consumer.pending);
    }
    const isDurable = keepsPosition(consumer, identity);
    const origin = { identity, isDurable, change: this.#change, nowMicros: consumer.nowMicros };
    // A server that reports no identity may delete the messages of a work queue as it delivers
    // them, so none may be read without being stored.
    const isSearchable = identity !== "";
    if (!this.hasPosition) {
      const candidates = this.#copy.candidates();
      this.search = new HistorySearch(candidates, origin);
      return isSearchable && candidates.length > 0 ? "read" : "done";
    }
    const wasInterrupted = this.search !== null;
    this.search = null;
    const current = this.#copy.current();
    const isPast = consumer.deliveredSequence >= current.sequence + (isDurable ? 0 : 1);
    if (!isSearchable || isPast || current.sequence === 0 || previous?.sequence === 0) {
      return "read";
    }
    const likeness = previous && current.compare(previous.sequence, previous.timeMicros);
    if (likeness === "same" || (likeness === "plausible" && !isDurable)) {
      return "read";
    }
    // The reported message may have a subject that was never copied, so it proves nothing.
    const change = likeness === "different" ? "suspected" : "none";
    this.search = new HistorySearch([current], { ...origin, change, wasInterrupted });
    // Reading from the last sample completes the history, but a poor link may never get that far.
    return this.search.verify(
      wasInterrupted ? current.sequence : current.history.sequenceFromEnd(0),
    );
  }

  /** Ends a search that has confirmed the position. */
  confirm(): void {
    const { candidate, common, history } = required(
      this.search?.agreements[0],
      "a finished search",
    );
    if (common > 0 && candidate.compare(common, history.lastMicros) === "unknown") {
      this.#core.log.notice(
        `${this.#description} continues after sequence ${candidate.sequence}; its messages after sequence ${candidate.history.sequenceFromEnd(0)} cannot be compared, and are assumed to be the copied ones`,
      );
    }
    this.#copy.verified(history);
    this.search = null;
  }

  get #description(): string {
    const { kind, source } = this.#copy;
    const { account, name } = this.#core;
    return `JetStream: the ${kind} ${source.name} of stream ${name} of account ${account}`;
  }

  /** Ends a search for the position, and calls back when its result is durable. */
  resume(onReady: () => void): void {
    const copy = this.#copy;
    const search = required(this.search, "a finished search");
    const { identity, isDurable } = search.origin;
    const agreements = identity === "" ? copy.candidates().map(agreementByName) : search.agreements;
    const best = bestAgreement(agreements);
    const mayRepeat = best?.mayRepeat ?? false;
    const repeatedMillis = mayRepeat ? this.#core.clock.wallMillis() : copy.record.repeatedMillis;
    if (best !== undefined) {
      this.#report(best);
    }
    this.search = null;
    this.#change = "none";
    const first = search.first ?? { sequence: this.#began, timeMicros: 0 };
    copy.resume(agreements, { identity, isDurable, repeatedMillis }, onReady, first);
  }

  #report({ candidate, common, settled, mayRepeat }: Agreement): void {
    const { isEdited } = this.#copy;
    const { log } = this.#core;
    const subject = this.#description;
    if (mayRepeat) {
      log.warn(
        `${subject} has changed, and there is no evidence which of its messages after sequence ${settled} were copied before; copying all of them, which may repeat some`,
      );
    } else if (isEdited && common === 0 && !candidate.isSameName) {
      log.notice(`${subject} has no message in common with the removed sources`);
    } else if (isEdited || settled >= candidate.sequence) {
      log.notice(
        `${subject} has changed; subjects that were copied continue after its sequence ${settled}`,
      );
    } else if (common === 0) {
      log.warn(`${subject} was recreated or reset; reading it from the beginning`);
    } else {
      log.warn(`${subject} has lost its messages after sequence ${common}; resuming from there`);
    }
  }
}

/** The agreement with the latest common message. Of several, that of the likeliest candidate. */
export function bestAgreement<A extends Agreement>(agreements: readonly A[]): A | undefined {
  return agreements.toSorted((one, other) => one.common - other.common).at(-1);
}
