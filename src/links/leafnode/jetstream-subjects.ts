// Determines which JetStream subjects may cross a leaf node link. Normally only requests that name
// a domain do. If one side has no JetStream but names the other's domain, or the leaf node extends
// its hub's JetStream, clients use the other side's streams through requests relayed in the system
// account.

import type { Extension } from "./stream-extension.ts";

/** JetStream API requests, and the subjects of key-value and object stores. */
const ofAccounts: readonly string[] = ["$JS.API.>", "$KV.>", "$OBJ.>"];
/** The subjects on which the servers of a JetStream cluster coordinate. */
const ofClusters: readonly [string, ...string[]] = ["$JSC.>", "$NRG.>", "$MIDGE.>"];
/**
 * The same without `$MIDGE.IMPORT.>`, on which the servers of a nats-server cluster must agree
 * before they form a meta group.
 */
const ofFormedClusters: readonly string[] = [
  "$JSC.>",
  "$NRG.>",
  "$MIDGE.*",
  "$MIDGE.API.>",
  "$MIDGE.BATCHES.>",
  "$MIDGE.HOLD.>",
  "$MIDGE.IDENTITY.>",
  "$MIDGE.LEAFHOLD.>",
  "$MIDGE.META.>",
  "$MIDGE.MOVEHOLD.>",
  "$MIDGE.REPLICA.>",
  "$MIDGE.TAKEOVER.>",
];

/** The notices about stream leaders, which concern only servers joined by routes and gateways. */
const ofMeshes: readonly string[] = ["$MIDGE.HOLD.>", "$MIDGE.LEAFHOLD.>", "$MIDGE.TAKEOVER.>"];

export interface StreamsLinked {
  readonly isSystem: boolean;
  /** The account uses the peer's JetStream, which has no domain. */
  readonly areThere: boolean;
  /**
   * The account has no JetStream here, and `default_js_domain` sends its requests to a peer in this
   * server's domain.
   */
  readonly defaultsToOwnDomain?: boolean;
  /** This server's domain, which may be set without JetStream; "" if there is none. */
  readonly domain: string;
  readonly areHere: boolean;
  /** This server's own JetStream stores the account's MQTT sessions. */
  readonly storesMqtt?: boolean;
  /** The configuration allows both sides to share the streams of one domain. */
  readonly maybeShared: boolean;
  /** The requests that are relayed through the system account. */
  readonly relayed: readonly string[];
}

export interface RemoteStreams {
  readonly domain: string;
  /** Whether the peer has JetStream. Null if it does not say. */
  readonly areThere: boolean | null;
  readonly extension: Extension;
}

/** Whether one side uses the streams of the other. */
export function areShared(own: StreamsLinked, remote: RemoteStreams): boolean {
  const isOneSided = !(own.areHere && remote.areThere);
  return (
    remote.extension === "extended" ||
    (own.maybeShared && own.domain === remote.domain && isOneSided)
  );
}

/** For shared streams: whether they are all on this side, because the peer has no JetStream. */
function keepsAll({ areHere }: StreamsLinked, { extension }: RemoteStreams): boolean {
  return areHere && extension !== "extended";
}

/** The subjects that neither side may send to the other. */
export function deniedBothWays(own: StreamsLinked, remote: RemoteStreams): readonly string[] {
  const isShared = areShared(own, remote);
  if (own.isSystem) {
    const ofShared = keepsAll(own, remote) ? ofClusters : ofMeshes;
    const ofServers = remote.extension === "coming" ? ofFormedClusters : ofClusters;
    return isShared ? ofShared : [...ofServers, ...ofAccounts];
  }
  return own.areThere ? [] : isShared ? own.relayed : ofAccounts;
}

/**
 * A hub with a separate JetStream advertises the denials of the system user, followed by
 * `deniedBothWays`. Returns those of the user.
 */
export function deniedToUser(advertised: readonly string[]): readonly string[] {
  const end = advertised.lastIndexOf(ofClusters[0]);
  return end < 0 ? advertised : advertised.slice(0, end);
}

/** The subjects that only this side may not send, because its own domain is served nowhere else. */
export function deniedOutgoing(own: StreamsLinked, remote: RemoteStreams): readonly string[] {
  const { domain, areHere, areThere } = own;
  if (areShared(own, remote)) {
    return own.isSystem && keepsAll(own, remote) ? ofAccounts : [];
  }
  return !areHere || domain === "" || areThere || own.defaultsToOwnDomain
    ? []
    : [`$JS.${domain}.API.>`];
}
