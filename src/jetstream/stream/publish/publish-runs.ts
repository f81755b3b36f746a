// Stores consecutive publishes from one client as a single entry (a run), without repeating the admission checks that the
// preceding publish passed. The messages must have no headers, or each only a new message ID. A message that differs, or that
// might reach a limit, takes the normal publish path.

import type { ReplyRows } from "../../../base/answers.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import { maxSubjectLength } from "../../../storage/log/record.ts";
import { messageCost } from "../../store/message-cost.ts";
import type { StreamConfig } from "../config/stream-config.ts";
import type { StoredView } from "../stored-view.ts";
import { DraftRun } from "./draft-run.ts";
import { IdHash } from "./id-hash.ts";
import type { MessageDraft } from "./message-draft.ts";
import { natsHeader } from "./nats-headers.ts";
import type { PublishingDeps } from "./publishing.ts";
import { largestJump } from "./rules/limits.ts";
import { idEnd, idStart, RunIds } from "./run-ids.ts";

/** Larger messages cost so much individually that a run gains nothing. */
const maxRunMessageBytes = 64 * 1024;

export class PublishRuns {
  readonly #deps: PublishingDeps;
  readonly #view: StoredView;
  readonly #id: IdHash = new IdHash();
  #run: DraftRun | null = null;
  /** The configuration last examined, and whether it allows runs. */
  #validated: StreamConfig | null = null;
  #isPlain = false;

  constructor(deps: PublishingDeps, view: StoredView) {
    this.#deps = deps;
    this.#view = view;
  }

  /** Stores the messages that follow `message`, which has just been published as `draft`. */
  take(draft: MessageDraft, message: PassingMessage): void {
    const { rows, row } = message;
    const { failure } = this.#deps.stream;
    const isStored = draft.sequence > 0 && !draft.isUnwanted && failure === null;
    const hasHeaders = rows.headerLength(row) > 0;
    const isPlain = !hasHeaders || draft.headers.hasOnly(natsHeader.messageId);
    if (!isStored || !isPlain || !this.#hasPlainRules) {
      return;
    }
    const max = Math.min(this.#alikeBehind(message), this.#maxMessages);
    const run = max > 0 ? this.#runOver(message) : null;
    if (run === null) {
      return;
    }
    const count = hasHeaders ? this.#takeIds(run.ids, rows, row + 1, max) : max;
    if (count > 0 && this.#costOf(rows.contentBytes(row + 1, count), count) <= this.#maxBytes) {
      this.#store(run, rows, row + 1, count);
      message.take(count);
    }
  }

  #runOver(message: PassingMessage): DraftRun {
    this.#run ??= new DraftRun(message.rows, (at) => message.subjectAt(at));
    return this.#run;
  }

  /** Returns the number of leading rows whose message ID is new. */
  #takeIds(ids: RunIds, rows: PassingMessage["rows"], firstRow: number, max: number): number {
    const view = this.#deps.stream.committer.inFlight ?? this.#view;
    const id = this.#id;
    const end = firstRow + Math.min(max, RunIds.capacity);
    const isAsked = this.#view.windowMicros > 0;
    ids.clear();
    let row = firstRow;
    for (; row < end; row++) {
      const length = rows.headerLength(row) - idStart - idEnd;
      id.ofBytes(rows.bytes, rows.headerStart(row) + idStart, length);
      if ((isAsked && view.knowsId(id)) || !ids.add(id)) {
        break;
      }
    }
    return row - firstRow;
  }

  #alikeBehind({ rows, row, isShown }: PassingMessage): number {
    const { maxMessageSize, retention } = this.#deps.stream.config;
    const max =
      maxMessageSize < 0 ? maxRunMessageBytes : Math.min(maxMessageSize, maxRunMessageBytes);
    let count = rows.alikeBehind(row, max);
    // The run ends before a subject that is too long to store, so that admission rejects that message.
    const mayHaveOne = count > 0 && rows.contentBytes(row + 1, count) > maxSubjectLength;
    for (let later = mayHaveOne ? count : 0; later > 0; later--) {
      count = rows.subjectLength(row + later) > maxSubjectLength ? later - 1 : count;
    }
    // A different subject would need its own check for import renaming or consumer interest, so the run keeps to one subject.
    const hasSubjectRules = isShown || retention === "interest";
    return hasSubjectRules && count > 0 ? rows.sameSubject(row, count + 1) - 1 : count;
  }

  #costOf(contentBytes: number, count: number): number {
    return messageCost(this.#deps.stream.config.storage, 0, 1, 0) * count + contentBytes;
  }

  get #hasPlainRules(): boolean {
    const { config } = this.#deps.stream;
    if (config !== this.#validated) {
      this.#validated = config;
      this.#isPlain = hasPlainRules(config);
    }
    return this.#isPlain;
  }

  /** The number of further messages that fit within the buffering limit. */
  get #maxMessages(): number {
    const { stream, visibility, queue } = this.#deps;
    const isNearEnd = stream.store.state.lastSequence > largestJump;
    const { waitingMessages } = stream.committer;
    const waiting = Math.max(visibility.waitingMessages + waitingMessages, queue.size);
    return isNearEnd ? 0 : stream.settings.maxBufferedMessages - waiting;
  }

  get #maxBytes(): number {
    const { stream, visibility } = this.#deps;
    const { maxBufferedBytes } = stream.settings;
    const room = stream.budget.room() - stream.view.bytesInLine;
    return Math.min(maxBufferedBytes - visibility.waitingBytes, room);
  }

  #store(run: DraftRun, rows: ReplyRows, firstRow: number, count: number): void {
    const { stream, clock, queue } = this.#deps;
    const firstSequence = stream.view.lastSequence + 1;
    run.begin(firstRow, count, firstSequence, clock.stampRun(count));
    stream.propose(run);
    if (!stream.config.noAck) {
      queue.acknowledgeRows(stream.committer.proposed, firstSequence, rows, firstRow, count);
    }
  }
}

/** Whether the admission result for one message also holds for the next, apart from sizes and message IDs. */
function hasPlainRules(config: StreamConfig): boolean {
  const { discard, maxMessages, maxBytes, maxMessagesPerSubject } = config;
  const isLimited = maxMessages > 0 || maxBytes > 0;
  // If both a stream limit and a per-subject limit evict messages, they must be enforced after each message.
  const mayKeepUp = discard === "old" ? !(isLimited && maxMessagesPerSubject > 0) : !isLimited;
  return (
    mayKeepUp &&
    !config.discardNewPerSubject &&
    !config.allowSchedules &&
    config.subjectTransform === null &&
    config.republish === null
  );
}
