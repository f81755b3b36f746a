// Lists, resends and discards the dead letters in a stream, through the ordinary JetStream API.

import { accepted, type Result, refused } from "../base/result.ts";
import { utf8Bytes } from "../base/text.ts";
import { Fields } from "../formats/json-fields.ts";
import type { Clock } from "../ports/clock.ts";
import { deadLetterHeaderPrefix, resentIdPrefix } from "../protocol/dead-letter-marks.ts";
import { headerValue, withOnlyHeader, withoutHeaders } from "../protocol/headers.ts";
import { requestApi } from "./api-request.ts";
import { type ClientConnection, timeoutError } from "./client-connection.ts";
import { isServerSubject, publishToStream } from "./republish.ts";
import {
  defaultQuery,
  type StoredMessage,
  StoredMessages,
  wholeMessage,
} from "./stored-messages.ts";

const timeoutMillis = 5000;
const pageSize = 100;

export interface DeadLetter {
  /** The sequence in the dead letter stream. */
  readonly seq: number;
  readonly time: string;
  readonly reason: string;
  readonly description: string;
  readonly deliveries: number;
  /** The origin of the message. */
  readonly stream: string;
  readonly consumer: string;
  readonly subject: string;
}

type Client = Pick<ClientConnection, "request">;

export class DeadLetterStream {
  readonly #client: Client;
  readonly #clock: Pick<Clock, "monotonicMillis">;
  readonly #stream: string;
  readonly #prefix: string;

  /** `prefix` is the JetStream API prefix. */
  constructor(
    client: Client,
    clock: Pick<Clock, "monotonicMillis">,
    stream: string,
    prefix: string = defaultQuery.prefix,
  ) {
    this.#client = client;
    this.#clock = clock;
    this.#stream = stream;
    this.#prefix = prefix;
  }

  /**
   * Visits the dead letters on a subject ("" for all), oldest first. It stops at the stream's
   * current end, because a resent message may fail again. Resolves with null, or with the error
   * that ended the listing.
   */
  async each(
    subject: string,
    visit: (letter: DeadLetter) => Promise<void> | void,
  ): Promise<string | null> {
    const info = await this.#api("INFO", {});
    if (!info.ok) {
      return info.refusal;
    }
    const last = new Fields(info.value.object("state") ?? {}).integer("last_seq", 0);
    for (let from = 1; from <= last;) {
      const page = await this.#read({ subject, from, count: pageSize });
      if (!page.ok) {
        return page.refusal;
      }
      for (const letter of page.value.filter(({ seq }) => seq <= last).map(deadLetterOf)) {
        await (letter === null ? undefined : visit(letter));
      }
      from = (page.value.at(-1)?.seq ?? last) + 1;
    }
    return null;
  }

  /**
   * Publishes the original message again, then deletes the dead letter. Resolves with null, or with
   * the error.
   */
  async resend(sequence: number): Promise<string | null> {
    const found = await this.#find(sequence);
    if (!found.ok) {
      return found.refusal;
    }
    const { message, letter } = found.value;
    if (isServerSubject(letter.subject)) {
      return `its original subject ${letter.subject} is reserved`;
    }
    const own = withoutHeaders(Uint8Array.fromBase64(message.headers), (key) =>
      key.startsWith(deadLetterHeaderPrefix),
    );
    // The ID makes a retry harmless, and an interest stream reject the message instead of dropping
    // it. It differs from the dead letter's, because one stream may contain both messages.
    const id = `${resentIdPrefix}${this.#stream}.${sequence}.${message.time}`;
    const stored = await publishToStream(this.#client, {
      subject: letter.subject,
      headers: withOnlyHeader(own, "Nats-Msg-Id", id),
      payload: Uint8Array.fromBase64(message.data),
    });
    if (!stored.ok) {
      const state = stored.refusal === timeoutError ? "may not have been" : "was not";
      return `it ${state} resent to ${letter.subject}: ${stored.refusal}`;
    }
    const error = await this.#delete(sequence);
    return error === null ? null : `it was resent, but not deleted: ${error}`;
  }

  /** Resolves with null, or with the error. */
  async discard(sequence: number): Promise<string | null> {
    const found = await this.#find(sequence);
    return found.ok ? this.#delete(sequence) : found.refusal;
  }

  async #find(
    sequence: number,
  ): Promise<Result<{ message: StoredMessage; letter: DeadLetter }, string>> {
    const found = await wholeMessage(this.#client, this.#clock, {
      stream: this.#stream,
      prefix: this.#prefix,
      from: sequence,
    });
    if (!found.ok) {
      return found;
    }
    const message = found.value;
    const letter = deadLetterOf(message);
    return letter === null ? refused("it is not a dead letter") : accepted({ message, letter });
  }

  #read(query: Partial<typeof defaultQuery>): ReturnType<StoredMessages["read"]> {
    const wanted = { ...defaultQuery, ...query, stream: this.#stream, prefix: this.#prefix };
    return new StoredMessages(this.#client, this.#clock, wanted).read();
  }

  async #delete(sequence: number): Promise<string | null> {
    const deleted = await this.#api("MSG.DELETE", { seq: sequence, no_erase: true });
    return deleted.ok ? null : deleted.refusal;
  }

  async #api(operation: string, body: object): Promise<Result<Fields, string>> {
    const subject = `${this.#prefix}.STREAM.${operation}.${this.#stream}`;
    const payload = utf8Bytes(JSON.stringify(body));
    const reply = await requestApi(this.#client, { subject, payload, timeoutMillis });
    return reply.ok ? accepted(new Fields(reply.value)) : refused(reply.refusal.description);
  }
}

/** Returns null if the message is not a dead letter. */
function deadLetterOf({ seq, time, headers }: StoredMessage): DeadLetter | null {
  const block = Uint8Array.fromBase64(headers);
  const header = (name: string): string =>
    (block.length === 0 ? null : headerValue(block, deadLetterHeaderPrefix + name)) ?? "";
  return header("Reason") === ""
    ? null
    : {
        seq,
        time,
        reason: header("Reason"),
        description: header("Description"),
        deliveries: Number(header("Deliveries")) || 0,
        stream: header("Stream"),
        consumer: header("Consumer"),
        subject: header("Subject"),
      };
}
