// Builds the responses that are produced only as fast as the caller reads them: server-sent events
// and downloads.

import { containedError } from "../base/input-guard.ts";
import { utf8Bytes } from "../base/text.ts";
import type { Host } from "../ports/host.ts";
import type { Call } from "./call.ts";
import { HttpFailure } from "./http-failure.ts";
import type { Reply } from "./route.ts";

const minCommentMillis = 1000;
const maxCommentMillis = 15_000;
/**
 * Sets the reconnection delay of EventSource, and makes the runtime send the response headers. No
 * empty line follows it or a comment, because some clients would report an empty event.
 */
const preamble = "retry: 1000\n";
export const commentText = ":\n";
export const commentBytes: Uint8Array = utf8Bytes(commentText);
const eventHeaders = { "content-type": "text/event-stream", "x-accel-buffering": "no" };

/** The data is JSON, which has no line breaks, so a user's text cannot become a field. */
export function eventText(name: string, data: object, id = ""): string {
  return `event: ${name}\n${id && `id: ${id}\n`}data: ${JSON.stringify(data)}\n\n`;
}

/**
 * An event stream that ends at once. EventSource reconnects after it, which it never does after an
 * error status.
 */
export function retryReply(failure: HttpFailure): Reply {
  return { status: 200, body: preamble + closedEvent(failure), headers: eventHeaders };
}

function closedEvent({ status, message }: HttpFailure): string {
  return eventText("closed", { status, message });
}

/** Logs an unexpected exception. The log has no URL, which may contain credentials. */
export function containedFailure({ log }: Host, error: unknown): HttpFailure {
  if (error instanceof HttpFailure) {
    return error;
  }
  log.error(`HTTP gateway: ${containedError(error)}`);
  return new HttpFailure(500, "internal error");
}

/**
 * `next` resolves with the text of any number of events. When it rejects, the stream ends with the
 * event `closed`.
 */
export function eventReply(call: Call, first: string, next: () => Promise<string>): Reply {
  const wanted = call.number("idleHeartbeat") || maxCommentMillis;
  const commentMillis = Math.min(Math.max(wanted, minCommentMillis), maxCommentMillis);
  const start = (controller: ReadableStreamDefaultController<Uint8Array>): void => {
    controller.enqueue(utf8Bytes(preamble + first));
    const comment = (): void => {
      if (controller.desiredSize === 0) {
        controller.enqueue(commentBytes);
      }
    };
    call.use(call.host.timers.every(commentMillis, comment));
  };
  const pull = async (controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> => {
    try {
      let text = "";
      while (text === "") {
        text = await next();
      }
      if (!call.hasEnded) {
        controller.enqueue(utf8Bytes(text));
      }
    } catch (error) {
      const failure = containedFailure(call.host, error);
      if (!call.hasEnded) {
        call.end();
        controller.enqueue(utf8Bytes(closedEvent(failure)));
        controller.close();
      }
    }
  };
  const body = new ReadableStream({ start, pull, cancel: () => call.end() }, { highWaterMark: 0 });
  return { body, headers: eventHeaders };
}

/**
 * A failure before the first part gets an error status. A later one resets the connection, so the
 * body cannot look complete.
 */
export async function downloadBody(
  call: Call,
  parts: AsyncIterator<Uint8Array>,
): Promise<Reply["body"]> {
  const first = await parts.next();
  if (first.done) {
    return null;
  }
  return new ReadableStream<Uint8Array>(
    {
      start: (controller) => controller.enqueue(first.value),
      pull: async (controller) => {
        try {
          const part = await parts.next();
          if (call.hasEnded) {
            controller.error();
          } else if (part.done) {
            call.end();
            controller.close();
          } else {
            controller.enqueue(part.value);
          }
        } catch (error) {
          containedFailure(call.host, error);
          call.end();
          controller.error();
        }
      },
      cancel: () => call.end(),
    },
    { highWaterMark: 0 },
  );
}
