// Logs forwarded requests and acknowledgements, and the responses that may be a stream's. Positions
// count the bytes that the entries take in the WASM fabric.

import {
  isDirectGet,
  type LoggedMessage,
  loggedPubAckBytes,
  maxLoggedGetBytes,
  maxLoggedPayloadBytes,
  maxTrafficLogBytes,
  maxTrafficLogMillis,
} from "../../src/base/holds.ts";
import type { Holds } from "../../src/wasm/fabric.ts";
import { bytesOf } from "./plain-bytes.ts";
import { PlainTallies } from "./plain-tallies.ts";

const entryHeadBytes = 24;
const payloadReferenceBytes = 16;
const payloadHalfBytes = maxLoggedPayloadBytes / 2;
const maxSubjectBytes = 1024;

interface Seen {
  readonly account: number;
  readonly subject: string;
  readonly reply: string;
  readonly headers: string;
  readonly body: string;
  readonly link?: number;
  /** The message whose payload is kept. */
  readonly whole?: Seen | null;
}

type Entry = LoggedMessage & { readonly account: number };

export class PlainTrafficLog {
  position = 0;
  readonly tallies: PlainTallies = new PlainTallies();
  #payloadPosition = 0;
  #payloadHalfMillis: number | null = null;
  readonly #payloads: Map<number, Seen> = new Map();
  #older: Entry[] = [];
  #current: Entry[] = [];
  readonly #inboxInitials: Set<string> = new Set("_");

  get startPosition(): number {
    return this.#older[0]?.position ?? 0;
  }

  get startMillis(): number {
    const [oldest] = this.#older;
    return oldest?.position ? oldest.millis : Number.NEGATIVE_INFINITY;
  }

  sample(message: Seen, millis: number): void {
    this.#add({ ...message, reply: "", body: "" }, millis, false);
  }

  forwarded(message: Seen, millis: number): void {
    const { subject, reply, body } = message;
    if (reply !== "" && subject.startsWith("$JS.")) {
      this.#inboxInitials.add(reply.charAt(0));
    }
    if (/^\$JS\.ACK\../s.test(subject)) {
      if (body.length <= "+TERM".length) {
        this.#add(message, millis, false);
      }
    } else if (reply !== "" && !reply.startsWith("$JS.")) {
      const logged = isDirectGet(subject) ? body : "";
      const fits = message.headers.length + body.length <= payloadHalfBytes;
      const whole = fits && !subject.startsWith("$JS.") ? message : null;
      this.#add({ ...message, body: logged.slice(0, maxLoggedGetBytes), whole }, millis, false);
    }
  }

  arrived(message: Seen, millis: number): void {
    const { subject, reply, body } = message;
    this.tallies.arrived(message, millis);
    const mayBeInbox = this.#inboxInitials.has(subject.charAt(0));
    const isJson = body.startsWith('{"stream') || body.startsWith('{"error"');
    if (reply === "" && (isJson || ((body === "" || message.headers !== "") && mayBeInbox))) {
      const isPubAck = body.startsWith('{"stream') && body.length >= loggedPubAckBytes;
      const end = isPubAck ? body.slice(-loggedPubAckBytes) : "";
      this.#add(
        { ...message, body: end },
        millis,
        true,
        message.headers["NATS/1.0".length] === " ",
      );
    }
  }

  read(wanted: number, from: number): readonly LoggedMessage[] {
    return [...this.#older, ...this.#current]
      .filter(({ account, position }) => account === wanted && position >= from)
      .map(({ account: _, ...logged }) => logged);
  }

  payloadOf({ payload }: LoggedMessage): ReturnType<Holds["payloadOf"]> {
    const kept = this.#payloads.get(payload?.position ?? -1);
    return kept ? { headers: bytesOf(kept.headers), body: bytesOf(kept.body) } : null;
  }

  #keep(message: Seen, millis: number): LoggedMessage["payload"] {
    const length = message.headers.length + message.body.length;
    const bytes = 16 * (Math.floor(length / 16) + 1);
    const nextHalf = (Math.floor(this.#payloadPosition / payloadHalfBytes) + 1) * payloadHalfBytes;
    this.#payloadHalfMillis ??= millis;
    if (millis - this.#payloadHalfMillis > maxTrafficLogMillis) {
      this.#payloadPosition = nextHalf;
    }
    const left = maxLoggedPayloadBytes - (this.#payloadPosition % maxLoggedPayloadBytes);
    const position = this.#payloadPosition + (bytes > left ? left : 0);
    this.#payloadPosition = position + bytes;
    if (this.#payloadPosition >= nextHalf) {
      this.#payloadHalfMillis = millis;
    }
    this.#payloads.set(position, message);
    for (const oldest of this.#payloads.keys()) {
      if (this.#payloadPosition - oldest <= maxLoggedPayloadBytes) {
        break;
      }
      this.#payloads.delete(oldest);
    }
    return { position, headerLength: message.headers.length, length };
  }

  #add(
    { account, subject, reply, body, link = 0, whole = null }: Seen,
    millis: number,
    isResponse: boolean,
    isStatus = false,
  ): void {
    if (subject.length > maxSubjectBytes || reply.length > maxSubjectBytes) {
      return;
    }
    const { position } = this;
    this.position +=
      Math.ceil(
        (entryHeadBytes +
          subject.length +
          reply.length +
          (whole ? payloadReferenceBytes : body.length)) /
          8,
      ) * 8;
    const first = this.#current[0] ?? { position, millis };
    if (
      this.position - first.position > maxTrafficLogBytes ||
      millis - first.millis > maxTrafficLogMillis
    ) {
      this.#older = this.#current;
      this.#current = [];
    }
    this.#current.push({
      account,
      position,
      millis,
      isResponse,
      isStatus,
      link,
      subject,
      reply,
      body,
      payload: whole && this.#keep(whole, millis),
    });
  }
}
