// Sends the replies with which a server answers on behalf of a stream that has no leader.

import { readableText } from "../../base/byte-text.ts";
import { utf8Bytes } from "../../base/bytes.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import { apiErrors } from "../api-error.ts";
import { refusalBody } from "../stream/publish/publish-ack.ts";
import type { HeldStream } from "./held-stream.ts";

const noResponders = utf8Bytes("NATS/1.0 503\r\n\r\n");

/** A reply subject under `$JS.` belongs to a consumer's delivery, which expects no response from a stream. */
function expectsReply(reply: string): boolean {
  return reply !== "" && !reply.startsWith("$JS.");
}

/**
 * Replies with error 10008 instead of "no responders", after which the Go client would send a buffer again that an upload has
 * reused meanwhile.
 */
export function refusePublish(client: InternalClient, stream: HeldStream, reply: string): void {
  if (stream.acknowledges && expectsReply(reply)) {
    client.publish(reply, refusalBody(readableText(stream.name), apiErrors.clusterNotAvail));
  }
}

export function sendNoResponders(client: InternalClient, reply: string): void {
  if (expectsReply(reply)) {
    client.publish(reply, "", { headers: noResponders });
  }
}
