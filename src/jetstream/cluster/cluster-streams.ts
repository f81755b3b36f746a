// Decodes and indexes the streams in the meta group's state, wherever their replicas are.

import { peerOf } from "../../replication/replica-id.ts";
import { ConfigIndex } from "../account/config-index.ts";
import type { StreamAlternate } from "../api/api-context.ts";
import type { MetaStream } from "../meta/meta-entry.ts";
import type { MetaState, PlacedStream } from "../meta/meta-state.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import {
  decodeStreamDescription,
  type StreamDescription,
} from "../stream/config/stream-config-json.ts";

export interface KnownStream {
  readonly placed: PlacedStream;
  readonly config: StreamConfig;
  readonly createdNanos: bigint;
}

const decoded: WeakMap<Uint8Array, StreamDescription> = new WeakMap();

/** Decodes the stored configuration and caches it. Returns null if it is of a later version. */
export function descriptionOf({ description }: MetaStream): StreamDescription | null {
  const known = decoded.get(description);
  if (known !== undefined) {
    return known;
  }
  const read = decodeStreamDescription(description);
  if (read.ok) {
    decoded.set(description, read.value);
  }
  return read.ok ? read.value : null;
}

const readBefore: WeakMap<PlacedStream, KnownStream> = new WeakMap();

/** Returns null if the stored configuration is of a later version. */
export function knownStream(placed: PlacedStream): KnownStream | null {
  const before = readBefore.get(placed);
  const description = before === undefined ? descriptionOf(placed.stream) : null;
  if (description === null) {
    return before ?? null;
  }
  const made = { placed, ...description };
  readBefore.set(placed, made);
  return made;
}

/**
 * Indexes all streams by account and name, separated by a space. The cost of one change does not grow with the number of streams.
 */
export class StreamIndex {
  readonly #all: Map<string, KnownStream> = new Map();
  /** Maps each group name to its stream's key in `#all`. */
  readonly #keys: Map<string, string> = new Map();
  readonly #byAccount: Map<string, ConfigIndex> = new Map();
  readonly #stale: Set<string> = new Set();
  #state: MetaState | null = null;
  /** The state object that `changed` was last called with. */
  #reportedState: MetaState | null = null;

  /** Returns the groups that have changed, or null if the whole state was replaced. */
  changed(state: MetaState | null): Iterable<string> | null {
    const isOther = state !== this.#reportedState;
    this.#reportedState = state;
    for (const group of state?.changed ?? []) {
      this.#stale.add(group);
    }
    return isOther ? null : (state?.changed ?? []);
  }

  in(state: MetaState | null): ReadonlyMap<string, KnownStream> {
    if (state !== this.#state) {
      this.#state = state;
      this.#all.clear();
      this.#keys.clear();
      this.#byAccount.clear();
      for (const group of state?.streams.keys() ?? []) {
        this.#stale.add(group);
      }
    }
    for (const group of this.#stale) {
      this.#renew(group, state?.streams.get(group));
    }
    this.#stale.clear();
    return this.#all;
  }

  ofAccount(state: MetaState | null, account: string): ConfigIndex {
    this.in(state);
    return this.#byAccount.get(account) ?? new ConfigIndex();
  }

  #index({ account, name }: MetaStream, config: StreamConfig | null): void {
    const streams = this.#byAccount.get(account) ?? new ConfigIndex();
    streams.set(name, config);
    if (streams.configs.size === 0) {
      this.#byAccount.delete(account);
    } else {
      this.#byAccount.set(account, streams);
    }
  }

  #renew(group: string, placed: PlacedStream | undefined): void {
    const known = placed === undefined ? null : knownStream(placed);
    const before = this.#keys.get(group) ?? "";
    const former = this.#all.get(before)?.placed.stream;
    if (known !== null) {
      const { account, name } = known.placed.stream;
      this.#keys.set(group, `${account} ${name}`);
      this.#all.set(`${account} ${name}`, known);
      this.#index(known.placed.stream, known.config);
    } else if (former?.group === group) {
      // The check above matters because another stream may have taken the name by now.
      this.#all.delete(before);
      this.#index(former, null);
    }
    if (known === null) {
      this.#keys.delete(group);
    }
  }
}

/** The stream and its mirrors. */
export function alternatesOf(
  state: MetaState | null,
  all: Iterable<KnownStream>,
  account: string,
  stream: string,
): readonly StreamAlternate[] {
  return [...all]
    .filter(({ placed }) => placed.stream.account === account)
    .filter(({ config: { name, mirror } }) => name === stream || mirror?.name === stream)
    .map(({ placed, config }) => {
      const [replica] = placed.replicas;
      const server = replica === undefined ? undefined : state?.servers.get(peerOf(replica));
      return { name: config.name, cluster: server?.cluster ?? "" };
    });
}
