// Produces the entries that follow the end entry of an incremental backup. They describe the state
// that the stream had when the backup's last round began, from which the client can tell which of
// its earlier messages still exist.

import { SequenceSet } from "../../base/sequence-set.ts";
import { utf8Bytes } from "../../base/text.ts";
import { goJson } from "../../formats/go-json.ts";
import { RunWriter } from "../../formats/sequence-runs.ts";
import { anchorOf, archiveEntryNames } from "../../protocol/snapshot-extension.ts";
import { unreadableNow } from "../api-error.ts";
import { throwIfAwaited } from "../store/message-reads.ts";
import { MessageView } from "../store/message-view.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import { UnreadableError } from "../store/unreadable.ts";
import type { StreamAccess } from "../stream/stream-access.ts";

/** One entry lists this many runs of sequences, which takes less than a millisecond. */
const maxRunsPerEntry = 4096;

export interface IncrementRequest {
  /** The client has the messages up to this sequence. Null if it wants no messages. */
  readonly after: number | null;
  /** Returns the stream's configuration, state and creation time, as JSON values. */
  readonly describe: () => object;
  /** Ends the client's retention pause. Returns whether it has lasted until now. */
  readonly resumeRetention: () => boolean;
}

export class BackupTrailer {
  readonly #stream: StreamAccess;
  readonly #request: IncrementRequest;
  #description: object = {};
  #gaps: SequenceSet = new SequenceSet();
  #firstSequence = 1;
  #lastSequence = 0;
  /** Null until it has been read, and "" if the stream has no message that old. */
  #anchor: string | null = null;
  #durability: "unknown" | "awaited" | "durable" | "failed" = "unknown";
  #onDurable: (() => void) | null = null;

  constructor(stream: StreamAccess, request: IncrementRequest) {
    this.#stream = stream;
    this.#request = request;
  }

  /** Finds the newest message that the client should have already. Throws UnreadableError. */
  readAnchor(): void {
    if (this.#anchor === null) {
      const { store } = this.#stream;
      const view = new MessageView("background");
      const upTo = Math.min(this.#request.after ?? 0, store.state.lastSequence);
      const isFound = upTo > 0 && store.describePrevious(SubjectFilter.all, upTo, view);
      this.#anchor = isFound ? anchorOf(view) : "";
    }
  }

  /** Call it in the step in which a round begins. */
  capture(): void {
    const { store, origins } = this.#stream;
    this.#description = { ...this.#request.describe(), origins: origins?.backedUp(true) };
    if (this.#request.after !== null) {
      this.#gaps = store.index.copyGaps();
      this.#firstSequence = Math.max(1, store.state.firstSequence);
      this.#lastSequence = store.state.lastSequence;
    }
  }

  /**
   * Throws UnreadableError until the captured state is durable. After a crash, the stream could
   * otherwise lack messages that the client has.
   */
  requireDurable(): void {
    // The client would take a lost message for a removed one, and drop its own copy.
    throwIfAwaited(this.#stream.store, 0);
    if (this.#durability === "unknown") {
      this.#durability = "awaited";
      this.#stream.whenDurable?.((failure) => {
        this.#durability = failure === null ? "durable" : "failed";
        this.#onDurable?.();
      });
    }
    if (this.#durability !== "durable") {
      throw new UnreadableError(unreadableNow);
    }
  }

  /** Returns null unless `requireDurable` is waiting. */
  whenDurable(onDurable: () => void): Disposable | null {
    if (this.#durability !== "awaited") {
      return null;
    }
    this.#onDurable = onDurable;
    return {
      [Symbol.dispose]: (): void => {
        this.#onDurable = null;
      },
    };
  }

  *entries(isExact: boolean): Generator<readonly [name: string, content: Uint8Array]> {
    const wasPaused = this.#request.resumeRetention();
    const gaps = this.#gaps;
    const last = this.#lastSequence;
    for (let first = gaps.nextAbsent(this.#firstSequence); first <= last;) {
      const runs = new RunWriter();
      for (let left = maxRunsPerEntry; left > 0 && first <= last; left--) {
        const gap = gaps.nextPresent(first);
        const end = gap < 0 || gap > last ? last + 1 : gap;
        runs.add(first, end - 1);
        first = gaps.nextAbsent(end);
      }
      yield [archiveEntryNames.live, runs.bytes];
    }
    const outcome = { anchor: this.#anchor, exact: isExact, paused: wasPaused };
    yield [archiveEntryNames.capture, utf8Bytes(goJson({ ...this.#description, ...outcome }))];
  }
}
