// Receives and parses a consumer's pull requests and passes them to its PullReceiver.

import { isContainedError, withoutDetails } from "../../../base/input-guard.ts";
import { type PassingMessage, replyOf } from "../../../broker/message.ts";
import type { Subscriber } from "../../../broker/subscriber.ts";
import { headerValue } from "../../../protocol/headers.ts";
import { isSubset } from "../../../subjects/overlap.ts";
import { isValidSubject } from "../../../subjects/subject.ts";
import { noEntry } from "../../stream/receiver-state.ts";
import type { StreamName } from "../../stream/stream-name.ts";
import { filtersOf } from "../config/consumer-config.ts";
import type { ConsumerCore } from "../consumer-core.ts";
import type { AckFailover } from "../failover-hooks.ts";
import type { PullReceiver } from "./pull-receiver.ts";
import { PullRequestReader } from "./pull-spec.ts";
import { block, status } from "./status-headers.ts";

const levelHeader = "Nats-Required-Api-Level";
/** The user's server adds the subjects that a grant lets the user read, separated by spaces. */
export const grantHeader = "Midge-Grant";
/**
 * All consumers share one reader and its cache, because clients tend to send identical requests.
 */
const reader: PullRequestReader = new PullRequestReader();

/** `$JS.API.CONSUMER.MSG.NEXT.<stream>.<consumer>` */
export function nextSubject(stream: string, consumer: string): string {
  return `$JS.API.CONSUMER.MSG.NEXT.${stream}.${consumer}`;
}

export class NextHandler implements Subscriber {
  readonly #core: ConsumerCore;
  readonly #pull: PullReceiver | null;
  readonly #stream: StreamName;
  readonly #ackFailover: AckFailover;

  /** `pull` is null for a push consumer. */
  constructor(core: ConsumerCore, pull: PullReceiver | null, ackFailover: AckFailover) {
    this.#core = core;
    this.#pull = pull;
    this.#stream = core.streamName;
    this.#ackFailover = ackFailover;
  }

  deliver(message: PassingMessage): void {
    const { deps } = this.#core;
    if (deps.stream.ingest?.isStale?.(message.origin)) {
      return;
    }
    if (message.hasReply) {
      const entry = deps.stream.pullCluster?.entryOf(message, this.#stream);
      this.take(message, message.bodyStart, message.bodyLength, entry);
    } else {
      this.#pull?.failover.onNotice(message.headers);
      this.#ackFailover.onNotice(message.headers);
    }
  }

  /**
   * Handles a request whose body is the given byte range of the message. See `PullOrigin.entry`.
   */
  take(
    message: PassingMessage,
    bodyStart: number,
    bodyLength: number,
    entry: string = noEntry,
  ): void {
    if (!message.hasReply) {
      return;
    }
    const to = replyOf(message);
    const pull = this.#pull;
    const { sender } = this.#core;
    if (pull === null) {
      sender.sendStatus(to, status.pushBased);
      return;
    }
    if (message.headerLength > 0 && !this.#isLevelServed(message)) {
      sender.sendStatus(to, status.requiredApiLevel);
      return;
    }
    if (message.headerLength > 0 && !this.#isWithinGrant(message)) {
      sender.sendStatus(to, status.beyondGrant);
      return;
    }
    const parsed = reader.read(message.bytes, bodyStart, bodyLength);
    if (!parsed.ok) {
      if (isContainedError(parsed.refusal)) {
        this.#core.deps.log.error(`JetStream pull request: ${parsed.refusal}`);
      }
      sender.sendStatus(to, block(`400 Bad Request - ${withoutDetails(parsed.refusal)}`));
      return;
    }
    pull.take(message, to, parsed.value, entry);
  }

  #isWithinGrant(message: PassingMessage): boolean {
    const grant = headerValue(message.headers, grantHeader)?.split(" ");
    const filters = filtersOf(this.#core.config);
    return (
      grant === undefined ||
      (filters.length === 0 ? [">"] : filters).every((filter) =>
        grant.some((pattern) => isValidSubject(pattern) && isSubset(filter, pattern)),
      )
    );
  }

  #isLevelServed(message: PassingMessage): boolean {
    const text = headerValue(message.headers, levelHeader);
    if (text === null) {
      return true;
    }
    const level = Number(text);
    return Number.isInteger(level) && text !== "" && level <= this.#core.deps.settings.apiLevel;
  }
}
