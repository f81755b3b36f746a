// Sends a request to the JetStream API, and separates the server's error from a successful
// response.

import { utf8Text } from "../base/bytes.ts";
import { type Result, refused } from "../base/result.ts";
import { Fields, type JsonObject, parseJsonObject } from "../formats/json-fields.ts";
import type { ClientConnection, Request } from "./client-connection.ts";

/** The values of `err_code` that callers handle. */
export const apiErrorCode = {
  noPeers: 10_005,
  unavailable: 10_008,
  notLeader: 10_009,
  noConsumer: 10_014,
  insufficientResources: 10_023,
  tooManyStreams: 10_027,
  insufficientMemory: 10_028,
  mirrorSetupFailed: 10_029,
  noMessage: 10_037,
  notEnabled: 10_039,
  peerNotMember: 10_040,
  sourceSetupFailed: 10_045,
  insufficientStorage: 10_047,
  streamNameInUse: 10_058,
  noStream: 10_059,
  subjectOverlap: 10_065,
  wrongLastSequence: 10_071,
  storeFailed: 10_077,
  invalidConsumerPolicy: 10_094,
  streamOffline: 10_118,
  consumerOffline: 10_119,
  restoredNameInUse: 10_130,
  consumerExists: 10_148,
  incrementMissing: 10_169,
  reconfiguring: 10_226,
} as const;

export interface ApiFailure {
  /** The response's `err_code`; null if it has none, or if there was no valid response. */
  readonly code: number | null;
  readonly description: string;
  /** The request was sent more than once, so an earlier copy may have taken effect. */
  readonly isRepeated?: boolean;
}

export type ApiReply = Result<JsonObject, ApiFailure>;

/** The cluster had no leader for the request, or lost it. The request may have taken effect. */
export function isElectionError({ code }: ApiFailure): boolean {
  return code === apiErrorCode.unavailable || code === apiErrorCode.notLeader;
}

/** Also suits a publish to a stream, whose acknowledgement reports an error in the same way. */
export async function requestApi(
  client: Pick<ClientConnection, "request">,
  request: Request,
  parse: typeof parseJsonObject = parseJsonObject,
): Promise<ApiReply> {
  const outcome = await client.request(request);
  return outcome.ok
    ? replyIn(outcome.value[0]?.payload ?? new Uint8Array(0), parse)
    : refused({ code: null, description: outcome.refusal });
}

/**
 * Like `requestApi`, for a request whose effect can make the server refuse a resent copy. That
 * refusal can overtake the success, so it counts only when no other copy can still get a response.
 */
export async function requestAwaitingCopies(
  client: Pick<ClientConnection, "request">,
  request: Request,
  parse: typeof parseJsonObject,
): Promise<ApiReply> {
  if (request.resend === undefined) {
    return await requestApi(client, request, parse);
  }
  const { millis, onResend } = request.resend;
  const replies: ApiReply[] = [];
  let copies = 1;
  const countCopy = (): void => {
    copies += 1;
    onResend();
  };
  const accepts = (payload: Uint8Array): boolean => {
    const reply = replyIn(payload, parse);
    replies.push(reply);
    return reply.ok || replies.length >= copies;
  };
  const resend = { millis, onResend: countCopy };
  const last = await requestApi(client, { ...request, resend, accepts }, parse);
  return replies.at(-1) ?? last;
}

function replyIn(payload: Uint8Array, parse: typeof parseJsonObject): ApiReply {
  const parsed = parse(utf8Text(payload));
  if (!parsed.ok) {
    return refused({ code: null, description: "the reply is not from JetStream" });
  }
  const error = new Fields(parsed.value).object("error");
  if (error === null) {
    return parsed;
  }
  const fields = new Fields(error);
  return refused({
    code: fields.number("err_code", 0) || null,
    description: fields.string("description", "the request failed"),
  });
}
