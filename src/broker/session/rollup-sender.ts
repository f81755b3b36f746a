// Marks a rollup of all messages with its sender's server and connection id, which a stream's
// leader on another server logs. Subscribers see the header too, so the user and address appear
// only in the log of the sender's server. Streams remove the header before they store the message.

import { textOfBytes } from "../../base/text.ts";
import { goJson } from "../../formats/go-json.ts";
import { headerEntries, withOnlyHeader, withoutHeader } from "../../protocol/headers.ts";
import { type Requester, requestInfoHeader } from "../imports/request-info.ts";

const rollupHeader = "Nats-Rollup";

export function isFullRollup(headers: Uint8Array): boolean {
  // Most blocks lack the header, and need not be split.
  return (
    textOfBytes(headers).includes(rollupHeader) &&
    headerEntries(headers).some(
      ([name, value]) => name === rollupHeader && value.toLowerCase() === "all",
    )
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
  return withOnlyHeader(headers, requestInfoHeader, goJson({ id: sender.cid, server }));
}
