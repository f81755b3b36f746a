// Names the consumers of a stream's sources, and compares the stored names with the wanted ones. A
// durable consumer that is left behind keeps an interest stream from ever removing a message.

import { bytesAsLatin1 } from "../../../base/latin1-text.ts";
import type { StreamSourceConfig } from "../config/stream-config.ts";
import {
  type HashOf,
  nameInHeaders,
  namesStream,
  natsIndexName,
  originInName,
} from "./source-header.ts";
import { placeholderName } from "./source-request.ts";
import type { Position } from "./stored-position.ts";

export interface ConsumerNaming {
  /** See `readerId` and `natsReaderId`. */
  readonly id: string;
  readonly natsId: string;
  readonly hashOf: HashOf;
}

export interface ComparedSource {
  readonly config: StreamSourceConfig;
  readonly indexName: string;
  /** No other source names a stream of the same name. */
  readonly isOnly: boolean;
  readonly own: Position | undefined;
}

export interface ConsumerChange {
  /** The consumer that the source uses. */
  readonly name: string;
  /** A consumer of that name may have the filters and the position from before an edit. */
  readonly isStale: boolean;
  /** The index names of the removed positions whose durable consumers this one replaces. */
  readonly predecessors: readonly string[];
  /** The consumers to delete afterwards, unless another source uses them. */
  readonly obsolete: readonly string[];
}

/**
 * A running source keeps its stored name. Otherwise an only source gets a name that does not depend
 * on its filters. For ASCII, the name is the one that nats-server uses, so that an imported stream
 * takes over its durable consumer on the origin.
 */
export function compareConsumers(
  { config, indexName, isOnly, own }: ComparedSource,
  removed: ReadonlyMap<string, Position>,
  { id, natsId, hashOf }: ConsumerNaming,
): ConsumerChange {
  if (config.consumer !== null) {
    return { name: config.consumer.name, isStale: false, predecessors: [], obsolete: [] };
  }
  const nameOf = (base: string, index: string, only: boolean): string =>
    `JS_SRC_${hashOf(only ? base : `${base} ${index}`)}`;
  const derived = (index: string, only: boolean): string =>
    nameOf(hashOf(id), bytesAsLatin1(index), only);
  // Earlier releases stored no name, and theirs changed with the number of sources. After a restore
  // in another account or domain, the stored name belongs to the stream that was backed up.
  const storedFor = (index: string, { consumer }: Position): readonly string[] => {
    const possible = [derived(index, true), derived(index, false)];
    return possible.includes(consumer) ? [consumer] : possible;
  };
  const keepsName = own?.isRemoved === false && storedFor(indexName, own).includes(own.consumer);
  const name = keepsName ? own.consumer : derived(indexName, isOnly);
  const predecessors: string[] = [];
  const replaced: string[] = [];
  let isStale = false;
  removed.forEach((position, index) => {
    if (
      !position.isDurable ||
      !namesStream(index, config.name) ||
      originInName(index) !== nameInHeaders(index)
    ) {
      return;
    }
    const names = storedFor(index, position);
    const isSameOrigin = nameInHeaders(index) === nameInHeaders(indexName);
    // Another API prefix may lead to the same stream, as after its domain was renamed.
    if (isSameOrigin || names.includes(name)) {
      predecessors.push(index);
      isStale ||= names.includes(name);
      replaced.push(...(isSameOrigin ? names : [name]));
    }
  });
  const obsolete = [
    ...replaced.flatMap((one) => [one, placeholderName(one)]),
    ...(own === undefined ? [] : storedFor(indexName, own)),
    // Releases before 1.0 did not hash the id first.
    nameOf(id, bytesAsLatin1(indexName), isOnly),
    nameOf(hashOf(natsId), natsIndexName(config, hashOf), isOnly),
  ];
  return { name, isStale, predecessors, obsolete: obsolete.filter((one) => one !== name) };
}
