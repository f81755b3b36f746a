// Sends the replies with which a server answers on behalf of a stream that has no leader.

import { utf8Bytes } from "../../../base/text.ts";
import type { InternalClient } from "../../../broker/internal-client.ts";
import { mqttAckPrefix } from "../../../subjects/reserved.ts";
import { apiErrors } from "../../api-error.ts";
import { endOfRequest } from "../../consumer/receive/status-headers.ts";
import { refusalBody, reportsOutageAsError } from "../../stream/publish/publish-ack.ts";
import type { SentPull } from "../pulls/resumed-pull.ts";
import type { HeldStream } from "./held-stream.ts";

const noResponders = utf8Bytes("NATS/1.0 503\r\n\r\n");

/**
 * A reply subject under `$JS.` belongs to a consumer's delivery, which expects no response from a
 * stream.
 */
function expectsReply(reply: string): boolean {
  return reply !== "" && !reply.startsWith("$JS.");
}

/**
 * For a publish that may be stored. It gets no response, as in nats-server, unless
 * `reportsOutageAsError` or the server of an MQTT client waits for it. Returns whether it got one.
 */
export function failPublish(client: InternalClient, stream: HeldStream, reply: string): boolean {
  const isReported = reportsOutageAsError(stream.name) || reply.startsWith(mqttAckPrefix);
  if (!(isReported && stream.acknowledges && expectsReply(reply))) {
    return false;
  }
  client.publish(reply, refusalBody(stream.name, apiErrors.clusterNotAvail));
  return true;
}

export function sendNoResponders(client: InternalClient, reply: string): void {
  if (expectsReply(reply)) {
    client.publish(reply, "", { headers: noResponders });
  }
}

export function endPull(client: InternalClient, { reply, wanted }: SentPull): void {
  const headers = endOfRequest("408 Request Timeout", wanted.batch, wanted.maxBytes);
  client.publish(reply, "", { headers });
}
