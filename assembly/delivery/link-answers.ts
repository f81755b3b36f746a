// What may pass over a leaf node's link. Permissions say so by lists, and by what was asked for (allow_responses): a hub takes
// the answers to what it sent its leaf node, and is sent the answers to what it sent.

import { Slot } from "../connection/slot";
import { cursor } from "../protocol/op";
import { mayAsk } from "../subject/link-advertising";
import {
  contains,
  hides,
  isAwaited,
  keepReply,
  mayPublish,
  PermissionSet,
  useReply,
} from "../subject/permission";
import { WRAP_BYTES, wrapLength } from "./gateway-wrap";
import { KIND_HUB, KIND_LEAF } from "./hops";
import { message } from "./message";

/** Whether a message may come and leaves nothing to note, as far as that is quickly said. */
export function comesFreely(slot: Slot, subject: usize, length: usize): bool {
  const permissions = slot.permissions;
  return (
    permissions == null ||
    ((permissions.hasResponses == 0 || slot.kind != KIND_HUB) &&
      wrapLength(subject, length) == 0 &&
      mayAsk(slot, subject, length))
  );
}

/** Whether a message may come. The way back across gateways says nothing of what it is. */
export function mayCome(slot: Slot, subject: usize, length: usize): bool {
  const permissions = slot.permissions;
  if (permissions == null) {
    return true;
  }
  if (slot.kind != KIND_LEAF) {
    return mayAsk(slot, subject, length);
  }
  let start = subject;
  let left = length;
  while (wrapLength(start, left) != 0) {
    start += WRAP_BYTES;
    left -= WRAP_BYTES;
  }
  return mayAsk(slot, start, left) || mayPublish(slot, permissions, start, left, cursor.nowMillis);
}

function keepBare(slot: Slot, permissions: PermissionSet): void {
  const wrap = wrapLength(message.reply, message.replyLength);
  const reply = message.reply + wrap;
  const length = message.replyLength - wrap;
  const isFree =
    slot.kind == KIND_HUB ? !hides(permissions, reply, length) : mayAsk(slot, reply, length);
  if (!isFree) {
    keepReply(slot, permissions, reply, length, message.nowMillis);
  }
}

/** The message has come from there: its hub may be sent answers. */
export function noteAsked(slot: Slot): void {
  const permissions = slot.permissions;
  if (
    permissions != null &&
    permissions.hasResponses != 0 &&
    slot.kind == KIND_HUB &&
    message.replyLength > 0
  ) {
    keepBare(slot, permissions);
  }
}

/** Whether the hub asked for the message, although it is not in the list of what may go there. What is denied stays here. */
export function wasAskedFor(slot: Slot): bool {
  const permissions = slot.permissions;
  if (permissions == null || permissions.hasResponses == 0 || slot.kind != KIND_HUB) {
    return false;
  }
  const wrap = wrapLength(message.subject, message.subjectLength);
  const subject = message.subject + wrap;
  const length = message.subjectLength - wrap;
  const deny = permissions.subscribeDeny;
  return (
    (deny == null || !contains(deny, subject, length)) &&
    isAwaited(slot, permissions, subject, length, message.nowMillis)
  );
}

/** The message was sent there. */
export function noteSent(slot: Slot): void {
  const permissions = slot.permissions;
  if (permissions == null || permissions.hasResponses == 0) {
    return;
  }
  if (slot.kind != KIND_HUB) {
    if (message.replyLength > 0) {
      keepBare(slot, permissions);
    }
    return;
  }
  const wrap = wrapLength(message.subject, message.subjectLength);
  const subject = message.subject + wrap;
  const length = message.subjectLength - wrap;
  if (hides(permissions, subject, length)) {
    useReply(slot, permissions, subject, length, message.nowMillis);
  }
}
