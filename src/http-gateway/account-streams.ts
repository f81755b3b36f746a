// Sends the JetStream requests that the gateway makes in the server's name, because the caller
// may lack the permission or have lost its login. None returns or changes a stored value.

import { apiErrorCode } from "../client/api-request.ts";
import { Fields } from "../formats/json-fields.ts";
import type { Call } from "./call.ts";
import { asFailure, HttpFailure } from "./http-failure.ts";
import { fieldsAt, parseResponse } from "./jetstream-api.ts";

const maxRequestMillis = 8000;
const unavailable = new HttpFailure(503, "the stream does not respond");

/** Resolves with null if there are no responders. */
async function request(
  { host, connection }: Call,
  operation: string,
  body = "",
): Promise<Fields | null> {
  const { promise, resolve, reject } = Promise.withResolvers<string | null>();
  using _timer = host.timers.after(maxRequestMillis, () => reject(unavailable));
  using _request = connection.requestAsServer(`$JS.API.${operation}`, body, resolve);
  const text = await promise;
  return text === null ? null : new Fields(parseResponse(text));
}

/** The result is empty if the stream does not exist. */
export async function streamConfigOf(call: Call, stream: string): Promise<Fields> {
  const info = await request(call, `STREAM.INFO.${stream}`).catch((error: unknown) => {
    if (asFailure(error).details.code !== apiErrorCode.noStream) {
      throw error;
    }
    return null;
  });
  return fieldsAt(info ?? new Fields({}), "config");
}

/** Returns the `mirror` block of a stream's configuration, which is empty if there is none. */
export async function mirrorConfigOf(call: Call, stream: string): Promise<Fields> {
  return fieldsAt(await streamConfigOf(call, stream), "mirror");
}

/** Returns the leader's last sequence that matches a filter: 0 if none, and Infinity if unknown. */
export async function lastSequenceOf(
  call: Call,
  stream: string,
  filters: readonly string[],
): Promise<number> {
  const unknown = Number.POSITIVE_INFINITY;
  let last = 0;
  for (const filter of filters) {
    const body = JSON.stringify({ last_by_subj: filter });
    const response = await request(call, `STREAM.MSG.GET.${stream}`, body).catch(asFailure);
    if (response instanceof Fields) {
      last = Math.max(last, fieldsAt(response, "message").number("seq", unknown));
    } else if (response?.details.code !== apiErrorCode.noMessage) {
      return unknown;
    }
  }
  return last;
}

/** `filter` must end in an ID that the gateway generated for this call. A failure is logged. */
export async function purgeOwnChunks(call: Call, stream: string, filter: string): Promise<void> {
  const result = await request(call, `STREAM.PURGE.${stream}`, JSON.stringify({ filter })).catch(
    asFailure,
  );
  if (result instanceof HttpFailure && result.status !== 404) {
    call.host.log.warn(
      `HTTP gateway: cannot remove the chunks of a failed upload: purge ${filter} in stream ${stream}`,
    );
  }
}
