// Sends the JetStream requests that several routes share, as the caller. Any subscriber of the
// account can forge a response, so responses are validated like other input.

import { utf8Text } from "../base/bytes.ts";
import { utf8Bytes } from "../base/text.ts";
import { apiErrorCode } from "../client/api-request.ts";
import type { Publication } from "../client/client-connection.ts";
import { Fields, type JsonObject, parseJsonObject } from "../formats/json-fields.ts";
import { statusOf } from "../protocol/headers.ts";
import type { Call } from "./call.ts";
import { isStatus, noBytes } from "./caller-connection.ts";
import {
  apiFailure,
  asFailure,
  causedBy,
  HttpFailure,
  hasStatus,
  noResponders,
} from "./http-failure.ts";

export const expectedRevisionHeader = "Nats-Expected-Last-Subject-Sequence";
export const invalidResponse: HttpFailure = new HttpFailure(502, "the reply is not from JetStream");

export interface StoredMessage {
  readonly subject: string;
  readonly sequence: number;
  /** In RFC 3339. */
  readonly time: string;
  readonly header: Uint8Array;
  readonly payload: Uint8Array;
}

export type PubAck = JsonObject & { readonly seq: number };
type Selector = { readonly seq: number } | { readonly last_by_subj: string };

export function jsonBytes(value: object): Uint8Array {
  return utf8Bytes(JSON.stringify(value));
}

export function fieldsAt(parent: Fields, name: string): Fields {
  return new Fields(parent.object(name) ?? {});
}

async function requestJson(call: Call, message: Publication): Promise<JsonObject> {
  return parseResponse(utf8Text((await call.connection.request(message)).payload));
}

/** Throws the error in a response. */
export function parseResponse(text: string): JsonObject {
  const parsed = parseJsonObject(text);
  if (!parsed.ok) {
    throw invalidResponse;
  }
  if (parsed.value["error"] !== undefined) {
    const error = fieldsAt(new Fields(parsed.value), "error");
    throw apiFailure(
      error.number("code", 0),
      error.number("err_code", 0),
      error.string("description", invalidResponse.message),
    );
  }
  return parsed.value;
}

/** `operation` is the subject without the API prefix. */
export async function callApi(call: Call, operation: string, body?: object): Promise<Fields> {
  const payload = body === undefined ? noBytes : jsonBytes(body);
  return new Fields(await requestJson(call, { subject: `$JS.API.${operation}`, payload }));
}

/**
 * Replaces "no responders" with 404 if an info request shows that the stream or consumer does not
 * exist.
 */
export async function explained(
  call: Call,
  error: unknown,
  infoOperation: string,
): Promise<unknown> {
  const info = error === noResponders ? await callApi(call, infoOperation).catch(asFailure) : null;
  return hasStatus(info, 404) ? info : error;
}

/** Publishes a message and waits for the stream's acknowledgement. */
export async function store(call: Call, stream: string, message: Publication): Promise<PubAck> {
  try {
    const ack = await requestJson(call, message);
    const { seq } = ack;
    if (typeof seq !== "number") {
      throw invalidResponse;
    }
    return { ...ack, seq };
  } catch (error) {
    throw await explained(call, error, `STREAM.INFO.${stream}`);
  }
}

/** Returns null if there is no such message. */
export async function getFromLeader(
  call: Call,
  stream: string,
  selector: Selector,
): Promise<StoredMessage | null> {
  const response = await callApi(call, `STREAM.MSG.GET.${stream}`, selector).catch(asFailure);
  if (response instanceof HttpFailure) {
    if (response.details.code === apiErrorCode.noMessage) {
      return null;
    }
    throw response;
  }
  const message = fieldsAt(response, "message");
  try {
    return {
      subject: message.string("subject", ""),
      sequence: message.number("seq", 0),
      time: message.string("time", ""),
      header: Uint8Array.fromBase64(message.string("hdrs", "")),
      payload: Uint8Array.fromBase64(message.string("data", "")),
    };
  } catch (cause) {
    throw causedBy(cause, 502, invalidResponse.message);
  }
}

/** Like `getFromLeader`, but uses a direct get if the stream allows that. */
export async function getMessage(
  call: Call,
  stream: string,
  selector: Selector,
): Promise<StoredMessage | null> {
  const subject = `$JS.API.DIRECT.GET.${stream}`;
  const request =
    "seq" in selector
      ? { subject, payload: jsonBytes(selector) }
      : { subject: `${subject}.${selector.last_by_subj}`, payload: noBytes };
  const response = await call.connection.request(request).catch(asFailure);
  if (response === noResponders) {
    return getFromLeader(call, stream, selector);
  }
  if (response instanceof HttpFailure) {
    throw response;
  }
  const { header, payload } = response;
  const text = utf8Text(header);
  const sequence = Number(lastValue(text, "Nats-Sequence"));
  if (sequence > 0) {
    const time = lastValue(text, "Nats-Time-Stamp");
    return { subject: lastValue(text, "Nats-Subject"), sequence, time, header, payload };
  }
  if (!isStatus(response)) {
    throw invalidResponse;
  }
  const { code, description } = statusOf(header);
  if (code === 404) {
    return null;
  }
  throw new HttpFailure(code === 429 ? 429 : 503, description);
}

/** The server appends its headers after any stored ones of the same name. */
function lastValue(block: string, name: string): string {
  const label = `\r\n${name}: `;
  const at = block.lastIndexOf(label);
  return at < 0 ? "" : block.slice(at + label.length, block.indexOf("\r\n", at + label.length));
}
