// Delays a publish whose expected sequence refers to a wildcard, while the last match is searched in steps. Later publishes wait
// too, which keeps their order. The store remembers the result, so the admission rule then finds it at once.

import { concatBytes } from "../../../base/bytes.ts";
import type { Gradual } from "../../../base/gradual.ts";
import { hasWildcard } from "../../../subjects/subject.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { attemptRead } from "../../store/unreadable.ts";
import type { Scans } from "../scans.ts";
import { MessageDraft } from "./message-draft.ts";
import { natsHeader } from "./nats-headers.ts";

/** A search that ends within this many steps, as for `orders.42.*`, delays no publish. The first steps are short. */
const immediateSteps = 3;
/** The estimated memory of a waiting publish besides its bytes. */
const overheadBytes = 256;

export interface WaitingPublishesDeps {
  readonly store: MessageStore;
  readonly scans: Scans;
  readonly publish: (draft: MessageDraft) => void;
  /** Called instead of `publish` if the stream stops first. */
  readonly reject: (draft: MessageDraft) => void;
}

interface Waiting {
  readonly subject: string;
  readonly publisherReply: string;
  /** The reply subject, the headers and the body. */
  readonly bytes: Uint8Array;
  readonly replyLength: number;
  readonly headerLength: number;
}

/** The caller counts `size` and `bytes` towards the stream's buffering limits. */
export class WaitingPublishes {
  bytes = 0;
  readonly #deps: WaitingPublishesDeps;
  #queue: Waiting[] = [];
  /** The publishes before those of `#queue`, in reverse order. */
  #front: Waiting[] = [];
  #isScheduled = false;
  readonly #awaitingEmpty: (() => void)[] = [];

  constructor(deps: WaitingPublishesDeps) {
    this.#deps = deps;
  }

  get size(): number {
    return this.#queue.length + this.#front.length;
  }

  /** Returns true if the draft's first message has to wait. It is then copied, and the draft is shortened to it. */
  take(draft: MessageDraft): boolean {
    if (this.bytes === 0 && this.#isQuick(draft)) {
      return false;
    }
    draft.shorten(1);
    const { subject, publisherReply, replyStart, replyLength, headerLength } = draft;
    const reply = draft.replyBytes.subarray(replyStart, replyStart + replyLength);
    const bytes = concatBytes([reply, draft.headerBlock, draft.body]);
    const waiting = { subject, publisherReply, bytes, replyLength, headerLength };
    this.#queue.push(waiting);
    this.bytes += sizeOf(waiting);
    this.#schedule();
    return true;
  }

  /** Calls back when no publish is waiting, which may be at once. */
  whenEmpty(onEmpty: () => void): void {
    if (this.size === 0) {
      onEmpty();
    } else {
      this.#awaitingEmpty.push(onEmpty);
    }
  }

  rejectAll(): void {
    const left = this.#front.reverse().concat(this.#queue);
    [this.#front, this.#queue, this.bytes] = [[], [], 0];
    const draft = new MessageDraft();
    for (const waiting of left) {
      this.#deps.reject(fill(draft, waiting));
    }
    for (const onEmpty of this.#awaitingEmpty.splice(0)) {
      onEmpty();
    }
  }

  #schedule(): void {
    if (!this.#isScheduled) {
      this.#isScheduled = true;
      this.#deps.scans.run(this.#publishAll(), () => {
        this.#isScheduled = false;
        this.rejectAll();
      });
    }
  }

  #isQuick(draft: MessageDraft): boolean {
    const search = this.#searchFor(draft);
    for (let steps = 0; search !== null && steps < immediateSteps; steps++) {
      if (!advance(search)) {
        return true;
      }
    }
    return search === null;
  }

  #searchFor({ headers }: MessageDraft): Gradual<number> | null {
    const { search, state } = this.#deps.store;
    const subject = headers.text(natsHeader.expectedLastSubjectSequenceSubject);
    return subject !== "" && hasWildcard(subject)
      ? search.seekPrevious(new SubjectFilter([subject]), state.lastSequence)
      : null;
  }

  get #first(): Waiting | undefined {
    if (this.#front.length === 0) {
      [this.#front, this.#queue] = [this.#queue.reverse(), []];
    }
    return this.#front.at(-1);
  }

  *#publishAll(): Gradual<void> {
    const draft = new MessageDraft();
    // The first step runs during the delivery of the first publish.
    yield;
    for (let waiting = this.#first; waiting !== undefined; waiting = this.#first) {
      const search = this.#searchFor(fill(draft, waiting));
      while (search !== null && waiting === this.#first && advance(search)) {
        yield;
      }
      if (waiting === this.#first) {
        this.#front.pop();
        this.bytes -= sizeOf(waiting);
        this.#deps.publish(draft);
        yield;
      }
    }
  }
}

/** Returns false if the search has ended. After a read error, the admission rule meets the same error and reports it. */
function advance(search: Gradual<number>): boolean {
  const step = attemptRead(() => search.next());
  return step !== "unavailable" && step.done !== true;
}

function sizeOf({ subject, bytes }: Waiting): number {
  return subject.length + bytes.length + overheadBytes;
}

function fill(draft: MessageDraft, waiting: Waiting): MessageDraft {
  const { bytes, replyLength, headerLength } = waiting;
  const bodyStart = replyLength + headerLength;
  draft.clear();
  draft.subject = waiting.subject;
  draft.publisherReply = waiting.publisherReply;
  draft.setReply(bytes, 0, replyLength);
  draft.setHeaders(bytes, replyLength, headerLength);
  draft.setBody(bytes, bodyStart, bytes.length - bodyStart);
  return draft;
}
