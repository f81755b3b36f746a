// Compares two streams in all state that clients can observe.

import { equalBytes } from "../../../src/base/bytes.ts";
import { sortedMap } from "../../../src/formats/go-json.ts";
import { MessageView } from "../../../src/jetstream/store/message-view.ts";
import { SubjectFilter } from "../../../src/jetstream/store/subject-filter.ts";
import { IdHash } from "../../../src/jetstream/stream/publish/id-hash.ts";
import type { Stream } from "../../../src/jetstream/stream/stream.ts";
import type { StreamView } from "../../../src/jetstream/stream/stream-view.ts";

/**
 * Describes the difference, or returns null if there is none. `isReopened` means that only `one`
 * has restarted. As on nats-server, it then does not know the ID of a last message that was
 * removed.
 */
export function streamDifference(one: Stream, other: Stream, isReopened = false): string | null {
  const { store, view } = one;
  const hasForgottenId =
    isReopened && view.lastMessageId === "" && !store.isPresent(store.state.lastSequence);
  return (
    textDifference("state", stateOf(one), stateOf(other)) ??
    textDifference("config", configOf(one), configOf(other)) ??
    messageDifference(one, other) ??
    textDifference("subjects", subjectsOf(one), subjectsOf(other)) ??
    (hasForgottenId
      ? null
      : textDifference("last message id", view.lastMessageId, other.view.lastMessageId))
  );
}

export function textDifference(what: string, one: string, other: string): string | null {
  return one === other ? null : `${what}: ${one} is ${other}`;
}

export function stringOf(value: unknown): string {
  return JSON.stringify(value, (_key, inner) =>
    typeof inner === "bigint" ? String(inner) : inner,
  );
}

/**
 * The order of the properties depends on how a configuration was created, and is not observable.
 */
function configOf({ config }: Stream): string {
  return stringOf(sortedMap<unknown>({ ...config }));
}

function stateOf({ store }: Stream): string {
  const { state } = store;
  return stringOf([
    [state.messages, state.bytes, state.firstSequence, state.lastSequence, state.subjects],
    [state.firstTimeMicros, state.firstRestNanos, state.lastTimeMicros, state.lastRestNanos],
    [state.deleted, store.index.nextExpiryMicros],
  ]);
}

function subjectsOf({ store }: Stream): string {
  const found: string[] = [];
  store.eachSubject(SubjectFilter.all, (subject, { messages, first, last }) => {
    found.push(`${subject} ${messages} ${first} ${last}`);
    return true;
  });
  return found.join(", ");
}

function messageDifference(one: Stream, other: Stream): string | null {
  const mine = new MessageView();
  const its = new MessageView();
  let next = 1;
  while (one.store.next(SubjectFilter.all, next, mine)) {
    next = mine.sequence + 1;
    if (!other.store.read(mine.sequence, its)) {
      return `message ${mine.sequence} is missing`;
    }
    const isSame =
      mine.subject === its.subject &&
      mine.timeNanos === its.timeNanos &&
      mine.expiresMicros === its.expiresMicros &&
      equalBytes(mine.headers, its.headers) &&
      equalBytes(mine.body, its.body);
    if (!isSame) {
      return `message ${mine.sequence} is another one`;
    }
    if (mine.headerLength > 0 && !hasSameId(one, other, mine)) {
      return `the message id of ${mine.sequence}`;
    }
  }
  return null;
}

function hasSameId(one: Stream, other: Stream, message: MessageView): boolean {
  const text = new TextDecoder("latin1").decode(message.headers);
  const id = /\r\nNats-Msg-Id: ?([^\r]*)\r\n/.exec(text)?.[1] ?? "";
  return id === "" || sequenceOfId(one.view, id) === sequenceOfId(other.view, id);
}

/** Returns the sequence of the message with this ID in the duplicate window, or 0. */
export function sequenceOfId(view: StreamView, id: string): number {
  const hash = new IdHash();
  hash.ofText(id);
  return view.sequenceOfId(hash);
}
