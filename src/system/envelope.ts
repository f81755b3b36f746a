// Builds the `server` field of every event and reply that this server sends in the system account,
// and defines the error field of replies.

import { omitEmpty, sortedMap } from "../formats/go-json.ts";
import { goTime } from "../formats/go-time.ts";
import type { Clock } from "../ports/clock.ts";
import type { SystemView } from "./system-view.ts";

/** The capability flags that nats-server advertises when JetStream is enabled. */
const jetStreamFlags = 7;

export interface ReplyError {
  readonly account?: string;
  readonly code: number;
  readonly description?: string;
}

type Entries = Readonly<Record<string, unknown>>;

function sortedOrOmitted(entries: Entries): Entries | undefined {
  return omitEmpty(sortedMap(entries));
}

/**
 * Stamps carry a sequence number, so a subscriber to all of a server's messages can detect gaps.
 */
export class Stamps {
  readonly #view: Pick<SystemView, "identity" | "hasJetStream">;
  readonly #clock: Clock;
  /** The maps of the identity are immutable, so each is sorted once. */
  readonly #sorted: WeakMap<Entries, Entries | undefined> = new WeakMap();
  #sequence = 0;

  constructor(view: Pick<SystemView, "identity" | "hasJetStream">, clock: Clock) {
    this.#view = view;
    this.#clock = clock;
  }

  next(): Readonly<Record<string, unknown>> {
    const identity = this.#view.identity();
    const hasJetStream = this.#view.hasJetStream();
    this.#sequence += 1;
    return {
      name: identity.name,
      host: identity.host,
      id: identity.id,
      cluster: omitEmpty(identity.cluster),
      domain: omitEmpty(identity.domain),
      ver: identity.version,
      tags: omitEmpty(identity.tags),
      metadata: this.#sorted.getOrInsertComputed(identity.metadata, sortedOrOmitted),
      feature_flags: this.#sorted.getOrInsertComputed(identity.featureFlags, sortedOrOmitted),
      jetstream: hasJetStream,
      flags: hasJetStream ? jetStreamFlags : 0,
      seq: this.#sequence,
      time: goTime(this.#clock.wallNanos()),
    };
  }
}
