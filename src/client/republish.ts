// Publishes a copy of a stored message on behalf of an operator.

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

/** Resolves with null when a stream has stored the message, and otherwise with the error. */
export async function publishToStream(
  client: Pick<ClientConnection, "request">,
  message: Publication,
): Promise<string | null> {
  const reply = await requestApi(client, { ...message, timeoutMillis });
  if (!reply.ok) {
    return reply.refusal.description;
  }
  return reply.value["stream"] ? null : "the reply is not from a stream";
}

/** `message` must be whole. Resolves with null, or with the error. */
export async function republish(
  client: Pick<ClientConnection, "request" | "publish">,
  message: StoredMessage,
  subject: string,
  awaitsStream: boolean,
): Promise<string | null> {
  if (isServerSubject(subject)) {
    return `the subject ${subject} is reserved`;
  }
  const block = Uint8Array.fromBase64(message.headers);
  const isDropped = (key: string): boolean => key.startsWith("Nats-") && !keptHeaders.includes(key);
  const headers = block.length === 0 ? block : withoutHeaders(block, isDropped);
  const copy = { subject, headers, payload: Uint8Array.fromBase64(message.data) };
  return await (awaitsStream ? publishToStream(client, copy) : client.publish(copy));
}
