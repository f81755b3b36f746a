// Decodes and indexes the streams in the meta group's state, wherever their replicas are.

import { peerOf } from "../../replication/replica-id.ts";
import type { StreamAlternate } from "../api/api-context.ts";
import { ConfigIndex } from "../assets/config-index.ts";
import type { MetaStream } from "../meta-group/meta-entry.ts";
import type { MetaState, PlacedStream } from "../meta-group/meta-state.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import {
  decodeStreamDescription,
  encodeStreamDescription,
  type StreamDescription,
} from "../stream/config/stream-config-json.ts";
import { reservedBytesOf } from "../stream/config/tier-config.ts";

/** A stream of the meta state, with its stored configuration decoded. */
export interface DecodedStream extends StreamDescription {
  readonly placed: PlacedStream;
}

// The meta state replaces these keys instead of changing them, so a cached value is never out of
// date.
const descriptionCache: WeakMap<Uint8Array, StreamDescription> = new WeakMap();
const streamCache: WeakMap<PlacedStream, DecodedStream> = new WeakMap();

/**
 * Decodes a stream's stored configuration. Returns null if a later release wrote it and this one
 * cannot read it.
 */
export function descriptionOf({ description }: MetaStream): StreamDescription | null {
  const cached = descriptionCache.get(description);
  if (cached !== undefined) {
    return cached;
  }
  const decoded = decodeStreamDescription(description);
  if (!decoded.ok) {
    return null;
  }
  descriptionCache.set(description, decoded.value);
  return decoded.value;
}

/** Returns null if `descriptionOf` does. */
export function decodedStream(placed: PlacedStream): DecodedStream | null {
  const cached = streamCache.get(placed);
  if (cached !== undefined) {
    return cached;
  }
  const description = descriptionOf(placed.stream);
  if (description === null) {
    return null;
  }
  const stream = { placed, ...description };
  streamCache.set(placed, stream);
  return stream;
}

/**
 * Indexes the streams of the meta state by name and by account. A change only marks its Raft group
 * as stale, and the next lookup indexes the stale groups again, so the cost of a change does not
 * grow with the number of streams.
 */
export class StreamIndex {
  /** Keyed by account and stream name, separated by a space. */
  readonly #byName: Map<string, DecodedStream> = new Map();
  readonly #byAccount: Map<string, ConfigIndex> = new Map();
  /** Maps each Raft group to its stream's key in `#byName`. */
  readonly #keyOfGroup: Map<string, string> = new Map();
  readonly #staleGroups: Set<string> = new Set();
  /** The state that the maps were built from. Installing a snapshot replaces the state object. */
  #indexedState: MetaState | null = null;
  /** The state that `noteChanges` was last called with. */
  #notedState: MetaState | null = null;

  /**
   * Call after each change of the meta state. Returns the changed groups, or null if the whole
   * state was replaced.
   */
  noteChanges(state: MetaState | null): Iterable<string> | null {
    const isReplaced = state !== this.#notedState;
    const changed = state?.changed ?? [];
    this.#notedState = state;
    this.#markStale(changed);
    return isReplaced ? null : changed;
  }

  /** All streams, keyed by account and stream name, separated by a space. */
  all(state: MetaState | null): ReadonlyMap<string, DecodedStream> {
    this.#refresh(state);
    return this.#byName;
  }

  ofAccount(state: MetaState | null, account: string): ConfigIndex {
    this.#refresh(state);
    return this.#byAccount.get(account) ?? new ConfigIndex();
  }

  #markStale(groups: Iterable<string>): void {
    for (const group of groups) {
      this.#staleGroups.add(group);
    }
  }

  #refresh(state: MetaState | null): void {
    if (state !== this.#indexedState) {
      this.#indexedState = state;
      this.#byName.clear();
      this.#byAccount.clear();
      this.#keyOfGroup.clear();
      this.#markStale(state?.streams.keys() ?? []);
    }
    if (this.#staleGroups.size === 0) {
      return;
    }
    for (const group of this.#staleGroups) {
      const placed = state?.streams.get(group);
      const stream = placed === undefined ? null : decodedStream(placed);
      if (stream === null) {
        this.#remove(group);
      } else {
        this.#add(group, stream);
      }
    }
    this.#staleGroups.clear();
  }

  #add(group: string, stream: DecodedStream): void {
    const { account, name } = stream.placed.stream;
    const key = `${account} ${name}`;
    this.#keyOfGroup.set(group, key);
    this.#byName.set(key, stream);
    this.#setConfig(stream.placed.stream, stream.config);
  }

  #remove(group: string): void {
    const key = this.#keyOfGroup.get(group) ?? "";
    const indexed = this.#byName.get(key)?.placed.stream;
    this.#keyOfGroup.delete(group);
    // A new stream, with another group, may have taken the name already.
    if (indexed?.group === group) {
      this.#byName.delete(key);
      this.#setConfig(indexed, null);
    }
  }

  /** A null `config` removes the stream from its account's index. */
  #setConfig({ account, name }: MetaStream, config: StreamConfig | null): void {
    const streams = this.#byAccount.get(account) ?? new ConfigIndex();
    streams.set(name, config);
    if (streams.configs.size === 0) {
      this.#byAccount.delete(account);
    } else {
      this.#byAccount.set(account, streams);
    }
  }
}

/** Builds the meta state's record of a stream with this configuration. */
export function metaStreamOf(
  { group, account, initialMembers }: Pick<MetaStream, "group" | "account" | "initialMembers">,
  { config, createdNanos }: StreamDescription,
): MetaStream {
  const description = encodeStreamDescription({ config, createdNanos });
  const [isInMemory, maxBytes] = [config.storage === "memory", reservedBytesOf(config)];
  return { group, account, name: config.name, initialMembers, isInMemory, maxBytes, description };
}

/** The stream and its mirrors. */
export function alternatesOf(
  state: MetaState | null,
  configs: ConfigIndex,
  account: string,
  stream: string,
): readonly StreamAlternate[] {
  // A mirror in another domain may have the name of its origin.
  const names = new Set([stream, ...configs.mirrorsOf(stream)]);
  return [...names]
    .filter((name) => configs.configs.has(name))
    .map((name) => {
      const replica = state?.find(account, name)?.replicas[0];
      const server = replica === undefined ? undefined : state?.servers.get(peerOf(replica));
      return { name, cluster: server?.cluster ?? "" };
    });
}
