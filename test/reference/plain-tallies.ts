// Counts what consumers on other servers still owe to the reply subjects of forwarded pull
// requests.

import { maxTalliedAckBytes, type Tally } from "../../src/base/holds.ts";
import { outward } from "./plain-bytes.ts";

interface Arrived {
  readonly account: number;
  readonly subject: string;
  readonly displaySubject?: string;
  readonly reply: string;
  readonly headers: string;
  readonly body: string;
}

export class PlainTallies {
  readonly #open: Map<Tally, string> = new Map();
  readonly #muting: Set<Tally> = new Set();

  open(account: number, reply: string, mutes: boolean): Tally {
    const tally: Tally = {
      messages: 0,
      bytes: 0,
      lastAck: "",
      deliveredMillis: 0,
      close: () => void (this.#open.delete(tally) && this.#muting.delete(tally)),
    };
    this.#open.set(tally, `${account} ${reply}`);
    if (mutes) {
      this.#muting.add(tally);
    }
    return tally;
  }

  isMuted({ account, subject, headers, body }: Arrived): boolean {
    const isRejection = body.startsWith('{"error"') || isFinalStatus(headers);
    return (
      isRejection &&
      this.#muting.values().some((one) => this.#open.get(one) === `${account} ${subject}`)
    );
  }

  arrived(message: Arrived, millis: number): void {
    const { account, subject, displaySubject, reply, headers, body } = message;
    for (const [tally, key] of this.#open) {
      if (key !== `${account} ${subject}`) {
        continue;
      }
      if (/^\$JS\.ACK\../s.test(reply)) {
        subtract(tally, 1, ((displaySubject || subject) + reply + headers + body).length);
        Object.assign(tally, {
          lastAck: outward(reply.slice(-maxTalliedAckBytes)),
          deliveredMillis: millis,
        });
      } else if (isFinalStatus(headers)) {
        const values = headers.split(":");
        subtract(tally, numberOf(values[1]), numberOf(values[2]));
      }
    }
  }
}

function isFinalStatus(headers: string): boolean {
  return headers.charAt(8) === " " && headers.charAt(9) >= "4";
}

function numberOf(value = ""): number {
  return Number(/^.(\d+)/s.exec(value)?.[1] ?? Number.POSITIVE_INFINITY);
}

function subtract(tally: Tally, messages: number, bytes: number): void {
  tally.messages = Math.max(0, tally.messages - messages);
  tally.bytes = Math.max(0, tally.bytes - bytes);
}
