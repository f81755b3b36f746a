// Stores plain publishes as runs, without a draft and the admission rules for each. A message is plain if it has no headers or only
// a new message ID, and is certain to be admitted. Any other message, and one that might reach a limit, takes the path of
// publishing.ts.

import { TextBytes } from "../../../base/text-bytes.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import { maxSubjectLength } from "../../../storage/log/record.ts";
import { messageCost } from "../../store/message-cost.ts";
import { unavailableOrRethrow } from "../../store/unreadable.ts";
import type { StreamConfig } from "../config/stream-config.ts";
import type { FilterGroups } from "../filter-groups.ts";
import type { StoredView } from "../stored-view.ts";
import { DraftRun, maxRunMessages } from "./draft-run.ts";
import { IdHash } from "./id-hash.ts";
import type { PublishingDeps } from "./publishing.ts";
import { maxHeaderBytes } from "./rules/headers.ts";
import { largestJump } from "./rules/limits.ts";
import { RunIds } from "./run-ids.ts";

/** Larger messages cost so much individually that a run gains nothing. They could also have headers that are too long. */
const maxRunMessageBytes = maxHeaderBytes;
/** The offset of the ID in a header block that HandoffRows.plainRows accepts: the length of the version line and "Nats-Msg-Id: ". */
const idOffset = 23;
/** The length of the two CRLFs after the ID. */
const idEnd = 4;

// All streams share these, because the router delivers to one stream at a time.
const run: DraftRun = new DraftRun();
const ids: RunIds = new RunIds(maxRunMessages);
const id: IdHash = new IdHash();
/** The current subject as it was published, and as a stream import has renamed it. */
const published: TextBytes = new TextBytes();
const renamed: TextBytes = new TextBytes();

export class PublishRuns {
  readonly #deps: PublishingDeps;
  readonly #view: StoredView;
  readonly #groups: FilterGroups;
  /** The configuration last examined, and what it says about runs. */
  #validated: StreamConfig | null = null;
  #rules: RunRules = "none";

  constructor(deps: PublishingDeps, view: StoredView, groups: FilterGroups) {
    this.#deps = deps;
    this.#view = view;
    this.#groups = groups;
  }

  /** Stores the message and the plain ones that directly follow it. Returns false, and stores nothing, if it is not plain. */
  take(message: PassingMessage): boolean {
    const { config, failure, committer } = this.#deps.stream;
    if (config !== this.#validated) {
      this.#validated = config;
      this.#rules = runRulesOf(config);
    }
    if (this.#rules === "none" || failure !== null || committer.refusal !== null) {
      return false;
    }
    try {
      if (!this.#collect(message)) {
        return false;
      }
    } catch (error) {
      unavailableOrRethrow(error);
      return false;
    }
    this.#store(message);
    message.take(run.total - 1);
    run.end();
    return true;
  }

  /** Fills the run with the leading messages that are certain to be admitted. Returns false if there is none. Throws UnreadableError. */
  #collect(message: PassingMessage): boolean {
    const { rows, row: firstRow, isShown } = message;
    const { bytes } = rows;
    const { storage, maxMessageSize } = this.#deps.stream.config;
    const longest =
      maxMessageSize < 0 ? maxRunMessageBytes : Math.min(maxMessageSize, maxRunMessageBytes);
    const max = this.#maxMessages;
    let left = max > 0 ? this.#maxCost : 0;
    const end = firstRow + (left > message.bodyLength ? rows.plainRows(firstRow, longest, max) : 0);
    const hasIds = message.headerLength > 0;
    run.begin(bytes, hasIds, hasIds, isShown ? renamed.set(message.subject).bytes : bytes);
    run.ids = ids;
    ids.clear();
    for (let row = firstRow; row < end && this.#takesSubject(message, row); row++) {
      const { start, length } = isShown ? renamed : published;
      const header = rows.headerStart(row);
      const headerLength = rows.headerLength(row);
      const bodyLength = rows.bodyLength(row);
      left -= messageCost(storage, length, headerLength, bodyLength);
      if (left < 0 || (hasIds && !this.#addId(bytes, header, headerLength))) {
        break;
      }
      run.add(start, length, header, headerLength, rows.bodyStart(row), bodyLength);
      run.addId(idOffset, headerLength - idOffset - idEnd);
    }
    return run.total > 0;
  }

  /** Moves `published` to the row's subject, unless it is the same. Returns false if the run must end before the row. */
  #takesSubject({ rows, row: firstRow, isShown }: PassingMessage, row: number): boolean {
    const start = rows.subjectStart(row);
    const length = rows.subjectLength(row);
    if (row > firstRow && published.equalsAt(rows.bytes, start, length)) {
      return true;
    }
    published.point(rows.bytes, start, length);
    const subject = isShown ? renamed : published;
    const needsInterest = this.#deps.stream.config.retention === "interest";
    // An import has renamed only the first subject.
    return (
      (row === firstRow || !isShown) &&
      subject.length <= maxSubjectLength &&
      (!needsInterest || this.#groups.matchingBytes(subject).length > 0)
    );
  }

  /** Returns false if the ID is a duplicate. */
  #addId(bytes: Uint8Array, headerStart: number, headerLength: number): boolean {
    const view = this.#deps.stream.committer.inFlight ?? this.#view;
    id.ofBytes(bytes, headerStart + idOffset, headerLength - idOffset - idEnd);
    return !view.knowsId(id) && ids.add(id);
  }

  /** The number of messages that fit within the limits. Throws UnreadableError. */
  get #maxMessages(): number {
    const { stream, visibility, queue } = this.#deps;
    if (stream.store.state.lastSequence > largestJump) {
      return 0;
    }
    const { maxMessages } = stream.config;
    const { waitingMessages } = stream.committer;
    const waiting = Math.max(visibility.waitingMessages + waitingMessages, queue.size);
    const max = Math.min(stream.settings.maxBufferedMessages - waiting, maxRunMessages);
    return this.#rules === "belowLimits" && maxMessages > 0
      ? Math.min(max, maxMessages - stream.view.messages)
      : max;
  }

  /** The size, as limits count it, that fits within the limits. Throws UnreadableError. */
  get #maxCost(): number {
    const { stream, visibility } = this.#deps;
    const { maxBytes } = stream.config;
    const room = stream.budget.room() - stream.view.addedBytesInFlight;
    const max = Math.min(stream.settings.maxBufferedBytes - visibility.waitingBytes, room);
    return this.#rules === "belowLimits" && maxBytes > 0
      ? Math.min(max, maxBytes - stream.view.bytes)
      : max;
  }

  #store({ rows, row, round }: PassingMessage): void {
    const { stream, clock, queue, expiry } = this.#deps;
    const { total } = run;
    run.startSequence = stream.view.lastSequence + 1;
    run.startMicros = clock.stamp(round, total);
    stream.propose(run);
    expiry.storedRun(run);
    if (!stream.config.noAck) {
      queue.acknowledgeRows(stream.committer.proposed, run.startSequence, rows, row, total);
    }
  }
}

/** "belowLimits": only messages that leave the stream within `max_msgs` and `max_bytes` may form a run. */
type RunRules = "none" | "belowLimits" | "any";

function runRulesOf(config: StreamConfig): RunRules {
  const hasOwnRules =
    config.sealed ||
    config.discardNewPerSubject ||
    config.allowCounter ||
    config.allowSchedules ||
    config.subjectTransform !== null ||
    config.republish !== null;
  if (hasOwnRules) {
    return "none";
  }
  // If both a stream limit and a per-subject limit evict messages, they must be enforced after each message.
  return config.discard === "old" && config.maxMessagesPerSubject <= 0 ? "any" : "belowLimits";
}
