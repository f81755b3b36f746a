// Servers tell each other the tokens of accounts: the one that is needed, and all of them to whoever was away. That takes
// requests in the system account, which servers of other makes answer and ask too.

import type { PassingMessage } from "../broker/message.ts";
import type { Timers } from "../ports/timers.ts";
import type { ClaimsStore } from "./claims-requests.ts";
import type { SystemChannel } from "./system-channel.ts";

export interface ClaimsExchangeDeps {
  readonly channel: SystemChannel;
  readonly store: ClaimsStore;
  readonly timers: Timers;
  readonly serverId: string;
}

interface PendingLookup {
  /** Servers that were asked; not known before the request is out. */
  asked: number;
  /** Servers that do not know the account. */
  notFoundCount: number;
  readonly finish: (token: string | null) => void;
}

/** A pack of all tokens goes on in the next turn after so many. */
const packBatchSize = 100;
/** A new link is told what the other server listens to, which takes a moment. */
const firstAskMillis = 100;
/** At longer distances than this nobody is asked again: the next interval does it. */
const longestAskMillis = 2000;
/** However short an interval was configured. */
const shortestIntervalMillis = 100;
const accountToken = 3;
const allName = "ALL";

export class ClaimsExchange implements Disposable {
  readonly #deps: ClaimsExchangeDeps;
  readonly #inbox: string;
  readonly #lookups: Map<string, PendingLookup> = new Map();
  readonly #resources: DisposableStack = new DisposableStack();
  #last = 0;
  /** Answers who asks for all tokens. */
  #responder: Disposable | null = null;
  #soon: Disposable | null = null;

  constructor(deps: ClaimsExchangeDeps) {
    const { channel, store, timers } = deps;
    this.#deps = deps;
    this.#inbox = `$SYS._INBOX_.${deps.serverId}.CLAIMS.`;
    const onMessage = (message: PassingMessage): void => this.#onMessage(message);
    this.#resources.use(channel.subscribe(`${this.#inbox}*`, { deliver: onMessage }));
    if (store.knowsAll) {
      const answer = (message: PassingMessage): void => this.#answer(message);
      this.#resources.use(
        channel.subscribe("$SYS.REQ.ACCOUNT.*.CLAIMS.LOOKUP", { deliver: answer }),
      );
      this.#respond();
      const interval = Math.max(store.catchUpMillis, shortestIntervalMillis);
      this.#resources.use(timers.every(interval, () => this.#askForAll()));
    }
  }

  [Symbol.dispose](): void {
    this.#soon?.[Symbol.dispose]();
    this.#responder?.[Symbol.dispose]();
    this.#resources.dispose();
    for (const { finish } of [...this.#lookups.values()]) {
      finish(null);
    }
  }

  /** The token of an account as another server has it. Null when none of them knows it, or none answers in time. */
  lookUp(account: string, timeoutMillis: number): Promise<string | null> {
    const { channel, timers } = this.#deps;
    this.#last += 1;
    const name = this.#last.toString(36);
    return new Promise((resolve) => {
      const finish = (token: string | null): void => {
        timer[Symbol.dispose]();
        this.#lookups.delete(name);
        resolve(token);
      };
      const timer = timers.after(timeoutMillis, () => finish(null));
      const lookup: PendingLookup = { asked: Number.POSITIVE_INFINITY, notFoundCount: 0, finish };
      this.#lookups.set(name, lookup);
      const subject = `$SYS.REQ.ACCOUNT.${account}.CLAIMS.LOOKUP`;
      // This server is among them, and does not know it either.
      lookup.asked = channel.publish(subject, "", { reply: `${this.#inbox}${name}` });
      endIfUnknown(lookup);
    });
  }

  /** A link to another server stands: either may have tokens that the other lacks. */
  catchUpSoon(): void {
    if (this.#deps.store.knowsAll) {
      this.#askAfter(firstAskMillis);
    }
  }

  #askAfter(millis: number): void {
    this.#soon?.[Symbol.dispose]();
    this.#soon = this.#deps.timers.after(millis, () => {
      if (this.#askForAll() === 0 && millis < longestAskMillis) {
        this.#askAfter(2 * millis);
      }
    });
  }

  /** One of the others answers. Gives how many were asked. */
  #askForAll(): number {
    const { channel, store } = this.#deps;
    // Of a queue group any member may be chosen, and this server has nothing to tell itself.
    this.#responder?.[Symbol.dispose]();
    const reply = `${this.#inbox}${allName}`;
    const asked = channel.publish("$SYS.REQ.CLAIMS.PACK", store.digest(), { reply });
    this.#respond();
    return asked;
  }

  #respond(): void {
    const deliver = (message: PassingMessage): void => this.#pack(message);
    const subject = "$SYS.REQ.CLAIMS.PACK";
    this.#responder = this.#deps.channel.subscribe(subject, { deliver }, "responder");
  }

  #onMessage(message: PassingMessage): void {
    const name = message.subject.slice(this.#inbox.length);
    const text = message.bodyText().trim();
    if (name === allName) {
      this.#takeOver(text);
      return;
    }
    const lookup = this.#lookups.get(name);
    if (text !== "") {
      lookup?.finish(text);
    } else if (lookup !== undefined) {
      lookup.notFoundCount += 1;
      endIfUnknown(lookup);
    }
  }

  /** Lines of an account and its token; the last message has none. */
  #takeOver(pack: string): void {
    for (const line of pack === "" ? [] : pack.split("\n")) {
      const [account = "", token = ""] = line.split("|", 2);
      this.#deps.store.merge(account, token.trim());
    }
  }

  #answer({ subject, reply }: PassingMessage): void {
    if (reply !== "") {
      const token = this.#deps.store.lookup(subject.split(".")[accountToken] ?? "");
      this.#deps.channel.publish(reply, token ?? "");
    }
  }

  /** One message for each account, and an empty one behind them: that alone for who has the same tokens. */
  #pack({ reply, body }: PassingMessage): void {
    const { channel, store, timers } = this.#deps;
    if (reply === "") {
      return;
    }
    const names = isSame(body, store.digest()) ? [] : store.list();
    const sendFrom = (start: number): void => {
      for (const name of names.slice(start, start + packBatchSize)) {
        const token = store.lookup(name) ?? "";
        if (token !== "") {
          channel.publish(reply, `${name}|${token}`);
        }
      }
      const next = start + packBatchSize;
      if (next >= names.length) {
        channel.publish(reply, "");
      } else if (!channel.mustWait(() => sendFrom(next))) {
        timers.endOfTurn(() => sendFrom(next));
      }
    };
    sendFrom(0);
  }
}

function endIfUnknown({ asked, notFoundCount, finish }: PendingLookup): void {
  if (notFoundCount >= asked) {
    finish(null);
  }
}

function isSame(one: Uint8Array, other: Uint8Array): boolean {
  return one.length === other.length && one.every((byte, index) => byte === other[index]);
}
