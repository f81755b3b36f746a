// Implements the routes of core NATS: publish, request and subscribe.

import type { Publication, ReceivedMessage } from "../../client/client-connection.ts";
import { headerValue } from "../../protocol/headers.ts";
import type { Call } from "../call.ts";
import { Mailbox } from "../mailbox.ts";
import { messageHeaders, messageJson, responseHeaders } from "../messages.ts";
import { defaultWaitMillis } from "../parameters.ts";
import { bytesReply, emptyReply, jsonReply, type Reply, type Route } from "../route.ts";
import { commentBytes, commentText, eventReply, eventText } from "../streamed-replies.ts";

const path = "/nats/subjects/{subject}";
/**
 * HTTP statuses that a service's error cannot set, because they would ask for another login or
 * claim that the request reached no service.
 */
const reservedStatuses: ReadonlySet<string> = new Set(["401", "407", "408", "421", "503"]);

export const coreRoutes: readonly Route[] = [
  {
    id: "publish",
    summary: "Publish a message, without waiting for a stream to store it",
    method: "PUT",
    path,
    query: ["reply"],
    headers: ["Idempotency-Key"],
    body: "bytes",
    returns: [],
    handle: publish,
  },
  {
    id: "request",
    summary: "Send a request and return the first reply",
    method: "POST",
    path,
    query: ["timeout"],
    headers: ["Idempotency-Key"],
    body: "bytes",
    returns: ["bytes", "Message"],
    takesWebhooks: true,
    handle: request,
  },
  {
    id: "subscribe",
    summary: "Subscribe; each event msg is a Message",
    method: "GET",
    path,
    query: ["queue", "idleHeartbeat"],
    returns: ["events"],
    handle: subscribe,
  },
];

async function messageOf(call: Call): Promise<Publication> {
  return {
    subject: call.literal("subject"),
    headers: messageHeaders(call),
    payload: await call.body(),
  };
}

async function publish(call: Call): Promise<Reply> {
  await call.connection.publish(await messageOf(call), call.literal("reply"));
  return emptyReply;
}

async function request(call: Call): Promise<Reply> {
  const millis = call.number("timeout") ?? defaultWaitMillis;
  const reply = await call.connection.request(await messageOf(call), millis);
  return call.wantsJson ? jsonReply(messageJson(reply)) : rawReply(reply);
}

function rawReply({ header, payload }: ReceivedMessage): Reply {
  const headers = responseHeaders(header);
  const message = headerValue(header, "Nats-Service-Error") ?? "";
  const code = headerValue(header, "Nats-Service-Error-Code") ?? "";
  // Either header signals an error, but some services send a code with every reply.
  if (message === "" && /^(?:0|2\d\d)?$/.test(code)) {
    return bytesReply(payload, headers);
  }
  const status = /^[45]\d\d$/.test(code) && !reservedStatuses.has(code) ? Number(code) : 502;
  const error = { message, may_be_stored: true };
  return {
    ...(payload.length > 0 ? bytesReply(payload, headers) : jsonReply(error, headers)),
    status,
  };
}

async function subscribe(call: Call): Promise<Reply> {
  const { connection, host } = call;
  const mailbox = new Mailbox();
  // A pause would also delay the confirmation of the subscription.
  let isConfirmed = false;
  await connection.subscribe(call.text("subject"), call.text("queue"), {
    // The last comment is outstanding until the call ends.
    bufferedBytes: () =>
      call.hasEnded
        ? 0
        : mailbox.bytes + call.request.retryOutput(commentBytes) + commentBytes.length,
    add: (message) => {
      if (isConfirmed && !mailbox.isAwaited) {
        connection.pause();
      }
      mailbox.add(message);
    },
    fail: (failure) => mailbox.fail(failure),
  });
  isConfirmed = true;
  let hasLastComment = false;
  // The TLS layer can keep accepted events without reporting them. It has passed them on once it
  // accepts a write of a later turn, so the stream ends only after such a comment.
  const finish = async (failure: unknown): Promise<string> => {
    await new Promise<void>((resolve) => host.timers.endOfTurn(resolve));
    if (hasLastComment && call.request.retryOutput(commentBytes) === 0) {
      throw failure;
    }
    hasLastComment = true;
    return commentText;
  };
  const textOf = (messages: readonly ReceivedMessage[]): string =>
    messages.map((message) => eventText("msg", messageJson(message))).join("");
  return eventReply(call, "", () => {
    connection.resume();
    return mailbox.take().then(textOf, finish);
  });
}
