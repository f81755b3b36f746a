// Enforces permissions on leaf node links: the allow and deny lists, and allow_responses. With
// allow_responses, a hub accepts responses to the requests that it sent to its leaf node, and the
// leaf node lets those responses out.

import { Slot } from "../connection/slot";
import { cursor } from "../protocol/op";
import { mayPeerPublish } from "../subject/link-advertising";
import { contains, hides, isAwaited, keepReply, mayPublish, useReply } from "../subject/permission";
import { PermissionSet } from "../subject/permission-set";
import { WRAP_BYTES, wrapLength } from "./gateway-wrap";
import { KIND_HUB, KIND_LEAF } from "./hops";
import { message } from "./message";

/**
 * A quick check that an incoming message is permitted and needs no reply tracking. False means that
 * `mayAccept` must decide.
 */
export function mayAcceptFast(slot: Slot, subject: usize, length: usize): bool {
  const permissions = slot.permissions;
  return (
    permissions == null ||
    ((permissions.hasResponses == 0 || slot.kind != KIND_HUB) &&
      wrapLength(subject, length) == 0 &&
      mayPeerPublish(slot, subject, length))
  );
}

/**
 * Whether an incoming message is permitted. Gateway prefixes on a leaf node's subject are ignored.
 */
export function mayAccept(slot: Slot, subject: usize, length: usize): bool {
  const permissions = slot.permissions;
  if (permissions == null) {
    return true;
  }
  if (slot.kind != KIND_LEAF) {
    return mayPeerPublish(slot, subject, length);
  }
  let start = subject;
  let left = length;
  while (wrapLength(start, left) != 0) {
    start += WRAP_BYTES;
    left -= WRAP_BYTES;
  }
  return (
    mayPeerPublish(slot, start, left) ||
    mayPublish(slot, permissions, start, left, cursor.nowMillis)
  );
}

function keepBare(slot: Slot, permissions: PermissionSet): void {
  const wrap = wrapLength(message.reply, message.replyLength);
  const reply = message.reply + wrap;
  const length = message.replyLength - wrap;
  const isFree =
    slot.kind == KIND_HUB
      ? !hides(permissions, reply, length)
      : mayPeerPublish(slot, reply, length);
  if (!isFree) {
    keepReply(slot, permissions, reply, length, message.nowMillis);
  }
}

/** Records the reply subject of a request from a hub, so that responses may be sent to the hub. */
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

/**
 * Whether the message responds to a request from the hub, and so may be sent despite the allow
 * list. The deny list still applies.
 */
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

/** Updates allow_responses tracking after the message was sent to this link. */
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
