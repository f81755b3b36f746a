// Applies committed entries to a stream. This is the only way a stream changes, on the leader and
// on followers. An entry is applied completely in one call and is never rejected, because it was
// validated before it was committed. Changes that the stream already has are skipped.

import { assert, unreachable } from "../../base/assert.ts";
import { hasWildcardBytes } from "../../subjects/subject.ts";
import type { MessageStore } from "../store/message-store.ts";
import { localBytesOf } from "../store/store-tier.ts";
import type { FilterGroups } from "./filter-groups.ts";
import { IdHash } from "./publish/id-hash.ts";
import type { MessageDraft, SubjectGroup } from "./publish/message-draft.ts";
import type { Removal } from "./removal/removal.ts";
import type { Origins } from "./source/source-origins.ts";
import type { StoredView } from "./stored-view.ts";
import type { StorageBudget } from "./stream-deps.ts";
import type { AdoptEntry, PurgeEntry, Removed, StreamEntry } from "./stream-entry.ts";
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
  readonly #id: IdHash = new IdHash();
  #messages: number;
  #bytes: number;

  constructor(deps: ApplyDeps) {
    this.#deps = deps;
    this.#store = deps.store;
    this.#messages = deps.store.state.messages;
    this.#bytes = localBytesOf(deps.store);
  }

  apply(entry: StreamEntry): Removed {
    const removed = this.#change(entry);
    this.reportUsage();
    this.#deps.origins.followed(entry);
    return removed;
  }

  #change(entry: StreamEntry): Removed {
    const { removal, view } = this.#deps;
    switch (entry.kind) {
      case "append":
        this.#append(entry);
        return 0;
      case "batch":
        for (const draft of entry.drafts) {
          this.#append(draft);
        }
        assert(
          this.#hasReached(entry.drafts.at(-1)?.endSequence ?? 0),
          "an atomic batch is applied in part",
        );
        return 0;
      case "skip":
        this.#skipTo(entry.next);
        return 0;
      case "remove":
        return removal.one(entry);
      case "purge":
        return this.#purge(entry);
      case "clear":
        return removal.clear(entry);
      case "purged":
        removal.cleared(entry.filter);
        return 0;
      case "origins":
        this.#deps.origins.applied(entry.state);
        return 0;
      case "tier":
        this.#store.tier?.apply(entry);
        return 0;
      case "adopt":
        this.#adopt(entry);
        return 0;
      case "configure":
        view.config = entry.config;
        this.#deps.onConfigure();
        return 0;
      default:
        return unreachable(entry);
    }
  }

  /**
   * A replayed draft may have messages that the store has already passed. Their IDs and rollups are
   * applied again, because those are not written atomically with them.
   */
  #append(draft: MessageDraft): void {
    const { view, removal } = this.#deps;
    const { state } = this.#store;
    const isNew = draft.sequence > state.lastSequence;
    if (isNew && draft.rollup === "all" && !draft.isUnwanted) {
      removal.beforeFullRollup(draft.sequence);
    }
    // The IDs come first, because the run may replace its own messages.
    if (draft.hasId && view.windowMicros > 0) {
      this.#addIds(draft, isNew);
    }
    if (draft.isUnwanted) {
      this.#skipTo(draft.sequence + 1);
    } else {
      this.#storeGroups(draft);
      this.#rollUp(draft, isNew);
      if (isNew) {
        removal.schedules?.stored(draft);
      }
    }
    if (draft.endSequence === state.lastSequence) {
      draft.copyLastId(view.lastId);
    }
  }

  #addIds(draft: MessageDraft, isNew: boolean): void {
    const { duplicates, gone } = this.#deps.view;
    const known = duplicates.size;
    for (let index = 0; index < draft.total; index++) {
      draft.hashId(index, this.#id);
      duplicates.addHashed(this.#id, draft.sequence + index, draft.timeMicros + index);
    }
    if (isNew && draft.isUnwanted) {
      gone?.removed(draft.sequence);
    } else if (!isNew && duplicates.size > known) {
      gone?.unsaved(draft.sequence);
    }
  }

  #storeGroups(draft: MessageDraft): void {
    const { groups, visibility, removal } = this.#deps;
    const store = this.#store;
    const { state } = store;
    const firstNew =
      state.lastSequence < draft.sequence ? 0 : state.lastSequence + 1 - draft.sequence;
    let cost = 0;
    if (draft.replaces) {
      store.beginRemovals?.();
    }
    for (const group = draft.groups(); group.next(firstNew);) {
      const { subject, lastSequence, count } = group;
      const isNew = group.first >= firstNew;
      if (isNew) {
        const before = state.bytes;
        store.append(group);
        cost += state.bytes - before;
        groups.stored(subject, lastSequence, count);
      } else {
        this.#restoreLost(group);
      }
      if (draft.replaces) {
        removal.replace(subject, lastSequence, isNew);
      }
    }
    if (draft.replaces) {
      store.endRemovals?.();
    }
    if (firstNew < draft.total) {
      visibility.stored(store.written, state.lastSequence, cost, draft.total - firstNew);
    }
  }

  #restoreLost(group: SubjectGroup): void {
    for (let index = 0; index < group.count && this.#store.lost !== null; index++) {
      this.#store.restore?.({ ...group.select(index), subject: group.subject.text });
    }
  }

  #purge({ filter, below, isFew, isEviction, erases }: PurgeEntry): Removed {
    const wasUsed = this.#store.state.lastSequence > 0;
    const removed = this.#deps.removal.purge(filter, below, isFew, isEviction);
    if (erases === true && wasUsed) {
      this.#store.erasePurged?.(below);
    }
    return removed;
  }

  #skipTo(next: number): void {
    const store = this.#store;
    if (next > store.state.lastSequence + 1) {
      store.skipTo(next);
      assert(this.#hasReached(next - 1), "skipped sequences could be assigned again");
      this.#deps.visibility.stored(store.written, next - 1, 0);
    }
  }

  #adopt({ object, index, removed }: AdoptEntry): void {
    const store = this.#store;
    const former = store.state.lastSequence;
    store.tier?.adopt(object, index, removed);
    const { lastSequence } = store.state;
    if (lastSequence > former) {
      this.#deps.groups.storedUnknown(lastSequence);
      this.#deps.visibility.stored(store.written, lastSequence, 0);
    }
  }

  /** Removes the messages that a rollup replaces, as part of the entry that stores it. */
  #rollUp(draft: MessageDraft, isNew: boolean): void {
    const { rollup, sequence, purgesSchedule } = draft;
    const { removal } = this.#deps;
    if (rollup !== "" && !(isNew && rollup === "sub" && this.#isAlone(draft))) {
      assert(this.#hasReached(draft.endSequence), "a rollup removes messages before it is stored");
      removal.rollUp(rollup === "sub" ? draft.subject : "", sequence);
    }
    if (purgesSchedule !== "") {
      assert(
        this.#hasReached(draft.endSequence),
        "a schedule is purged before its message is stored",
      );
      removal.rollUp(purgesSchedule, sequence + 1);
    }
  }

  /** Whether a message that was just stored is the only one that its subject selects. */
  #isAlone({ subjectBytes }: MessageDraft): boolean {
    return this.#store.index.messagesOf(subjectBytes) === 1 && !hasWildcardBytes(subjectBytes);
  }

  /** A failed store counts too, because it ignores all changes and acknowledges none. */
  #hasReached(sequence: number): boolean {
    return this.#store.state.lastSequence >= sequence || this.#store.failure !== null;
  }

  /** Also called when local copies of uploaded messages were deleted, which no entry records. */
  reportUsage(): void {
    const { messages } = this.#store.state;
    const bytes = localBytesOf(this.#store);
    if (messages !== this.#messages || bytes !== this.#bytes) {
      this.#deps.budget.changed(messages - this.#messages, bytes - this.#bytes);
      this.#messages = messages;
      this.#bytes = bytes;
    }
  }
}
