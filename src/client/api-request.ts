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
  if (!outcome.ok) {
    return refused({ code: null, description: outcome.refusal });
  }
  const parsed = parse(utf8Text(outcome.value[0]?.payload ?? new Uint8Array(0)));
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
