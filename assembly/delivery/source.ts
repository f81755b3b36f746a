// Records where the message that is being delivered came from.

import { Slot } from "../connection/slot";
import { QueueName } from "../subject/queue-name";
import { Match } from "../subject/subject-table";
import { KIND_CLIENT, KIND_GATEWAY, KIND_HUB, KIND_ROUTE } from "./hops";
import { message } from "./message";

/**
 * The source of the current message. The queue groups that a link named are marked in
 * `QueueName.namedBy`.
 */
@unmanaged
export class Source {
  kind: u32;
  /** The cluster of the leaf node where the message originated. It is never sent back there. */
  cluster: QueueName | null;
  /** A route reported that the message came from a leaf node, whose cluster may be unknown here. */
  isOfFarLeaf: u32;
  /** The hub that it came from, if an import or a mapping of this server has changed it since. */
  hub: Slot | null;
  /** The message's match if it was rerouted (see `rerouted`), otherwise null. */
  reroutedTo: Match | null;
  /** The message has the origin `returnedResponse`. */
  isReturned: u32;
  /** Another server of the cluster sends it to the hub: see `returnToHub`. */
  skipsHub: u32;
  /** A sequence number, incremented for each message from a link. */
  count: u32;
  // The link subscriptions chosen to receive the message.
  chosen: usize;
  capacity: u32;
  chosenCount: u32;
}

export const source: Source = changetype<Source>(memory.data(offsetof<Source>()));

/**
 * Whether service imports apply to the current message. They apply once per cluster, on the server
 * where the message enters it. A hub sends to every server of a leaf cluster, and names the import
 * group to one of them.
 */
export function appliesImports(): bool {
  if (source.kind == KIND_HUB) {
    const origin = message.origin;
    const group: QueueName | null = origin == null ? null : origin.importGroup;
    return group == null || group.namedBy == source.count;
  }
  return source.kind != KIND_ROUTE && source.kind != KIND_GATEWAY;
}

/**
 * Until `endSource`, the message is one from this hub that an import or a mapping has changed. It
 * is delivered like a local publish, except that it does not return to the hub, nor go to servers
 * that have their own copy.
 */
export function beginChangedFromHub(hub: Slot): void {
  source.kind = KIND_CLIENT;
  source.cluster = hub.cluster;
  source.hub = hub;
}

export function endSource(): void {
  source.kind = KIND_CLIENT;
  source.cluster = null;
  source.hub = null;
}

export function isFromLink(): bool {
  return source.kind != KIND_CLIENT;
}
