// Finds out which of a consumer's dead letters are already stored, by reading the newest messages of the dead letter stream.
// Without this check, a server that was down for longer than that stream's duplicate window would store the dead letters that
// were in flight again.

import { readableText } from "../../base/byte-text.ts";
import { utf8Text } from "../../base/bytes.ts";
import { Fields, parseJsonObject } from "../../formats/json-fields.ts";
import { headerValue } from "../../protocol/headers.ts";
import type { AccountClient } from "../client/account-client.ts";

/** The most messages read. It is a few times the number of dead letters that a consumer can have in flight. */
const maxScanned = 256;
const replyTimeoutMillis = 5000;
const noMessage = 404;

export interface LetterSearch {
  readonly accountClient: AccountClient;
  /** The dead letter subject, as byte text. */
  readonly subject: string;
  /** The prefix of the message IDs of the consumer's dead letters. The original's sequence follows it. */
  readonly idPrefix: string;
  /** Whether the consumer still considers the dead letter for this sequence not stored. */
  isWaiting(sequence: number): boolean;
  /** `stored` is null if no stream responded. */
  onDone(stored: Set<number> | null): void;
}

export class StoredLetters implements Disposable {
  readonly #search: LetterSearch;
  readonly #stored: Set<number> = new Set();
  #request: Disposable | null = null;
  #isOver = false;
  #scanned = 0;

  constructor(search: LetterSearch) {
    this.#search = search;
  }

  start(): void {
    const subject = readableText(this.#search.subject);
    this.#call("STREAM.NAMES", { subject }, (response) => {
      const name: unknown = response.array("streams")[0];
      if (typeof name === "string") {
        this.#scan(name, { last_by_subj: subject });
      } else {
        this.#end(null);
      }
    });
  }

  [Symbol.dispose](): void {
    this.#isOver = true;
    this.#request?.[Symbol.dispose]();
  }

  /** Reads backwards from the last dead letter and stops at one that the consumer already knows is stored. */
  #scan(stream: string, wanted: { readonly seq?: number; readonly last_by_subj?: string }): void {
    this.#call(`STREAM.MSG.GET.${stream}`, wanted, (response) => {
      const error = response.object("error");
      const message = response.object("message");
      if (error !== null && new Fields(error).integer("code", 0) !== noMessage) {
        this.#end(null);
        return;
      }
      const fields = message === null ? null : new Fields(message);
      const sequence = fields?.integer("seq", 0) ?? wanted.seq ?? 0;
      const letter = this.#letterOf(fields?.string("hdrs", "") ?? "");
      if (letter > 0 && this.#search.isWaiting(letter)) {
        this.#stored.add(letter);
      }
      const isKnown = letter > 0 && !this.#stored.has(letter);
      this.#scanned += 1;
      if (isKnown || sequence <= 1 || this.#scanned >= maxScanned) {
        this.#end(this.#stored);
      } else {
        this.#scan(stream, { seq: sequence - 1 });
      }
    });
  }

  /** Returns the sequence of the original message, or 0 if the headers are not those of one of this consumer's dead letters. */
  #letterOf(headers: string): number {
    const id = headerValue(Uint8Array.fromBase64(headers), "Nats-Msg-Id") ?? "";
    const { idPrefix } = this.#search;
    return id.startsWith(idPrefix) ? Number(id.slice(idPrefix.length)) : 0;
  }

  #call(request: string, body: object, onResponse: (response: Fields) => void): void {
    this.#request = this.#search.accountClient.request(
      `$JS.API.${request}`,
      JSON.stringify(body),
      replyTimeoutMillis,
      (reply) => {
        const parsed = reply === null ? null : parseJsonObject(utf8Text(reply.body));
        if (parsed?.ok) {
          onResponse(new Fields(parsed.value));
        } else {
          this.#end(null);
        }
      },
    );
  }

  #end(stored: Set<number> | null): void {
    if (!this.#isOver) {
      this.#isOver = true;
      this.#search.onDone(stored);
    }
  }
}
