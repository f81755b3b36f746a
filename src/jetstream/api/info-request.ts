// Requests the info of a stream or consumer from its leader, through the API, so that a leader of any release replies.

import { isJsonObject, parseJsonObject } from "../../base/decode.ts";
import { goJson } from "../../base/go-json.ts";
import { requestInfoHeader } from "../../broker/imports/request-info.ts";
import type { PassingMessage } from "../../broker/message.ts";
import { headerBlock } from "../../protocol/headers.ts";
import type { ApiContext } from "./api-context.ts";

const answerMillis = 4000;
const decoder: TextDecoder = new TextDecoder();

/** `subject` is the part after "API.". `onInfo` gets null if the asset does not exist or its leader does not reply in time. */
export function requestInfo(
  { systemClient, serverName }: ApiContext,
  account: string,
  subject: string,
  onInfo: (info: Readonly<Record<string, unknown>> | null) => void,
): void {
  const asker = headerBlock([[requestInfoHeader, goJson({ acc: account, server: serverName })]]);
  const take = (reply: PassingMessage | null): void =>
    onInfo(reply === null ? null : infoIn(decoder.decode(reply.body)));
  systemClient.request(`$JS.API.${subject}`, "", answerMillis, take, asker);
}

/** Null: it is none. */
function infoIn(text: string): Readonly<Record<string, unknown>> | null {
  const parsed = parseJsonObject(text);
  if (!parsed.ok || !isJsonObject(parsed.value["config"])) {
    return null;
  }
  const { type: _type, total: _total, offset: _offset, limit: _limit, ...info } = parsed.value;
  return info;
}
