// Counts what consumers on other servers still owe to the reply subjects of forwarded pull requests.

import { maxTalliedAckBytes, type Tally } from "../../src/base/holds.ts";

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

  open(account: number, reply: string): Tally {
    const tally: Tally = {
      messages: 0,
      bytes: 0,
      lastAck: "",
      deliveredMillis: 0,
      close: () => void this.#open.delete(tally),
    };
    this.#open.set(tally, `${account} ${reply}`);
    return tally;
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
          lastAck: reply.slice(-maxTalliedAckBytes),
          deliveredMillis: millis,
        });
      } else if (headers.charAt(8) === " " && headers.charAt(9) >= "4") {
        const values = headers.split(":");
        subtract(tally, numberOf(values[1]), numberOf(values[2]));
      }
    }
  }
}

function numberOf(value = ""): number {
  return Number(/^.(\d+)/s.exec(value)?.[1] ?? Number.POSITIVE_INFINITY);
}

function subtract(tally: Tally, messages: number, bytes: number): void {
  tally.messages = Math.max(0, tally.messages - messages);
  tally.bytes = Math.max(0, tally.bytes - bytes);
}
