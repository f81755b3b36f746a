// Holds the publishes that arrive while a stream is reopened to scale it from or to one replica. The stream's subjects keep their
// subscription interest, so publishers get a late acknowledgement instead of "no responders".

import type { KeptMessage, PassingMessage } from "../../broker/message.ts";
import type { Subscriber } from "../../broker/subscriber.ts";
import type { Stream } from "../stream/stream.ts";
import type { StreamSettings } from "../stream/stream-deps.ts";

/** If the stream has not reopened by then, the publishers have timed out, and their messages are dropped. */
const maxHoldTicks = 30;

export class HeldPublishes implements Subscriber {
  readonly account: string;
  readonly #settings: StreamSettings;
  readonly #subscriptions: DisposableStack = new DisposableStack();
  readonly #messages: KeptMessage[] = [];
  #bytes = 0;
  #ticks = 0;

  /** Takes over the subjects of a stream that is about to stop. */
  constructor({ account, accountClient, config, settings }: Stream) {
    this.account = account;
    this.#settings = settings;
    for (const subject of config.subjects) {
      this.#subscriptions.use(accountClient.subscribe(subject, this));
    }
  }

  /** At the stream's own buffering limits the subjects are given up, so that further publishers get an error at once. */
  deliver(message: PassingMessage): void {
    const { maxBufferedMessages, maxBufferedBytes } = this.#settings;
    this.#messages.push(message.keep());
    this.#bytes += message.subjectLength + message.headerLength + message.bodyLength;
    if (this.#messages.length >= maxBufferedMessages || this.#bytes >= maxBufferedBytes) {
      this.#subscriptions.dispose();
    }
  }

  /** Called once a second. Returns false when the hold has lasted too long. */
  tick(): boolean {
    return ++this.#ticks <= maxHoldTicks;
  }

  /** Ends the hold, and returns the messages in the order of their arrival. */
  take(): readonly KeptMessage[] {
    this.#subscriptions.dispose();
    return this.#messages;
  }
}
