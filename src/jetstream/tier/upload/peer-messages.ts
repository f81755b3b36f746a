// Copies messages into a new object from the other replicas, when the bucket has lost their object
// and this replica has no local copy.

import { TextBytes } from "../../../base/text-bytes.ts";
import {
  backLimit,
  backUnknown,
  messageLength,
  writeMessage,
} from "../../../storage/log/record.ts";
import { unknownNeighbour } from "../../store/index/message-index.ts";
import { fillView } from "../../store/index/record-view.ts";
import type { NewMessage } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import type { RemoteObject, StoreTier } from "../../store/store-tier.ts";
import type { StreamCore } from "../../stream/stream-core.ts";
import type { ObjectFormatDeps, ObjectWriter } from "../format/object-format.ts";
import { ObjectIndex } from "../format/object-index.ts";
import type { UploadTerm } from "./upload-term.ts";

/**
 * Whether this replica or another one has the first message of the object, and therefore the later
 * ones.
 */
export async function hasLocalCopy(
  { store }: StreamCore,
  tier: StoreTier,
  object: RemoteObject,
): Promise<boolean> {
  const first = store.nextPresent(object.firstSequence);
  if (first >= tier.firstLocalSequence) {
    return true;
  }
  const [message] = (await tier.peers?.fetch(first, first)) ?? [];
  return message !== undefined;
}

export interface PeerCopyDeps {
  readonly stream: StreamCore;
  readonly tier: StoreTier;
  readonly term: UploadTerm;
  readonly formatDeps: ObjectFormatDeps;
}

/**
 * Adds the object's present messages that have no local copy. Resolves to the reason for a failure,
 * or null. Rejects with UnreadableError.
 */
export async function copyFromPeers(
  { stream: { store }, tier, term, formatDeps }: PeerCopyDeps,
  object: RemoteObject,
  writer: ObjectWriter,
): Promise<string | null> {
  const index = ObjectIndex.decode(tier.indexOf(object));
  const last = Math.min(object.lastSequence, tier.firstLocalSequence - 1);
  const next = (): number =>
    store.nextPresent(Math.max(object.firstSequence, writer.lastSequence + 1));
  for (let first = next(); first <= last; first = next()) {
    const messages = (await tier.peers?.fetch(first, last)) ?? [];
    term.check();
    for (const message of messages) {
      const position = message.sequence === next() ? (index?.find(message.sequence) ?? -1) : -1;
      if (index !== null && position >= 0) {
        writer.add(recordOf(message, index.previousAt(position), formatDeps));
      }
    }
    if (next() === first) {
      return `no replica has sent message ${first} of the damaged object ${object.name}`;
    }
  }
  return null;
}

/** `previous` is the sequence of the previous message on the subject. */
function recordOf(
  message: NewMessage,
  previous: number,
  { copyBytes }: ObjectFormatDeps,
): MessageView {
  const subject = new TextBytes().set(message.subject);
  const bytes = new Uint8Array(messageLength(message, subject));
  const view = new DataView(bytes.buffer);
  const distance = previous === 0 ? 0 : message.sequence - previous;
  const back = previous === unknownNeighbour || distance >= backLimit ? backUnknown : distance;
  writeMessage(bytes, view, 0, message, subject, 0, back, copyBytes);
  const record = new MessageView();
  fillView(record, bytes, view, 0);
  return record;
}
