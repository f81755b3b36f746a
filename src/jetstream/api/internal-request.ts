// Sends the API requests that a clustered server makes on behalf of an account. They are ordinary
// API requests.

import { utf8Text } from "../../base/bytes.ts";
import { requestInfoHeader } from "../../broker/imports/request-info.ts";
import type { PassingMessage } from "../../broker/message.ts";
import { goJson } from "../../formats/go-json.ts";
import {
  Fields,
  isJsonObject,
  type JsonObject,
  parseRelayedObject,
} from "../../formats/json-fields.ts";
import { headerBlock } from "../../protocol/headers.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import type { ApiContext } from "./api-context.ts";

export const infoTimeoutMillis = 4000;

export interface InternalRequest {
  readonly account: string;
  /** The part after "API.". */
  readonly subject: string;
  readonly body: string;
  readonly timeoutMillis: number;
  /** The requester's cluster, in which a new stream is placed. */
  readonly cluster?: string;
}

/** `onReply` gets null if no JSON object arrives in time. */
export function requestApi(
  { systemClient, serverName }: Pick<ApiContext, "systemClient" | "serverName">,
  { account, subject, body, timeoutMillis, cluster }: InternalRequest,
  onReply: (reply: JsonObject | null) => void,
): void {
  const headers = headerBlock([
    [requestInfoHeader, goJson({ acc: account, server: serverName, cluster })],
  ]);
  const receive = (reply: PassingMessage | null): void =>
    onReply(reply && objectIn(utf8Text(reply.body)));
  systemClient.request(`$JS.API.${subject}`, body, timeoutMillis, receive, headers);
}

/**
 * `onInfo` gets null if the stream or consumer does not exist, or its leader does not reply in
 * time.
 */
export function requestInfo(
  context: ApiContext,
  account: string,
  subject: string,
  onInfo: (info: JsonObject | null) => void,
): void {
  requestApi(context, { account, subject, body: "", timeoutMillis: infoTimeoutMillis }, (reply) => {
    const { type: _type, total: _total, offset: _offset, limit: _limit, ...info } = reply ?? {};
    onInfo(isJsonObject(info["config"]) ? info : null);
  });
}

export function objectIn(json: string): JsonObject | null {
  const parsed = parseRelayedObject(json);
  return parsed.ok ? parsed.value : null;
}

/** A missing or malformed reply counts as an unavailable cluster. */
export function errorIn(reply: JsonObject | null): ApiError | null {
  const found = reply === null ? {} : new Fields(reply).object("error");
  if (found === null) {
    return null;
  }
  const fields = new Fields(found);
  const error = {
    code: fields.integer("code", 0),
    errCode: fields.integer("err_code", 0),
    description: fields.string("description", ""),
  };
  return fields.problem === null && error.code !== 0 ? error : apiErrors.clusterNotAvail;
}
