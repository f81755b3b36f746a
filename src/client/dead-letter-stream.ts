// Lists, resends and discards the dead letters in a stream, through the ordinary JetStream API.

import { accepted, type Result, refused } from "../base/result.ts";
import { Fields } from "../formats/json-fields.ts";
import { deadLetterHeaderPrefix, resentIdPrefix } from "../protocol/dead-letter-marks.ts";
import { headerValue, withOnlyHeader, withoutHeaders } from "../protocol/headers.ts";
import { apiErrorCode, requestApi } from "./api-request.ts";
import { type ClientConnection, timeoutError } from "./client-connection.ts";
import { JetStreamClient, type RetryPolicy } from "./jetstream-client.ts";
import { isServerSubject, publishToStream } from "./republish.ts";
import { defaultQuery, messageIn, type StoredMessage } from "./stored-messages.ts";

const timeoutMillis = 5000;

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
  readonly #jetStream: JetStreamClient;
  readonly #stream: string;

  /** `prefix` is the JetStream API prefix. */
  constructor(
    client: Client,
    stream: string,
    prefix: string = defaultQuery.prefix,
    retries?: RetryPolicy,
  ) {
    this.#client = client;
    this.#stream = stream;
    this.#jetStream = new JetStreamClient({
      send: (request) => requestApi(client, request),
      prefix,
      timeoutMillis,
      retries,
    });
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
    const info = await this.#jetStream.request(`STREAM.INFO.${this.#stream}`, {});
    if (!info.ok) {
      return info.refusal.description;
    }
    const last = new Fields(new Fields(info.value).object("state") ?? {}).integer("last_seq", 0);
    for (let from = 1; from <= last;) {
      const next = await this.#next(from, subject);
      if (!next.ok) {
        return next.refusal;
      }
      if (next.value === null || next.value.seq > last) {
        break;
      }
      const letter = deadLetterOf(next.value);
      if (letter !== null) {
        await visit(letter);
      }
      from = next.value.seq + 1;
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
    // The publish is sent once: subscribers would receive each copy, and so would a stream with a
    // short duplicate window.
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
    const found = await this.#next(sequence);
    if (!found.ok) {
      return found;
    }
    const message = found.value;
    if (message?.seq !== sequence) {
      return refused("no message found");
    }
    const letter = deadLetterOf(message);
    return letter === null ? refused("it is not a dead letter") : accepted({ message, letter });
  }

  /** The first message on `subject` from this sequence on, or null if there is none. */
  async #next(seq: number, subject = ""): Promise<Result<StoredMessage | null, string>> {
    const body = { seq, next_by_subj: subject || ">" };
    const reply = await this.#jetStream.request(`STREAM.MSG.GET.${this.#stream}`, body);
    if (reply.ok) {
      return messageIn(reply.value);
    }
    const { code, description } = reply.refusal;
    return code === apiErrorCode.noMessage ? accepted(null) : refused(description);
  }

  async #delete(seq: number): Promise<string | null> {
    const body = { seq, no_erase: true };
    const deleted = await this.#jetStream.request(`STREAM.MSG.DELETE.${this.#stream}`, body);
    if (deleted.ok) {
      return null;
    }
    // A repeated request fails if an earlier copy has deleted the message.
    const { code, description, isRepeated } = deleted.refusal;
    const next = isRepeated && code !== null ? await this.#next(seq) : null;
    return next?.ok && next.value?.seq !== seq ? null : description;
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
