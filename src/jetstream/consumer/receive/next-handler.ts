// Receives and parses a consumer's pull requests and passes them to its PullReceiver.

import { isContainedError, withoutDetails } from "../../../base/input-guard.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import type { Subscriber } from "../../../broker/subscriber.ts";
import { headerValue } from "../../../protocol/headers.ts";
import { streamNameOf } from "../../failover/pulls/leader/departing-pulls.ts";
import {
  continuedReplyOf,
  endedReplyOf,
  isOfHub,
  lastDeliveryOf,
  resumptionOf,
  unsentOf,
} from "../../failover/pulls/resumed-pull.ts";
import { mayBeReplaced, noEntry } from "../../stream/receiver-state.ts";
import type { StreamName } from "../../stream/stream-name.ts";
import type { ConsumerCore } from "../consumer-core.ts";
import { PullRequest } from "./pull-queue.ts";
import type { PullReceiver } from "./pull-receiver.ts";
import { PullRequestReader } from "./pull-spec.ts";
import { block, status } from "./status-headers.ts";

const levelHeader = "Nats-Required-Api-Level";
/** All consumers share one reader and its cache, because clients tend to send identical requests. */
const reader: PullRequestReader = new PullRequestReader();

/** `$JS.API.CONSUMER.MSG.NEXT.<stream>.<consumer>` */
export function nextSubject(stream: string, consumer: string): string {
  return `$JS.API.CONSUMER.MSG.NEXT.${stream}.${consumer}`;
}

/** Returns a copy of the message's reply subject. */
export function replyOf({ bytes, replyStart, replyLength }: PassingMessage): Uint8Array {
  return bytes.slice(replyStart, replyStart + replyLength);
}

export class NextHandler implements Subscriber {
  readonly #core: ConsumerCore;
  readonly #pull: PullReceiver | null;
  readonly #stream: StreamName;
  /** Earlier deliveries were made by other leaders. */
  readonly #startedAt: number;

  /** `pull` is null for a push consumer. */
  constructor(core: ConsumerCore, pull: PullReceiver | null) {
    this.#core = core;
    this.#pull = pull;
    this.#stream = streamNameOf(core);
    this.#startedAt = core.now;
  }

  deliver(message: PassingMessage): void {
    const { deps } = this.#core;
    if (deps.stream.ingest?.isStale?.(message.origin)) {
      return;
    }
    if (message.hasReply) {
      const entry = deps.stream.pullCluster?.entryOf(message, this.#stream);
      this.take(message, message.bodyStart, message.bodyLength, entry);
      return;
    }
    const ended = endedReplyOf(message.headers);
    if (ended !== null) {
      this.#pull?.takeover.onEndedByEntry(ended);
    }
    const continued = continuedReplyOf(message.headers, deps.name, this.#core.now);
    if (continued !== null) {
      this.#pull?.takeover.inheritContinued(continued);
    }
    const delivery = lastDeliveryOf(message.headers, deps.name, this.#core.now);
    if (delivery !== null) {
      this.#pull?.position?.advanceTo(delivery);
    }
    // If a record was not committed, this leader or one in between may really have made the same delivery.
    for (const unsent of deps.reporter
      ? unsentOf(message.headers, deps.reporter.previousTerm)
      : []) {
      this.#core.resend(unsent, this.#startedAt);
    }
  }

  /** Handles a request whose body is the given byte range of the message. See `PullOrigin.entry`. */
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
    const parsed = reader.read(message.bytes, bodyStart, bodyLength);
    if (!parsed.ok) {
      if (isContainedError(parsed.refusal)) {
        this.#core.deps.log.error(`JetStream pull request: ${parsed.refusal}`);
      }
      sender.sendStatus(to, block(`400 Bad Request - ${withoutDetails(parsed.refusal)}`));
      return;
    }
    const { deps, now } = this.#core;
    const request = new PullRequest(deps.name, to, message.reply, parsed.value, now);
    const resumption = message.headerLength > 0 ? resumptionOf(message.headers, now) : null;
    // No tally counts a hub's request, but its sender repeats it if it has waited for a paused leader.
    const tallied = isOfHub(message) ? noEntry : entry;
    request.isForwarded =
      (mayBeReplaced(deps.reporter) ? entry : tallied) !== noEntry &&
      deps.reporter !== undefined &&
      (resumption === null ||
        (resumption.source === "entry" && resumption.tally?.hasMoved !== true));
    if (mayBeReplaced(deps.reporter)) {
      request.pausedSince = deps.reporter?.pausedSince() ?? 0;
      // After a pause, this server may have routed the request to its successor too, and is then its entry server.
      request.isForwarded ||= this.#hasSuccessor;
    }
    if (pull.take(request, parsed.value, resumption, tallied)) {
      this.#core.owner.onRequest();
      if (request.hasState && this.#isConfirmedByPong(message)) {
        deps.reporter?.reportBefore(request, message.origin);
      }
    }
  }

  get #hasSuccessor(): boolean {
    const { accountClient, deps } = this.#core;
    const ways = accountClient.locateInbox?.(nextSubject(deps.stream.name, deps.name)) ?? [];
    return ways.includes("route") || ways.includes("gateway");
  }

  /** The sender of such a request forgets it at the next PONG (jetstream/failover/pulls/unconfirmed-pulls.ts). */
  #isConfirmedByPong(message: PassingMessage): boolean {
    const source = this.#core.accountClient.sourceOf?.(message);
    return source === "leafnode" || source === "hub" || isOfHub(message);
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
