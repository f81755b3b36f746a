// Finds out whether a throttled client's requests go to a stream beyond a link, whose configuration
// this server does not have. It sends a trace-only message, and reads the response to one admitted
// request, because imports and link permissions can stop a trace.

import type { Account } from "../../accounts/account.ts";
import type { Destination } from "../../accounts/destinations.ts";
import { utf8Text } from "../../base/bytes.ts";
import { newNuid } from "../../base/ids.ts";
import { utf8Length } from "../../base/text.ts";
import { parseJsonObject } from "../../formats/json-fields.ts";
import type { Random } from "../../ports/random.ts";
import type { Timers } from "../../ports/timers.ts";
import { hasWildcard, isValidSubject } from "../../subjects/subject.ts";
import { type Fabric, type InternalSource, interestSource } from "../../wasm/fabric.ts";
import { noSlot, type SlotIndex } from "../../wasm/fabric-handles.ts";
import type { InternalClient } from "../internal-client.ts";
import type { PassingMessage } from "../message.ts";
import type { PublishParts } from "./client-framing.ts";
import { type LimitedClient, maxLookedUpLength } from "./limited-client.ts";

/** The most targets that one connection examines at a time. */
export const maxLinkedTargets = 256;
/** A target in use is examined again after this time, and a result is valid three times as long. */
const refreshMillis = 10_000;
const validMillis = 3 * refreshMillis;
/** The interest in a trace's destination must reach the other servers before the trace does. */
const interestMillis = 100;
const responseMillis = 4000;
const maxResponseBytes = 64 * 1024;
const longAgo: number = Number.NEGATIVE_INFINITY;

export interface LinkedStreamsDeps {
  readonly fabric: Fabric;
  readonly timers: Timers;
  readonly random: Random;
  isClient(slot: SlotIndex): boolean;
  /** Follows a published subject through this server's mappings and imports. */
  destinationsOf(account: Account, subject: string): readonly Destination[];
  internalClient(account: Account): InternalClient;
  sendTrace(account: Account, subject: string, destination: string): void;
}

/**
 * Stands for the subjects that match the same subscriptions of links. Each field is the time of its
 * last event.
 */
class Target {
  tracedMillis: number = longAgo;
  watchedMillis: number = longAgo;
  streamInTraceMillis: number = longAgo;
  acknowledgedMillis: number = longAgo;
  /** A service has responded, so a stream in the trace may be one with `no_ack`. */
  servedMillis: number = longAgo;
}

export class LinkedStreams {
  readonly #deps: LinkedStreamsDeps;
  readonly #client: LimitedClient;
  readonly #targets: Map<string, Target> = new Map();
  readonly #listening: Set<DisposableStack> = new Set();

  constructor(deps: LinkedStreamsDeps, client: LimitedClient) {
    this.#deps = deps;
    this.#client = client;
  }

  acknowledges(subject: string, nowMillis: number): boolean {
    const target = this.#targets.size === 0 ? undefined : this.#targets.get(this.#keyOf(subject));
    const since = nowMillis - validMillis;
    return (
      target !== undefined &&
      (target.acknowledgedMillis > since ||
        (target.streamInTraceMillis > since && target.servedMillis <= since))
    );
  }

  /**
   * Returns whether it sends a trace. It sends none if a recent response has settled the question,
   * or if others would see the events.
   */
  trace(subject: string, nowMillis: number): boolean {
    const target = this.#targetOf(subject, nowMillis);
    if (
      target === null ||
      nowMillis - Math.max(target.tracedMillis, target.acknowledgedMillis, target.servedMillis) <
        refreshMillis
    ) {
      return false;
    }
    target.tracedMillis = nowMillis;
    const { fabric, timers, random, sendTrace } = this.#deps;
    const { account } = this.#client;
    const inbox = `_INBOX.${newNuid(random)}`;
    if (fabric.match(account.index, inbox).some(({ slot }) => slot !== noSlot)) {
      return false;
    }
    const listening = this.#listen(inbox, interestSource.local, ({ events }) => {
      if (Array.isArray(events) && events.some((event) => event?.type === "js")) {
        target.streamInTraceMillis = nowMillis;
      }
    });
    for (const mapped of account.mappings.destinationsOf(subject)) {
      listening.use(timers.after(interestMillis, () => sendTrace(account, mapped, inbox)));
    }
    return true;
  }

  /** Call this before the request is published. */
  watchResponse({ subject, reply }: PublishParts, nowMillis: number): void {
    const target = isLiteral(reply) ? this.#targetOf(subject, nowMillis) : null;
    if (target === null || nowMillis - target.watchedMillis < refreshMillis) {
      return;
    }
    target.watchedMillis = nowMillis;
    this.#listen(reply, interestSource.unshared, ({ stream, seq }) => {
      if (typeof stream !== "string" || typeof seq !== "number") {
        target.servedMillis = nowMillis;
      } else {
        target.acknowledgedMillis = nowMillis;
      }
    });
  }

  clear(): void {
    for (const listening of this.#listening) {
      listening.dispose();
    }
    this.#targets.clear();
  }

  /** A message that is not a JSON object has no fields. */
  #listen(
    subject: string,
    source: InternalSource,
    onFields: (fields: Readonly<Record<string, unknown>>) => void,
  ): DisposableStack {
    const { timers, internalClient } = this.#deps;
    const deliver = (message: PassingMessage): void => {
      const parsed =
        message.bodyLength > maxResponseBytes
          ? null
          : parseJsonObject(utf8Text(message.keep().body));
      onFields(parsed?.ok ? parsed.value : {});
    };
    const listening = new DisposableStack();
    listening.use(internalClient(this.#client.account).subscribe(subject, { deliver }, "", source));
    listening.use(timers.after(responseMillis, () => listening.dispose()));
    listening.defer(() => this.#listening.delete(listening));
    this.#listening.add(listening);
    return listening;
  }

  /** Returns null if no link has interest in the subject, or if there are too many targets. */
  #targetOf(subject: string, nowMillis: number): Target | null {
    const key = this.#keyOf(subject);
    const targets = this.#targets;
    if (key !== "" && !targets.has(key)) {
      for (const [other, { tracedMillis, watchedMillis }] of targets) {
        if (nowMillis - Math.max(tracedMillis, watchedMillis) >= validMillis) {
          targets.delete(other);
        }
      }
      if (targets.size < maxLinkedTargets) {
        targets.set(key, new Target());
      }
    }
    return targets.get(key) ?? null;
  }

  #keyOf(published: string): string {
    const { fabric, isClient, destinationsOf } = this.#deps;
    const patterns = (isLiteral(published) ? destinationsOf(this.#client.account, published) : [])
      .flatMap(({ account, subject }) =>
        account.isOpen ? fabric.match(account.index, subject) : [],
      )
      .filter(({ slot, queue }) => slot !== noSlot && queue === "" && !isClient(slot))
      .map(({ account, subject }) => `${account} ${subject}`);
    return [...new Set(patterns)].sort().join(" ");
  }
}

function isLiteral(subject: string): boolean {
  return (
    utf8Length(subject) <= maxLookedUpLength && isValidSubject(subject) && !hasWildcard(subject)
  );
}
