// Rebuilds the publishes in a former leader's uncommitted entries, so that it can repeat those from
// local clients to its successor. The traffic log does not have them, because they were not
// forwarded.

import { maxLoggedPayloadBytes } from "../../../base/holds.ts";
import type { AbandonedWork } from "../../replica/log/abandoned-work.ts";
import { ChangesReader } from "../../replica/log/changes-reader.ts";
import type { MessageDraft } from "../../stream/publish/message-draft.ts";
import type { StreamEntry } from "../../stream/stream-entry.ts";
import type { Receipts } from "./receipts.ts";
import type { UncommittedPublish } from "./repeated-publish.ts";
import type { ReplicaStream } from "./replica.ts";

/** A former leader repeats at most this many publishes for each stream. */
const maxUncommittedPublishes = 32 * 1024;

type Content = StreamEntry | Uint8Array;

/**
 * The result is decoded as it is read. It is null if the entries do not have the messages as they
 * were published. Without a `term`, it omits the publishes that no reply subject identifies.
 */
export function uncommittedPublishes(
  { config, store }: ReplicaStream,
  receipts: Receipts,
  { entries, ofStream }: AbandonedWork,
  term: number | null,
): Iterable<UncommittedPublish> | null {
  const lowestSequence = store.state.lastSequence + 1;
  const own = new Set(receipts.takeOwn(lowestSequence).take(maxUncommittedPublishes));
  if (own.size === 0 || config.subjectTransform !== null || config.allowCounter) {
    return null;
  }
  const contents: Content[] = [];
  let bytes = 0;
  for (const { content, size } of entries) {
    bytes += size;
    if (content !== null && bytes <= maxLoggedPayloadBytes) {
      // The buffer of a `changes` entry is used again once the log has dropped it.
      contents.push(content instanceof Uint8Array ? content.slice() : content);
    }
  }
  const replies = ofStream.repliesBySequence(maxUncommittedPublishes);
  return identified(messagesIn(contents), { own, replies, lowestSequence, term });
}

interface Identities {
  /** The sequences whose publishes entered the cluster at this server. */
  readonly own: ReadonlySet<number>;
  readonly replies: ReadonlyMap<number, string>;
  readonly lowestSequence: number;
  readonly term: number | null;
}

type Message = Pick<UncommittedPublish, "subject" | "headers" | "body">;

/**
 * The successor identifies a publish by its reply subject if that is unique, and otherwise by its
 * term and sequence.
 */
function* identified(
  messages: Iterable<readonly [sequence: number, Message]>,
  { own, replies, lowestSequence, term }: Identities,
): Iterable<UncommittedPublish> {
  const uses = Map.groupBy(replies.values(), (reply) => reply);
  for (const [sequence, message] of messages) {
    const reply = replies.get(sequence) ?? "";
    if (own.has(sequence) && uses.get(reply)?.length === 1) {
      yield { ...message, reply, lowestSequence, uniqueAfter: lowestSequence - 1 };
    } else if (own.has(sequence) && term !== null) {
      yield { ...message, reply, lowestSequence: sequence, term };
    }
  }
}

function* messagesIn(contents: readonly Content[]): Iterable<readonly [number, Message]> {
  for (const draft of contents.values().flatMap(draftsIn)) {
    for (const group = draft.groups(); !draft.isUnwanted && group.next();) {
      for (let index = 0; index < group.count; index++) {
        const { headerBytes, headerStart, headerLength, bodyBytes, bodyStart, bodyLength } =
          group.select(index);
        const headers = headerBytes.subarray(headerStart, headerStart + headerLength);
        const body = bodyBytes.subarray(bodyStart, bodyStart + bodyLength);
        yield [
          draft.sequence + group.first + index,
          { subject: group.subject.text, headers, body },
        ];
      }
    }
  }
}

function* draftsIn(content: Content): Iterable<MessageDraft> {
  if (content instanceof Uint8Array) {
    const reader = new ChangesReader().open(content);
    for (let change = reader.nextOfStream(); change !== null; change = reader.nextOfStream()) {
      if (change.kind === "append") {
        yield change;
      }
    }
  } else if (content.kind === "append") {
    yield content;
  }
}
