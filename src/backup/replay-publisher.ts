// Publishes the copies of a replay in rounds. A round is sent at once, and only after the stream
// has acknowledged all of the previous one. Its unconfirmed messages are repeated one at a time.

import { utf8Text } from "../base/bytes.ts";
import { nanosPerMilli } from "../base/time-units.ts";
import { Timer } from "../base/timer.ts";
import { requestApi } from "../client/api-request.ts";
import type { Publication, ReceivedMessage } from "../client/client-connection.ts";
import { isPublishAck } from "../client/republish.ts";
import { type JsonObject, parseJsonObject } from "../formats/json-fields.ts";
import type { BackupApi } from "./backup-api.ts";
import { backupError } from "./backup-deps.ts";
import type { ReplayTarget } from "./replay-target.ts";

/** A round is also at most one block of the backup. */
export const maxRoundMessages = 256;
const timeoutMillis = 3000;
/** The stream is overloaded, or a nats-server is still storing an earlier attempt. */
const temporaryCodes: readonly (number | null)[] = [10_167, 10_158];

interface Round {
  /** The reply token of the first message. */
  readonly first: number;
  readonly acks: (JsonObject | undefined)[];
  unanswered: number;
  end(): void;
}

export class ReplayPublisher implements Disposable {
  /** The messages that were stored by this run. */
  stored = 0;
  /** The messages that were stored after a later one of their round. */
  reordered = 0;
  readonly #api: BackupApi;
  readonly #target: ReplayTarget;
  readonly #domain: string | undefined;
  readonly #inbox: string;
  readonly #subscription: Disposable;
  readonly #timer = new Timer();
  #round: Round | null = null;
  #sent = 0;

  constructor(api: BackupApi, target: ReplayTarget) {
    const { client } = api.login;
    this.#api = api;
    this.#target = target;
    this.#domain = /^\$JS\.([^.]+)\.API$/.exec(api.login.prefix)?.[1];
    this.#inbox = client.newInbox();
    this.#subscription = client.subscribe(`${this.#inbox}.*`, {
      onMessage: (reply) => this.#take(reply),
      onError: () => this.#round?.end(),
    });
  }

  [Symbol.dispose](): void {
    this.#timer.close();
    this.#subscription[Symbol.dispose]();
  }

  /** `onStored` receives the index of each confirmed message. Rejects with ServerError. */
  async publish(copies: readonly Publication[], onStored: (at: number) => void): Promise<void> {
    const startMillis = this.#api.deps.clock.monotonicMillis();
    // The first message goes alone, so that a denied permission or an election meets no whole
    // round.
    const [first] = copies;
    if (this.#sent === 0 && first !== undefined) {
      this.#sent++;
      this.#count(await this.#publishOne(first, startMillis, false));
      onStored(0);
      return await this.publish(copies.slice(1), (at) => onStored(at + 1));
    }
    const acks = await this.#sendRound(copies);
    for (const [at, ack] of acks.entries()) {
      if (ack !== undefined) {
        this.#count(ack);
        onStored(at);
      }
    }
    for (const [at, copy] of copies.entries()) {
      if (acks[at] === undefined) {
        acks[at] = await this.#publishOne(copy, startMillis, true);
        this.stored++;
        onStored(at);
      }
    }
    let lowest = Number.POSITIVE_INFINITY;
    for (const ack of acks.toReversed()) {
      this.reordered += Number(Number(ack?.["seq"]) > lowest);
      lowest = Math.min(lowest, Number(ack?.["seq"]));
    }
  }

  #count(ack: JsonObject): void {
    this.stored += Number(ack["duplicate"] !== true);
  }

  async #sendRound(copies: readonly Publication[]): Promise<Round["acks"]> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const acks = copies.map(() => undefined);
    const first = this.#sent;
    this.#round = { first, acks, unanswered: copies.length, end: resolve };
    this.#sent += copies.length;
    this.#api.login.client.postAll(copies, (at) => `${this.#inbox}.${first + at}`);
    if (copies.length > 0) {
      this.#timer.start(this.#api.deps.timers, timeoutMillis, resolve);
      await promise;
    }
    this.#round = null;
    return acks;
  }

  #take({ subject, payload, header }: ReceivedMessage): void {
    const round = this.#round;
    const at = Number(subject.slice(this.#inbox.length + 1)) - (round?.first ?? 0);
    if (round === null || !(at >= 0 && at < round.acks.length) || round.acks[at] !== undefined) {
      return;
    }
    const parsed = parseJsonObject(utf8Text(payload));
    const reply = parsed.ok && this.#isOwn(parsed.value) ? parsed.value : null;
    if (reply !== null && reply["error"] === undefined) {
      round.acks[at] = reply;
    }
    // A subscriber of the subject may reply too. "No responders" is a status without a payload.
    const isAnswer = reply !== null || (payload.length === 0 && header.length > 0);
    if (isAnswer && --round.unanswered === 0) {
      round.end();
    }
  }

  /** A stream of the same name in another domain may capture the subject too. */
  #isOwn(reply: JsonObject): boolean {
    const domain = this.#domain;
    const isOfDomain = domain === undefined || (reply["domain"] ?? domain) === domain;
    return reply["stream"] === this.#target.name && isOfDomain;
  }

  #publishOne(copy: Publication, startMillis: number, wasSent: boolean): Promise<JsonObject> {
    const { deps, login } = this.#api;
    // The value may be raw JSON.
    const windowNanos = Number(JSON.stringify(this.#target.config["duplicate_window"] ?? 0));
    const endMillis = startMillis + windowNanos / nanosPerMilli;
    const others = new Set<unknown>();
    const accepts = (payload: Uint8Array): boolean => {
      const parsed = parseJsonObject(utf8Text(payload));
      if (!parsed.ok || !isPublishAck(payload)) {
        return false;
      }
      // A rate limit's rejection names no stream.
      const isForeign = Boolean(parsed.value["stream"]) && !this.#isOwn(parsed.value);
      if (isForeign) {
        others.add(parsed.value["stream"]);
      }
      return !isForeign;
    };
    let isRepeated = wasSent;
    return this.#api.retrying(async () => {
      if (isRepeated && deps.clock.monotonicMillis() >= endMillis) {
        throw backupError("a message was not confirmed within the stream's duplicate window");
      }
      isRepeated = true;
      const reply = await requestApi(login.client, { ...copy, timeoutMillis, accepts });
      if (!reply.ok && others.size > 0) {
        throw backupError(
          `stream ${[...others].join(", ")} received the message on ${copy.subject} instead: check the account's subject mappings`,
        );
      }
      if (!reply.ok) {
        throw this.#api.failure(reply.refusal, temporaryCodes.includes(reply.refusal.code));
      }
      return reply.value;
    });
  }
}
