// Checks whether two servers with JetStream may be linked. Both must support Midge's replication,
// and a gateway also requires that they do not already belong to different meta groups.

import { goQuote } from "../formats/go-quote.ts";
import type { LinkInfo } from "../protocol/server-info.ts";

/**
 * Whether both have JetStream without being able to replicate. If linked, both would answer the
 * same requests and store the same messages.
 */
export function haveOwnStores(one: LinkInfo, other: LinkInfo): boolean {
  return one.jetstream && other.jetstream && !(one.hasReplicas && other.hasReplicas);
}

export function bothStore(other: string): string {
  const both = `JetStream is enabled on this server and on ${goQuote(other)}, but they cannot replicate each other's streams`;
  return `${both}: disable JetStream on one of them, or connect them as leaf node and hub`;
}

/** Whether each server has a meta group, and the groups differ. */
export function areRivalGroups(one: string, other: string): boolean {
  return one !== "" && other !== "" && one !== other;
}

/** Returns the reason why a gateway to the other server is not possible, or null. */
export function gatewayStoreConflict(other: LinkInfo, own: LinkInfo): string | null {
  if (haveOwnStores(other, own)) {
    return bothStore(other.serverName);
  }
  const groups = [own.streamGroup, other.streamGroup];
  if (!areRivalGroups(own.streamGroup, other.streamGroup)) {
    return null;
  }
  if (own.isGroupEmpty || other.isGroupEmpty) {
    return `This server and ${goQuote(other.serverName)} belong to different meta groups (${groups.join(", ")}); the gateway connects when the group without streams has dissolved`;
  }
  const two = `The streams of this server and those of ${goQuote(other.serverName)} belong to different clusters (${groups.join(", ")}), which are never merged`;
  return `${two}: empty the store directories of one cluster, or connect the clusters as leaf node and hub`;
}
