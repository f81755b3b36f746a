// Completes the publishes that the fabric passes to a client's session: denied, mapped, inspected,
// traced and oversized ones. Clients of every protocol share this code.

import { unreachable } from "../../base/assert.ts";
import { loggable } from "../../base/loggable.ts";
import { textAt, utf8Bytes } from "../../base/text.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { publishViolation, replyViolation } from "../../protocol/violation.ts";
import { mqttAckPrefix } from "../../subjects/reserved.ts";
import { noSlot } from "../../wasm/fabric-handles.ts";
import { opKind, type PendingOp } from "../../wasm/fabric-ops.ts";
import type { Admission } from "../admission/admission.ts";
import type { Connection } from "../connection/connection.ts";
import type { PublishRefusals } from "../trace/message-trace.ts";
import type { Client } from "./client.ts";
import { announcedSize } from "./protocol-errors.ts";
import { allowed, type Inspection } from "./publish-inspection.ts";
import { withFirstHeaders, withMarks } from "./restriction-marks.ts";
import { isFullRollup, withSender } from "./rollup-sender.ts";
import type { SessionDeps } from "./session-deps.ts";

type Publisher = Client & { readonly connection: Connection; readonly admission: Admission };

export function textOf(op: PendingOp, start: number, length: number): string {
  return textAt(op.bytes, start, length);
}

/**
 * Returns the subject after mappings, which is "" if the message was dropped, or null if it was
 * denied.
 */
export function decidePublish(deps: SessionDeps, session: Publisher, op: PendingOp): string | null {
  switch (op.kind) {
    case opKind.publishDenied:
      refusePublish(deps, session, textOf(op, op.subjectStart, op.subjectLength));
      return null;
    case opKind.replyDenied:
      refuseReply(deps, session, textOf(op, op.replyStart, op.replyLength));
      return null;
    case opKind.mapped:
      return publishMapped(deps, session, op);
    default:
      return publishInspected(deps, session, op);
  }
}

function publishInspected(deps: SessionDeps, session: Publisher, op: PendingOp): string | null {
  const published = textAt(op.bytes, op.subjectStart, op.subjectLength);
  const subject = deps.imports.mappedSubject(session.account, published);
  const result = inspect(deps, session, op, subject);
  switch (result.kind) {
    case "allowed":
      return publishAllowed(deps, session, op, subject, result.marks);
    case "responded":
      return respond(deps, session, op, subject, result.response);
    case "replyDenied":
      refuseReply(deps, session, textOf(op, op.replyStart, op.replyLength));
      return null;
    case "denied":
      refusePublish(deps, session, subject, ` - ${loggable(result.reason)}`);
      return null;
    case "narrowed": {
      const { slot } = session.connection;
      const extended = withFirstHeaders(headersOf(op), result.header ? [result.header] : []);
      const headers =
        result.body &&
        withMarks(isOversized(session, op, extended) ? headersOf(op) : extended, result.marks);
      if (deps.fabric.publishTraced(slot, result.subject, true, headers, result.body) < 0) {
        refusePublish(deps, session, subject);
        return null;
      }
      // MQTT must not retain or repeat the original request.
      return "";
    }
    default:
      return unreachable(result);
  }
}

function headersOf(op: PendingOp): Uint8Array {
  return op.bytes.slice(op.headerStart, op.headerStart + op.headerLength);
}

function respond(
  deps: SessionDeps,
  session: Publisher,
  op: PendingOp,
  subject: string,
  response: string,
): string | null {
  const reply = textAt(op.bytes, op.replyStart, op.replyLength);
  if (deps.fabric.publishTraced(session.connection.slot, subject, false) < 0) {
    refuseReply(deps, session, reply);
    return null;
  }
  if (reply !== "") {
    deps.fabric.publish({
      account: session.account.index,
      origin: noSlot,
      subject: reply,
      reply: "",
      headers: new Uint8Array(0),
      body: utf8Bytes(response),
    });
  }
  return "";
}

/** A linked server would close the link on a message that these headers make too large. */
function isOversized(session: Publisher, op: PendingOp, headers: Uint8Array): boolean {
  const { maxPayload } = session.admission.slotLimitsIn(session.account);
  return op.bodyLength - op.headerLength + headers.length > maxPayload;
}

function publishAllowed(
  deps: SessionDeps,
  session: Publisher,
  op: PendingOp,
  subject: string,
  marks: readonly string[] | undefined,
): string | null {
  const scoped = scopedHeaders(deps, session, op);
  const headers = marks === undefined ? scoped : withMarks(scoped ?? headersOf(op), marks);
  if (headers !== undefined && isOversized(session, op, headers)) {
    refusePublish(
      deps,
      session,
      subject,
      " - with the headers that the server adds, it exceeds the maximum payload",
    );
    return null;
  }
  const named = namedRollup(deps, session, op, subject, headers) ?? headers;
  return deps.traces.publish(session, op, { subject, headers: named }, refusalsOf(deps, session));
}

/** Returns null for any other message. One without space for the sender's name goes without it. */
function namedRollup(
  deps: SessionDeps,
  session: Publisher,
  op: PendingOp,
  subject: string,
  changed: Uint8Array | undefined,
): Uint8Array | null {
  const headers = changed ?? headersOf(op);
  if (!isFullRollup(headers)) {
    return null;
  }
  const named = deps.nameSender(session.connection.slot, session.account, subject, headers);
  return isOversized(session, op, named) ? withSender(headers, null, "") : named;
}

/**
 * Returns undefined if the headers stay as they are. MQTT scopes ids earlier, because it also
 * stores and repeats messages.
 */
function scopedHeaders(
  deps: SessionDeps,
  session: Publisher,
  op: PendingOp,
): Uint8Array | undefined {
  if (session.kind === "mqtt" || !session.permissionSet?.permissions.isConfined) {
    return undefined;
  }
  const sent = textAt(op.bytes, op.headerStart, op.headerLength);
  const scoped = deps.messageIds.apply(session, sent);
  return scoped === sent ? undefined : utf8Bytes(scoped);
}

function inspect(
  deps: SessionDeps,
  session: Publisher,
  op: PendingOp,
  subject: string,
): Inspection {
  if (session.permissionSet === null) {
    return allowed;
  }
  const reply = textAt(op.bytes, op.replyStart, op.replyLength);
  const bodyStart = op.headerStart + op.headerLength;
  return deps.inspect(session.account, session.permissionSet.permissions, {
    subject,
    // The server chose such a reply subject, and moved the client's own to a header.
    reply: session.kind === "mqtt" && reply.startsWith(mqttAckPrefix) ? "" : reply,
    headers: op.bytes.subarray(op.headerStart, bodyStart),
    body: op.bytes.subarray(bodyStart, op.headerStart + op.bodyLength),
  });
}

/**
 * Sends the message trace, if one was requested, for an oversized publish with headers before the
 * connection is closed.
 */
export function traceTooLarge(deps: SessionDeps, session: Publisher, op: PendingOp): void {
  if (op.headerLength > 0) {
    const size = Number(announcedSize(op));
    deps.traces.tooLarge(session, op, size, refusalsOf(deps, session));
  }
}

function publishMapped(deps: SessionDeps, session: Publisher, op: PendingOp): string | null {
  const { imports } = deps;
  const reply = textOf(op, op.replyStart, op.replyLength);
  const subject = textAt(op.bytes, op.subjectStart, op.subjectLength);
  const receivers = imports.publishMapped(session.connection.slot, session.account.index, subject);
  if (receivers === -1) {
    refusePublish(deps, session, imports.lastMappedSubject);
  } else if (receivers === -2) {
    refuseReply(deps, session, reply);
  }
  return receivers < 0 ? null : imports.lastMappedSubject;
}

function refusalsOf(deps: SessionDeps, session: Publisher): PublishRefusals {
  return {
    refusePublish: (subject) => refusePublish(deps, session, subject),
    refuseReply: (reply) => refuseReply(deps, session, reply),
    logError: (text) => deps.log.error(`${session.connection.label} - ${text}`),
  };
}

function refusePublish(deps: SessionDeps, session: Publisher, subject: string, detail = ""): void {
  const { connection } = session;
  connection.sendViolation(publishViolation(subject));
  deps.log.error(`${connection.label} - Publish Violation - Subject ${goQuote(subject)}${detail}`);
}

function refuseReply(deps: SessionDeps, session: Publisher, reply: string): void {
  const { connection } = session;
  connection.sendViolation(replyViolation(reply));
  deps.log.error(`${connection.label} - Publish Violation - Reply ${goQuote(reply)}`);
}
