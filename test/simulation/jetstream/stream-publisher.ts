// Simulates a client that publishes single messages and atomic batches to the stream, and retries
// each until it is acknowledged.

import { mixedBytes } from "../../support/renaming/words.ts";
import type { SimulatedClient } from "../host/simulated-client.ts";
import { fail, idOf, type Published } from "./stream-ledger.ts";
import type { StreamPlay } from "./stream-play.ts";

const subjects = ["s.a", "s.\xff", `s.${mixedBytes}`] as const;
const duplicateInBatch = 10_201;

interface Answer {
  readonly seq?: number;
  readonly count?: number;
  readonly error?: { readonly err_code?: number };
}

export class StreamPublisher {
  readonly #name: string;
  readonly #play: StreamPlay;
  readonly #client: SimulatedClient;
  #next = 0;

  constructor(name: string, play: StreamPlay) {
    this.#name = name;
    this.#play = play;
    this.#client = play.connect(name);
  }

  async run(): Promise<void> {
    const { random } = this.#play;
    while (!this.#play.isCalm) {
      const count = random.pick([1, 1, 3, 12]);
      const messages = Array.from({ length: count }, () => this.#message());
      if (random.isOne(4)) {
        await this.#storeBatch(messages);
      } else {
        await Promise.all(messages.map((message) => this.#store(message)));
      }
      await this.#play.sleep(random.below(60));
    }
  }

  #message(): Published {
    const { random } = this.#play;
    this.#next += 1;
    const padding = "x".repeat(random.pick([0, 10, 600, this.#play.longestPadding]));
    return { subject: random.pick(subjects), body: `${this.#name}${this.#next} ${padding}` };
  }

  /** Resends the message until it is acknowledged, as clients should. */
  async #store({ subject, body }: Published): Promise<void> {
    const { ledger, counts } = this.#play;
    const id = idOf(body);
    for (;;) {
      await this.#ready();
      ledger.publishing(body);
      const { seq } = await this.#ask({ subject, body }, `Nats-Msg-Id: ${id}\r\n`);
      if (seq !== undefined) {
        this.#play.note(`${id} is stored at ${seq}`);
        ledger.promised("acknowledged", { sequence: seq, subject, body });
        counts.published += 1;
        return;
      }
      await this.#play.sleep(50);
    }
  }

  async #storeBatch(messages: readonly Published[]): Promise<void> {
    const { ledger, counts, random } = this.#play;
    const id = idOf(messages[0]?.body ?? "");
    const last = messages.length - 1;
    if (random.isOne(4)) {
      // This batch is abandoned, so its message must never become visible.
      this.#add({ subject: subjects[0], body: `${id}-given-up` }, `${id}.given-up`, 0);
    }
    for (let attempt = 0; ; attempt++) {
      await this.#ready();
      ledger.publishingBatch(messages);
      const batch = `${id}.${attempt}`;
      for (const [at, message] of messages.slice(0, last).entries()) {
        this.#add(message, batch, at);
      }
      const headers = `${headersOf(messages[last], batch, last)}Nats-Batch-Commit: 1\r\n`;
      const answer = await this.#ask(messages[last], headers);
      if (this.#isStored(answer, messages, attempt)) {
        counts.batches += 1;
        return;
      }
      await this.#play.sleep(50);
    }
  }

  #add(message: Published, batch: string, at: number): void {
    this.#client.publish(message.subject, message.body, "", headersOf(message, batch, at));
  }

  #isStored(answer: Answer, messages: readonly Published[], attempt: number): boolean {
    const [first] = messages;
    const { seq, count, error } = answer;
    if (error?.err_code === duplicateInBatch) {
      // The acknowledgement of an earlier attempt was lost.
      return attempt > 0 || fail(`${idOf(first?.body ?? "")} is new, and called a duplicate`);
    }
    if (seq === undefined || first === undefined) {
      return false;
    }
    if (count !== messages.length) {
      fail(`${count} of ${messages.length} messages of a batch are stored`);
    }
    const sequence = seq - messages.length + 1;
    this.#play.note(`batch ${idOf(first.body)} is stored from ${sequence} to ${seq}`);
    this.#play.ledger.promised("acknowledged", { ...first, sequence });
    return true;
  }

  async #ask(message: Published | undefined, headers: string): Promise<Answer> {
    const { subject, body } = message ?? { subject: "", body: "" };
    const answer = await this.#client.request(subject, body, headers);
    const said = JSON.parse(answer?.body || "{}") as Answer;
    if (said.error !== undefined) {
      this.#play.note(`${idOf(body)} is refused: ${JSON.stringify(said.error)}`);
    }
    return said.error === undefined ? said : { error: said.error };
  }

  async #ready(): Promise<void> {
    while (!this.#play.isReady) {
      await this.#play.sleep(20);
    }
  }
}

function headersOf(message: Published | undefined, batch: string, at: number): string {
  const id = `Nats-Msg-Id: ${idOf(message?.body ?? "")}\r\n`;
  return `${id}Nats-Batch-Id: ${batch}\r\nNats-Batch-Sequence: ${at + 1}\r\n`;
}
