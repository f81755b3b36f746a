// Delays a publish whose expected sequence refers to a wildcard, while the last match is searched
// in steps, and a publish that replaces cold messages, while they are loaded. Later publishes wait
// too, which keeps their order. The store remembers what it has found or loaded, so the publish
// then proceeds at once.

import { concatBytes } from "../../../base/bytes.ts";
import type { Gradual } from "../../../base/gradual.ts";
import { hasWildcard } from "../../../subjects/subject.ts";
import type { MessageStore } from "../../store/message-store.ts";
import type { PendingLoads } from "../../store/removal-loads.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { attemptRead } from "../../store/unreadable.ts";
import type { Scans } from "../scans.ts";
import { MessageDraft } from "./message-draft.ts";
import { natsHeader } from "./nats-headers.ts";

/**
 * A search that ends within this many steps, as for `orders.42.*`, delays no publish. The first
 * steps are short.
 */
const immediateSteps = 3;
/** The estimated memory of a waiting publish besides its bytes. */
const overheadBytes = 256;
/** From this many waiting publishes and requests on, publishers are suspended until none waits. */
const maxWaitingBeforeSuspend = 2048;
/** While this many bytes wait, further requests overtake the publishes. */
const maxBytesBeforeRequest = 32 * 1024 * 1024;

export interface WaitingPublishesDeps {
  readonly store: MessageStore;
  readonly scans: Scans;
  readonly publish: (draft: MessageDraft) => void;
  /** Called instead of `publish` if the stream stops first. */
  readonly reject: (draft: MessageDraft) => void;
}

interface WaitingPublish {
  readonly subject: string;
  readonly publisherReply: string;
  readonly rollupSender: MessageDraft["rollupSender"];
  readonly hasEnteredHere: boolean;
  readonly sender: number;
  /** The reply subject, the headers and the body. */
  readonly bytes: Uint8Array;
  readonly replyLength: number;
  readonly headerLength: number;
  readonly loads: PendingLoads | null;
}

interface WaitingRequest {
  readonly byteLength: number;
  readonly proceed: (isRunning: boolean) => void;
  readonly loads: PendingLoads | null;
}

type Waiting = WaitingPublish | WaitingRequest;

/** The caller counts `size` and `bytes` towards the stream's buffering limits. */
export class WaitingPublishes {
  bytes = 0;
  /** The stream's `max_msgs_per_subject`. */
  maxPerSubject = 0;
  /** True from a cold record until no publish waits. */
  isLoading = false;
  /**
   * Whether publishers should be suspended. Otherwise a fast one could keep the queue from ever
   * emptying.
   */
  isHigh = false;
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

  /**
   * Returns true if the draft's first message has to wait. It is then copied, and the draft is
   * shortened to it.
   */
  take(draft: MessageDraft): boolean {
    if (this.bytes === 0 && this.#isQuick(draft) && !this.#replacesCold(draft)) {
      return false;
    }
    draft.shorten(1);
    const {
      subject,
      publisherReply,
      hasEnteredHere,
      sender,
      replyStart,
      replyLength,
      headerLength,
    } = draft;
    const reply = draft.replyBytes.subarray(replyStart, replyStart + replyLength);
    const bytes = concatBytes([reply, draft.headerBlock, draft.body]);
    const loads = this.#load(draft);
    this.#add({
      subject,
      rollupSender: draft.rollupSender,
      publisherReply,
      hasEnteredHere,
      sender,
      bytes,
      replyLength,
      headerLength,
      loads,
    });
    return true;
  }

  /**
   * Keeps a request from overtaking the publishes that wait for the disk, and makes it wait for its
   * own `loads`. `proceed` receives false if the stream stops first.
   */
  afterLoads(
    byteLength: number,
    proceed: (isRunning: boolean) => void,
    loads: PendingLoads | null = null,
  ): void {
    if ((this.isLoading || loads !== null) && this.bytes < maxBytesBeforeRequest) {
      this.#add({ byteLength, proceed, loads });
    } else {
      proceed(true);
    }
  }

  /** Stores the publishes that wait for the disk, with blocking reads. */
  finishLoads(): void {
    while (this.isLoading && this.#first !== undefined) {
      this.#proceed(this.#first, new MessageDraft());
    }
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
    [this.isLoading, this.isHigh] = [false, false];
    const draft = new MessageDraft();
    for (const waiting of left) {
      if ("proceed" in waiting) {
        waiting.proceed(false);
      } else {
        this.#deps.reject(fill(draft, waiting));
      }
    }
    for (const onEmpty of this.#awaitingEmpty.splice(0)) {
      onEmpty();
    }
  }

  #add(waiting: Waiting): void {
    if (waiting.loads !== null) {
      this.isLoading = true;
      waiting.loads.onLoaded = (): void => this.#schedule();
    }
    this.#queue.push(waiting);
    this.bytes += sizeOf(waiting);
    this.isHigh ||= this.isLoading && this.size >= maxWaitingBeforeSuspend;
    this.#schedule();
  }

  #replacesCold(draft: MessageDraft): boolean {
    const min = this.#minReplaced(draft);
    const loads = min > 0 ? this.#deps.store.removalLoads : undefined;
    if (loads === undefined || !loads.takeProbe()) {
      return false;
    }
    for (const group = draft.groups(); group.next() && (group.first === 0 || loads.takeProbe());) {
      loads.probeSubject(group.subject, min);
      if (loads.takePending() !== null) {
        this.isLoading = true;
        return true;
      }
    }
    return false;
  }

  /**
   * The number of messages on the subject from which a publish removes some. It is not positive if
   * the publish never does.
   */
  #minReplaced({ headers }: MessageDraft): number {
    return headers.has(natsHeader.rollup) ? 1 : this.maxPerSubject;
  }

  #load(draft: MessageDraft): PendingLoads | null {
    const min = this.#minReplaced(draft);
    const loads = min > 0 ? this.#deps.store.removalLoads : undefined;
    loads?.probeSubject(draft.subjectBytes, min);
    return loads?.takePending() ?? null;
  }

  #schedule(): void {
    if (!this.#isScheduled && isReady(this.#first)) {
      this.#isScheduled = true;
      this.#deps.scans.run(this.#publishAll(), (result) => {
        this.#isScheduled = false;
        if (result === "unavailable" || this.size === 0) {
          this.rejectAll();
        }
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
    for (let waiting = this.#first; waiting && isReady(waiting); waiting = this.#first) {
      const search = "proceed" in waiting ? null : this.#searchFor(fill(draft, waiting));
      while (search !== null && waiting === this.#first && advance(search)) {
        yield;
      }
      if (waiting === this.#first) {
        this.#proceed(waiting, draft);
        yield;
      }
    }
  }

  #proceed(first: Waiting, draft: MessageDraft): void {
    this.#front.pop();
    this.bytes -= sizeOf(first);
    if ("proceed" in first) {
      first.proceed(true);
    } else {
      this.#deps.publish(fill(draft, first));
    }
  }
}

function isReady(waiting: Waiting | undefined): boolean {
  return waiting !== undefined && (waiting.loads?.count ?? 0) === 0;
}

/**
 * Returns false if the search has ended. After a read error, the admission rule meets the same
 * error and reports it.
 */
function advance(search: Gradual<number>): boolean {
  const step = attemptRead(() => search.next());
  return step !== "unavailable" && step.done !== true;
}

function sizeOf(waiting: Waiting): number {
  const bytes =
    "proceed" in waiting ? waiting.byteLength : waiting.subject.length + waiting.bytes.length;
  return bytes + overheadBytes;
}

function fill(draft: MessageDraft, waiting: WaitingPublish): MessageDraft {
  const { bytes, replyLength, headerLength } = waiting;
  const bodyStart = replyLength + headerLength;
  draft.clear();
  draft.subject = waiting.subject;
  draft.publisherReply = waiting.publisherReply;
  draft.rollupSender = waiting.rollupSender;
  draft.hasEnteredHere = waiting.hasEnteredHere;
  draft.sender = waiting.sender;
  draft.setReply(bytes, 0, replyLength);
  draft.setHeaders(bytes, replyLength, headerLength);
  draft.setBody(bytes, bodyStart, bytes.length - bodyStart);
  return draft;
}
