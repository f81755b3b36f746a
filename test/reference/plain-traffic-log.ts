// Logs forwarded requests and acknowledgements, and the responses that may be a stream's. Positions count the bytes that the
// entries take in the WASM fabric.

import {
  isDirectGet,
  type LoggedMessage,
  maxLoggedGetBytes,
  maxTrafficLogBytes,
} from "../../src/base/holds.ts";
import { PlainTallies } from "./plain-tallies.ts";

const entryHeadBytes = 24;
const maxSubjectBytes = 1024;

interface Seen {
  readonly account: number;
  readonly subject: string;
  readonly reply: string;
  readonly headers: string;
  readonly body: string;
  readonly link?: number;
}

type Entry = LoggedMessage & { readonly account: number };

export class PlainTrafficLog {
  position = 0;
  readonly tallies: PlainTallies = new PlainTallies();
  #older: Entry[] = [];
  #current: Entry[] = [];
  readonly #inboxInitials: Set<string> = new Set("_");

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
      this.#add({ ...message, body: logged.slice(0, maxLoggedGetBytes) }, millis, false);
    }
  }

  arrived(message: Seen, millis: number): void {
    const { subject, reply, body } = message;
    this.tallies.arrived(message, millis);
    const mayBeInbox = this.#inboxInitials.has(subject.charAt(0));
    const isJson = body.startsWith('{"stream') || body.startsWith('{"error"');
    if (reply === "" && (isJson || ((body === "" || message.headers !== "") && mayBeInbox))) {
      this.#add({ ...message, body: "" }, millis, true, message.headers["NATS/1.0".length] === " ");
    }
  }

  firstGetOn(wanted: number, sinceMillis: number): number | null {
    const all = [...this.#older, ...this.#current];
    return (
      all.find(({ link, millis }) => link === wanted && millis >= sinceMillis)?.position ?? null
    );
  }

  read(wanted: number, from: number): readonly LoggedMessage[] {
    return [...this.#older, ...this.#current]
      .filter(({ account, position }) => account === wanted && position >= from)
      .map(({ account: _, ...logged }) => logged);
  }

  #add(
    { account, subject, reply, body, link = 0 }: Seen,
    millis: number,
    isResponse: boolean,
    isStatus = false,
  ): void {
    if (subject.length > maxSubjectBytes || reply.length > maxSubjectBytes) {
      return;
    }
    const { position } = this;
    this.position +=
      Math.ceil((entryHeadBytes + subject.length + reply.length + body.length) / 8) * 8;
    if (this.position - (this.#current[0]?.position ?? position) > maxTrafficLogBytes) {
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
    });
  }
}
