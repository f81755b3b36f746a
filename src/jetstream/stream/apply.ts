// Applies committed entries to a stream. This is the only way a stream changes, on the leader and on followers. An entry is
// applied completely in one call and is never rejected, because it was validated before it was committed. Changes that the stream
// already has are skipped.

import { unreachable } from "../../base/assert.ts";
import { TextBytes } from "../../base/text-bytes.ts";
import { emptyMessage, type MessageStore, type NewMessage } from "../store/message-store.ts";
import type { FilterGroups } from "./filter-groups.ts";
import type { DraftRun } from "./publish/draft-run.ts";
import { IdHash } from "./publish/id-hash.ts";
import type { MessageDraft } from "./publish/message-draft.ts";
import type { Removal } from "./removal.ts";
import type { Origins } from "./source/source-origins.ts";
import type { StoredView } from "./stored-view.ts";
import type { StorageBudget } from "./stream-deps.ts";
import type { Removed, StreamEntry } from "./stream-entry.ts";
import type { Visibility } from "./visibility.ts";

export interface ApplyDeps {
  readonly store: MessageStore;
  readonly view: StoredView;
  readonly groups: FilterGroups;
  readonly visibility: Visibility;
  readonly removal: Removal;
  readonly budget: StorageBudget;
  readonly origins: Origins;
  /** Called while a `configure` entry is applied, after the view has the new configuration. */
  readonly onConfigure: () => void;
}

export class Apply {
  readonly #deps: ApplyDeps;
  readonly #store: MessageStore;
  readonly #message: NewMessage = emptyMessage();
  readonly #id: IdHash = new IdHash();
  readonly #subject: TextBytes = new TextBytes();
  #messages: number;
  #bytes: number;

  constructor(deps: ApplyDeps) {
    this.#deps = deps;
    this.#store = deps.store;
    this.#messages = deps.store.state.messages;
    this.#bytes = deps.store.state.bytes;
  }

  apply(entry: StreamEntry): Removed {
    const removed = this.#do(entry);
    this.#account();
    this.#deps.origins.followed(entry);
    return removed;
  }

  #do(entry: StreamEntry): Removed {
    const { removal, view } = this.#deps;
    switch (entry.kind) {
      case "append":
        this.#take(entry);
        return 0;
      case "run":
        this.#appendRun(entry);
        return 0;
      case "batch":
        for (const draft of entry.drafts) {
          this.#take(draft);
        }
        return 0;
      case "skip":
        this.#skipTo(entry.next);
        return 0;
      case "remove":
        return removal.one(entry);
      case "purge":
        return removal.purge(entry.filter, entry.below, entry.isFew, entry.isEviction);
      case "clear":
        return removal.clear(entry);
      case "purged":
        removal.notifyPurged(entry.filter);
        return 0;
      case "origins":
        this.#deps.origins.applied(entry.state);
        return 0;
      case "configure":
        view.config = entry.config;
        this.#deps.onConfigure();
        return 0;
      default:
        return unreachable(entry);
    }
  }

  #take(draft: MessageDraft): void {
    const { view } = this.#deps;
    if (draft.sequence <= this.#store.state.lastSequence) {
      this.#takeAgain(draft);
      return;
    }
    if (!draft.isUnwanted && draft.rollup === "all") {
      this.#deps.removal.makeWay(draft.sequence);
    }
    if (draft.isUnwanted) {
      this.#skipTo(draft.sequence + 1);
    } else {
      this.#append(draft);
    }
    if (draft.messageId !== "" && view.windowMicros > 0) {
      view.duplicates.add(draft.messageId, draft.sequence, draft.timeMicros);
    }
    if (!draft.isUnwanted) {
      this.#rollUp(draft);
      this.#deps.removal.schedules?.stored(draft);
    }
    view.lastId.set(draft.messageId);
  }

  /**
   * Reapplies a message whose sequence the stream has already passed. Its side effects (message ID, rollup) may still be missing,
   * because they are not written atomically with it.
   */
  #takeAgain(draft: MessageDraft): void {
    const { view } = this.#deps;
    const { messageId, sequence, timeMicros } = draft;
    if (!draft.isUnwanted) {
      this.#store.restore?.(draft);
      this.#rollUp(draft);
    }
    if (messageId !== "" && view.windowMicros > 0 && view.duplicates.find(messageId) < sequence) {
      view.duplicates.add(messageId, sequence, timeMicros);
    }
    if (sequence === this.#store.state.lastSequence) {
      view.lastId.set(messageId);
    }
  }

  #append(draft: MessageDraft): void {
    const { groups, visibility } = this.#deps;
    const store = this.#store;
    const message = this.#message;
    const before = store.state.bytes;
    message.sequence = draft.sequence;
    message.timeMicros = draft.timeMicros;
    message.restNanos = draft.restNanos;
    message.subject = draft.subject;
    message.headerBytes = draft.headerBytes;
    message.headerStart = draft.headerStart;
    message.headerLength = draft.headerLength;
    message.bodyBytes = draft.bodyBytes;
    message.bodyStart = draft.bodyStart;
    message.bodyLength = draft.bodyLength;
    message.expiresMicros = draft.expiresMicros;
    message.tags = draft.tags;
    store.append(message);
    visibility.stored(store.written, draft.sequence, store.state.bytes - before);
    groups.stored(this.#subject.set(draft.subject), draft.sequence);
  }

  #appendRun(run: DraftRun): void {
    const { groups, visibility, view, removal } = this.#deps;
    const store = this.#store;
    const { state } = store;
    // The IDs come first, because the run may replace its own messages.
    for (let row = 0; run.hasIds && row < run.total && view.windowMicros > 0; row++) {
      run.hashId(row, this.#id);
      view.duplicates.addHashed(this.#id, run.startSequence + row, run.startMicros + row);
    }
    let messages = 0;
    let cost = 0;
    run.rewind();
    while (run.next()) {
      const { subject, firstSequence, count } = run;
      const last = firstSequence + count - 1;
      const isNew = firstSequence > state.lastSequence;
      if (isNew) {
        const before = state.bytes;
        store.appendRun(run);
        messages += count;
        cost += state.bytes - before;
        groups.stored(subject, last, count);
      } else {
        this.#appendMissing(run);
      }
      if (run.replaces) {
        removal.replace(subject, last, isNew);
      }
    }
    if (messages > 0) {
      visibility.stored(store.written, state.lastSequence, cost, messages);
    }
    if (run.endSequence === state.lastSequence) {
      run.copyLastId(view.lastId);
    }
  }

  /** Reapplies a group of messages of which some are already stored. */
  #appendMissing(run: DraftRun): void {
    const { groups, visibility } = this.#deps;
    const store = this.#store;
    for (let index = 0; index < run.count; index++) {
      const sequence = run.firstSequence + index;
      if (sequence > store.state.lastSequence) {
        const before = store.state.bytes;
        store.append({ ...run.select(index), subject: run.subject.text });
        visibility.stored(store.written, sequence, store.state.bytes - before);
        groups.stored(run.subject, sequence);
      } else if (store.lost !== null) {
        store.restore?.({ ...run.select(index), subject: run.subject.text });
      }
    }
  }

  #skipTo(next: number): void {
    const store = this.#store;
    if (next > store.state.lastSequence + 1) {
      store.skipTo(next);
      this.#deps.visibility.stored(store.written, next - 1, 0);
    }
  }

  /** Removes the messages that a rollup replaces, as part of the entry that stores it. */
  #rollUp({ rollup, subject, sequence, purgesSchedule }: MessageDraft): void {
    const { removal } = this.#deps;
    if (rollup !== "") {
      removal.rollUp(rollup === "sub" ? subject : "", sequence);
    }
    if (purgesSchedule !== "") {
      removal.rollUp(purgesSchedule, sequence + 1);
    }
  }

  #account(): void {
    const { messages, bytes } = this.#store.state;
    if (messages !== this.#messages || bytes !== this.#bytes) {
      this.#deps.budget.changed(messages - this.#messages, bytes - this.#bytes);
      this.#messages = messages;
      this.#bytes = bytes;
    }
  }
}
