// Searches a stream's messages by their content, in short steps and for a limited time. The caller
// continues with a new search.

import type { Gradual } from "../../../base/gradual.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { ContentFilter } from "../../../protocol/content-filter.ts";
import { isAwaited } from "../../store/message-reads.ts";
import { MessageView } from "../../store/message-view.ts";
import type { SubjectFilter } from "../../store/subject-filter.ts";
import { UnreadableError } from "../../store/unreadable.ts";
import type { StreamAccess } from "../stream-access.ts";
import { locateNext } from "./located-get.ts";

const maxSearchMillis = 250;
const maxMatches = 100;
/**
 * The work of one step, in bytes examined. Finding a message counts too, and costs more with a
 * subject filter.
 */
const stepBytes: number = 64 * 1024;
const bytesPerMessage = 512;
const bytesPerFilteredMessage = 8192;

export interface ContentQuery {
  readonly subjects: SubjectFilter;
  readonly content: ContentFilter;
  /** The first sequence to examine. */
  readonly from: number;
  readonly isBackward: boolean;
  /** The search ends at the first message after this time. */
  readonly untilNanos: bigint | null;
  readonly count: number;
}

export class ContentSearch {
  readonly matches: number[] = [];
  searched = 0;
  lastSearched = 0;
  /** No message is left to examine. */
  isAtEnd = false;
  readonly #stream: Pick<StreamAccess, "store" | "visibleSequence">;
  readonly #query: ContentQuery;
  readonly #clock: Pick<Clock, "monotonicMillis">;
  readonly #beganMillis: number;
  #position: number;

  constructor(
    stream: Pick<StreamAccess, "store" | "visibleSequence">,
    query: ContentQuery,
    clock: Pick<Clock, "monotonicMillis">,
  ) {
    this.#stream = stream;
    this.#query = query;
    this.#clock = clock;
    this.#beganMillis = clock.monotonicMillis();
    this.#position = query.isBackward ? Math.min(query.from, stream.visibleSequence) : query.from;
  }

  get elapsedMillis(): number {
    return this.#clock.monotonicMillis() - this.#beganMillis;
  }

  /** A search examines at least one message, unless none is left. */
  get isOver(): boolean {
    return this.#isComplete || (this.searched > 0 && this.elapsedMillis >= maxSearchMillis);
  }

  get #isComplete(): boolean {
    return this.isAtEnd || this.matches.length >= Math.min(this.#query.count, maxMatches);
  }

  /** Searches for about this long. Throws UnreadableError, and can then be called again. */
  *advance(millis: number): Gradual<void> {
    const { subjects, isBackward } = this.#query;
    const { store } = this.#stream;
    const view = new MessageView();
    const overhead = subjects.isAll ? bytesPerMessage : bytesPerFilteredMessage;
    const direction = isBackward ? -1 : 1;
    const endMillis = this.elapsedMillis + millis;
    do {
      for (let left = stepBytes; left > 0; left -= overhead + view.headerLength + view.bodyLength) {
        const sequence =
          subjects.isAll && store.isPresent(this.#position) ? this.#position : yield* this.#seek();
        this.#examine(sequence, view);
        this.#position = sequence + direction;
        if (this.#isComplete) {
          return;
        }
      }
      yield;
    } while (this.elapsedMillis < endMillis);
  }

  /** Returns the nearest sequence on the subjects, or one outside the stream. */
  *#seek(): Gradual<number> {
    const { subjects, isBackward } = this.#query;
    const { store } = this.#stream;
    if (!isBackward) {
      return yield* locateNext(store, subjects, this.#position, "iteration");
    }
    const found =
      this.#position < 1 ? 0 : yield* store.search.seekPrevious(subjects, this.#position);
    this.#requireRestored(found, this.#position);
    return found;
  }

  #examine(sequence: number, view: MessageView): void {
    const { content, untilNanos } = this.#query;
    const { store, visibleSequence } = this.#stream;
    if (sequence < 1 || sequence > visibleSequence) {
      this.isAtEnd = true;
    } else if (!store.read(sequence, view)) {
      this.#requireRestored(sequence, sequence);
    } else if (untilNanos !== null && view.timeNanos > untilNanos) {
      this.isAtEnd = true;
    } else {
      this.searched += 1;
      this.lastSearched = sequence;
      if (content.matches(view)) {
        this.matches.push(sequence);
      }
    }
  }

  #requireRestored(first: number, last: number): void {
    if (isAwaited(this.#stream.store, first, last + 1)) {
      throw new UnreadableError("a lost message is being restored");
    }
  }
}
