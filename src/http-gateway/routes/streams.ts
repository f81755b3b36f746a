// Implements the routes of streams: acknowledged publishes, resumable reads, and fetching and
// acknowledging for workers.

import { utf8Text } from "../../base/bytes.ts";
import { pushAll } from "../../base/lists.ts";
import { utf8Bytes } from "../../base/text.ts";
import { nanosPerMilli } from "../../base/time-units.ts";
import { expectOnceHeader } from "../../protocol/expectation-scope.ts";
import { isSubset } from "../../subjects/overlap.ts";
import { isValidLiteral } from "../../subjects/subject.ts";
import { streamConfigOf } from "../account-streams.ts";
import type { Call } from "../call.ts";
import { HttpFailure, hasStatus } from "../http-failure.ts";
import { explained, store } from "../jetstream-api.ts";
import { messageHeaders, messageJson } from "../messages.ts";
import { defaultWaitMillis } from "../parameters.ts";
import { type Delivery, Puller } from "../puller.ts";
import { resumableEvents } from "../resumable-events.ts";
import { emptyReply, jsonReply, type Reply, type Route } from "../route.ts";

/** A fetch returns at most max_payload plus this size. */
const extraFetchBytes: number = 1024 * 1024;
const ackBodies: Readonly<Record<string, string>> = {
  nak: "-NAK",
  term: "+TERM",
  progress: "+WPI",
};

export const streamRoutes: readonly Route[] = [
  {
    id: "storeMessage",
    summary: "Publish a message and wait until the stream has stored it",
    method: "POST",
    path: "/streams/{stream}/messages/{subject}",
    headers: ["Idempotency-Key"],
    body: "bytes",
    status: 201,
    returns: ["PubAck"],
    takesWebhooks: true,
    handle: publish,
  },
  {
    id: "readStream",
    summary: "Follow a stream; each event msg is a StreamMessage",
    method: "GET",
    path: "/streams/{stream}/messages",
    query: ["filter", "from", "idleHeartbeat"],
    headers: ["Last-Event-ID"],
    returns: ["events"],
    handle: read,
  },
  {
    id: "fetchMessages",
    summary: "Fetch messages until the batch is full or the timeout expires",
    method: "POST",
    path: "/streams/{stream}/consumers/{consumer}/fetch",
    query: ["batch", "maxBytes", "timeout"],
    returns: ["StreamMessages"],
    handle: fetchBatch,
  },
  {
    id: "acknowledge",
    summary: "Acknowledge a fetched message and wait for the confirmation",
    method: "POST",
    path: "/acks/{ack}",
    query: ["action", "delay"],
    returns: [],
    isUnmetered: true,
    handle: acknowledge,
  },
];

async function publish(call: Call): Promise<Reply> {
  const stream = call.text("stream");
  const subject = call.literal("subject");
  const payload = await call.body();
  const expectation = { "Nats-Expected-Stream": stream };
  const storeWith = async (own: Record<string, string>): Promise<Reply> =>
    jsonReply(await store(call, stream, { subject, headers: messageHeaders(call, own), payload }));
  try {
    return await storeWith({ ...expectation, [expectOnceHeader]: "1" });
  } catch (error) {
    if (!hasStatus(error, 413)) {
      throw error;
    }
    // The message may fit without `expectOnceHeader`.
    const config = await streamConfigOf(call, stream).catch(() => Promise.reject(error));
    const maxBytes = config.number("max_msg_size", -1);
    if (maxBytes > 0 && messageHeaders(call, expectation).length + payload.length > maxBytes) {
      throw error;
    }
    // A republished copy would then keep the expectation, so the subject is checked here instead.
    const isCaptured = config
      .array("subjects")
      .some((one) => typeof one === "string" && isSubset(subject, one));
    return storeWith(config.has("republish") && isCaptured ? {} : expectation);
  }
}

function read(call: Call): Promise<Reply> {
  const from = call.text("from");
  return resumableEvents(call, {
    stream: call.text("stream"),
    filters: call.filters,
    start: from === "new" || from === "last" ? from : Number(from) || 1,
    event: "msg",
    dataOf: deliveryJson,
  });
}

function deliveryJson(delivery: Delivery): object {
  const { sequence, time, pending } = delivery;
  return { ...messageJson(delivery), reply: undefined, seq: sequence, time, pending };
}

async function fetchBatch(call: Call): Promise<Reply> {
  const [stream, consumer] = [call.text("stream"), call.text("consumer")];
  const limit = call.connection.maxPayload + extraFetchBytes;
  const maxBytes = Math.min(call.number("maxBytes") ?? limit, limit);
  const puller = new Puller(call, stream, consumer);
  await puller.subscribe();
  await puller.pull({
    batch: call.number("batch") ?? 1,
    maxBytes,
    expiresMillis: call.number("timeout") ?? defaultWaitMillis,
  });
  const fetched: Delivery[] = [];
  try {
    while (puller.state === "waiting") {
      const deliveries = await puller.take();
      pushAll(fetched, deliveries);
      call.reserve(deliveries.reduce((sum, { payload }) => sum + payload.length, 0));
    }
  } catch (error) {
    // Delivered messages are returned in any case, because they would otherwise wait for a
    // redelivery.
    if (fetched.length === 0 || !(error instanceof HttpFailure)) {
      throw await explained(call, error, `CONSUMER.INFO.${stream}.${consumer}`);
    }
  }
  if (puller.state === "oversized") {
    throw new HttpFailure(413, `the next message is larger than ${maxBytes} bytes`);
  }
  return jsonReply(
    fetched.map((delivery) => ({
      ...deliveryJson(delivery),
      deliveries: delivery.deliveries,
      ack: utf8Bytes(delivery.reply).toBase64({ alphabet: "base64url", omitPadding: true }),
    })),
  );
}

async function acknowledge(call: Call): Promise<Reply> {
  const subject = decodedAck(call.text("ack"));
  if (!subject.startsWith("$JS.ACK.") || !isValidLiteral(subject)) {
    throw new HttpFailure(400, "ack must be the ack field of a fetched message");
  }
  const delay = call.number("delay");
  if (delay !== null && call.text("action") !== "nak") {
    throw new HttpFailure(400, "delay needs action=nak");
  }
  const verb = ackBodies[call.text("action")] ?? "+ACK";
  const body = delay ? `${verb} {"delay":${delay * nanosPerMilli}}` : verb;
  await call.connection.request({ subject, payload: utf8Bytes(body) });
  return emptyReply;
}

function decodedAck(text: string): string {
  try {
    return utf8Text(Uint8Array.fromBase64(text, { alphabet: "base64url" }));
  } catch {
    return "";
  }
}
