// Decodes and validates direct get requests (ADR-31). An error is returned as the text of a status
// line.

import { utf8Text } from "../../../base/bytes.ts";
import { isContainedError } from "../../../base/input-guard.ts";
import { loggable } from "../../../base/loggable.ts";
import {
  count,
  decodeText,
  flag,
  type Kind,
  listOf,
  plainText,
  sequence,
  shape,
  timeNanos,
} from "../../../formats/json-kinds.ts";
import type { Log } from "../../../ports/log.ts";

/** The fields have their JSON names. */
export interface DirectGetRequest {
  readonly seq: number;
  readonly last_by_subj: string;
  readonly next_by_subj: string;
  readonly batch: number;
  readonly max_bytes: number;
  readonly start_time: bigint | null;
  readonly multi_last: readonly string[];
  readonly up_to_seq: number;
  readonly up_to_time: bigint | null;
  readonly no_hdr: boolean;
}

export const requestShape: Kind<DirectGetRequest> = shape("server.JSApiMsgGetRequest", {
  seq: sequence,
  last_by_subj: plainText,
  next_by_subj: plainText,
  batch: count,
  max_bytes: count,
  start_time: timeNanos,
  multi_last: listOf(plainText),
  up_to_seq: sequence,
  up_to_time: timeNanos,
  no_hdr: flag,
});

export const badRequest = "408 Bad Request";
const emptyRequest = "408 Empty Request";
const malformedRequest = "408 Malformed Request";

/** Returns the request, or the status text with which to reject it. */
export function readRequest(body: Uint8Array, log: Log): DirectGetRequest | string {
  if (body.length === 0) {
    return emptyRequest;
  }
  const decoded = decodeText(utf8Text(body), requestShape);
  if (!decoded.ok) {
    return undecodable(decoded.refusal, log);
  }
  const request = decoded.value;
  const selectsNothing =
    request.seq === 0 &&
    request.last_by_subj === "" &&
    request.next_by_subj === "" &&
    request.multi_last.length === 0 &&
    request.start_time === null;
  if (selectsNothing) {
    return emptyRequest;
  }
  return isContradictory(request) ? badRequest : request;
}

/**
 * Decodes a request that has the subject appended to the API subject. Its body may not select
 * messages in any other way.
 */
export function readLastRequest(
  body: Uint8Array,
  subject: string,
  log: Log,
): DirectGetRequest | string {
  const decoded = decodeText(utf8Text(body), requestShape);
  if (!decoded.ok) {
    return undecodable(decoded.refusal, log);
  }
  const request = decoded.value;
  const selectsOther =
    request.seq !== 0 ||
    request.last_by_subj !== "" ||
    request.next_by_subj !== "" ||
    request.multi_last.length > 0 ||
    request.batch !== 0 ||
    request.start_time !== null ||
    request.up_to_seq !== 0 ||
    request.up_to_time !== null;
  return selectsOther ? badRequest : { ...request, last_by_subj: subject };
}

/** Whether the response is any number of messages and then a status. */
export function isBatch(request: DirectGetRequest): boolean {
  return request.multi_last.length > 0 || request.batch > 0;
}

function undecodable(reason: string, log: Log): string {
  if (isContainedError(reason)) {
    log.error(`JetStream direct get: ${loggable(reason)}`);
  }
  return malformedRequest;
}

function isContradictory(request: DirectGetRequest): boolean {
  const hasLast = request.last_by_subj !== "";
  const hasStart = request.start_time !== null;
  const hasMany = request.multi_last.length > 0;
  return (
    (request.seq > 0 && (hasLast || hasStart)) ||
    (hasLast && (hasStart || hasMany || request.next_by_subj !== "" || request.batch > 0)) ||
    (hasMany && request.next_by_subj !== "") ||
    (request.up_to_seq > 0 && request.up_to_time !== null)
  );
}
