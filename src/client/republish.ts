// Publishes a copy of a stored message on behalf of an operator.

import { utf8Text } from "../base/bytes.ts";
import { accepted, type Result, refused } from "../base/result.ts";
import { isJsonObject, type JsonObject, parseJsonObject } from "../formats/json-fields.ts";
import { withoutHeaders } from "../protocol/headers.ts";
import { requestApi } from "./api-request.ts";
import type { ClientConnection, Publication } from "./client-connection.ts";
import type { StoredMessage } from "./stored-messages.ts";

const timeoutMillis = 5000;
/**
 * Other `Nats-` headers would make a stream discard or reject the copy, or repeat a rollup or
 * schedule.
 */
const keptHeaders: readonly string[] = ["Nats-TTL", "Nats-Incr"];

/**
 * Any publisher can choose what a stored message contains. Publishing it again must not make an API
 * request as the operator.
 */
export function isServerSubject(subject: string): boolean {
  return /^\$(?:JS|JSC|SYS|NRG|MQTT)\./.test(subject);
}

/** Whether a reply is a stream's acknowledgement or rejection. A service may reply as well. */
export function isPublishAck(payload: Uint8Array): boolean {
  const parsed = parseJsonObject(utf8Text(payload));
  const reply = parsed.ok ? parsed.value : {};
  const isRejection = isJsonObject(reply["error"]) && "err_code" in reply["error"];
  return isRejection || (typeof reply["stream"] === "string" && typeof reply["seq"] === "number");
}

/** Resolves with the acknowledgement when a stream has stored the message. */
export async function publishToStream(
  client: Pick<ClientConnection, "request">,
  message: Publication,
): Promise<Result<JsonObject, string>> {
  const reply = await requestApi(client, { ...message, timeoutMillis, accepts: isPublishAck });
  return reply.ok ? reply : refused(reply.refusal.description);
}

/** `message` must be whole. Resolves with the acknowledgement, if one is awaited. */
export async function republish(
  client: Pick<ClientConnection, "request" | "publish">,
  message: StoredMessage,
  subject: string,
  awaitsStream: boolean,
): Promise<Result<JsonObject | null, string>> {
  if (isServerSubject(subject)) {
    return refused(`the subject ${subject} is reserved`);
  }
  const block = Uint8Array.fromBase64(message.headers);
  const isDropped = (key: string): boolean => key.startsWith("Nats-") && !keptHeaders.includes(key);
  const headers = block.length === 0 ? block : withoutHeaders(block, isDropped);
  const copy = { subject, headers, payload: Uint8Array.fromBase64(message.data) };
  if (awaitsStream) {
    return await publishToStream(client, copy);
  }
  const error = await client.publish(copy);
  return error === null ? accepted(null) : refused(error);
}
