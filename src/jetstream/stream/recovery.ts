// What a stream finds again in its messages after a restart: the ids of the last minutes, and its schedules.

import type { Log } from "../../ports/log.ts";
import { type MessageStore, messageTag } from "../store/message-store.ts";
import type { MessageView } from "../store/message-view.ts";
import { IdHash } from "./publish/id-hash.ts";
import { NatsHeaders, natsHeader } from "./publish/nats-headers.ts";
import type { RemovedId } from "./publish/removed-ids.ts";
import type { StoredView } from "./stored-view.ts";
import type { ScheduleFeature } from "./stream-features.ts";

export function recoverInto(
  store: MessageStore,
  view: StoredView,
  schedules: ScheduleFeature | null,
  log: Log,
): void {
  const { name } = view.config;
  const gone = view.gone?.takeRecovered() ?? [];
  if (view.config.duplicateWindowNanos > 0n) {
    recoverIds(store, view, gone);
  }
  if (store.failedReads > 0) {
    log.error(
      `JetStream stream '${name}': some message IDs cannot be read: duplicates may be stored`,
    );
  }
  if (schedules !== null) {
    store.eachTagged(messageTag.schedule, 1, (message) => {
      schedules.recovered(message);
      return true;
    });
  }
}

function recoverIds(store: MessageStore, view: StoredView, journaled: readonly RemovedId[]): void {
  const headers = new NatsHeaders();
  const since = view.windowStartMicros;
  const { lastSequence } = store.state;
  const hash = new IdHash();
  const gone = journaled.filter(({ timeMicros }) => timeMicros >= since);
  let next = 0;
  /** In the order in which they came. */
  const addGoneBelow = (sequence: number): void => {
    for (let id = gone[next]; id !== undefined && id.sequence < sequence; id = gone[next]) {
      hash.set(id.one, id.two, id.three);
      view.duplicates.addHashed(hash, id.sequence, id.timeMicros);
      next++;
    }
  };
  // The last one is read, however old it is: publishers may expect its id.
  const from = Math.min(store.sequenceAt(since), lastSequence);
  store.eachTagged(messageTag.messageId, from, (message) => {
    addGoneBelow(message.sequence);
    if (gone[next]?.sequence === message.sequence) {
      next++;
    }
    const id = idOf(message, headers);
    if (message.timeMicros >= since && id !== "") {
      view.duplicates.add(id, message.sequence, message.timeMicros);
    }
    if (message.sequence === lastSequence) {
      view.lastMessageId = id;
    }
    return true;
  });
  addGoneBelow(lastSequence + 1);
  if (next < gone.length) {
    // A crash took them from the stream, and their sequences are given again.
    view.gone?.removedMany();
  }
}

function idOf(message: MessageView, headers: NatsHeaders): string {
  headers.read(message.bytes, message.headerStart, message.headerLength);
  return headers.text(natsHeader.messageId);
}
