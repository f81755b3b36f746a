// Names the sender of a rollup of all messages, so that a stream's leader on another server can log
// who destroyed its data. Streams remove the header before they store the message.

import { goJson, omitEmpty } from "../../formats/go-json.ts";
import { headerEntries, withOnlyHeader, withoutHeader } from "../../protocol/headers.ts";
import { type Requester, requestInfoHeader } from "../imports/request-info.ts";

export function isFullRollup(headers: Uint8Array): boolean {
  return headerEntries(headers).some(
    ([name, value]) => name === "Nats-Rollup" && value.toLowerCase() === "all",
  );
}

/**
 * Replaces any header of this name that the client sent. `sender` is null if the message stays on
 * this server, so that its subscribers learn nothing new.
 */
export function withSender(
  headers: Uint8Array,
  sender: Requester | null,
  server: string,
): Uint8Array {
  if (sender === null) {
    return withoutHeader(headers, requestInfoHeader);
  }
  const { host, cid: id, account: acc, user, name } = sender;
  const info = {
    host: omitEmpty(host),
    id,
    acc,
    user: omitEmpty(user),
    name: omitEmpty(name),
    server,
  };
  return withOnlyHeader(headers, requestInfoHeader, goJson(info));
}
