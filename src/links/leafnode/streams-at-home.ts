// Streams have one home: what concerns them crosses a leaf node's link only by the name of their domain. Where one side has
// none and says that it is of the other's domain, or the leaf node extends the JetStream of its hub, clients use those of the other:
// they ask by way of the system account.

import type { Extension } from "./stream-extension.ts";

/** Requests to streams, and what key-value and object stores keep. */
const ofAccounts: readonly string[] = ["$JS.API.>", "$KV.>", "$OBJ.>"];
/** Servers of one cluster agree on their streams by these. */
const ofClusters: readonly string[] = ["$JSC.>", "$NRG.>", "$MIDGE.>"];

export interface StreamsLinked {
  readonly isSystem: boolean;
  /** The account has its streams on the other side, which knows no domain. */
  readonly areThere: boolean;
  /** Of this server, which may be without streams; "" is none. */
  readonly domain: string;
  readonly areHere: boolean;
  /** The configuration lets those of one domain be used on both sides. */
  readonly maybeShared: boolean;
  /** Requests that go by way of the system account. */
  readonly relayed: readonly string[];
}

export interface RemoteStreams {
  readonly domain: string;
  /** Null: it does not say. */
  readonly areThere: boolean | null;
  readonly extension: Extension;
}

/** Whether one side uses the streams of the other. */
export function areShared(own: StreamsLinked, beyond: RemoteStreams): boolean {
  const isOneSided = !(own.areHere && beyond.areThere);
  return (
    beyond.extension === "extended" ||
    (own.maybeShared && own.domain === beyond.domain && isOneSided)
  );
}

/** Of shared streams: the other side has none. */
function keepsAll({ areHere }: StreamsLinked, { extension }: RemoteStreams): boolean {
  return areHere && extension !== "extended";
}

/** What neither side may send to the other. */
export function deniedBothWays(own: StreamsLinked, beyond: RemoteStreams): readonly string[] {
  const isShared = areShared(own, beyond);
  if (own.isSystem) {
    const ofShared = keepsAll(own, beyond) ? ofClusters : [];
    return isShared ? ofShared : [...ofClusters, ...ofAccounts];
  }
  return own.areThere ? [] : isShared ? own.relayed : ofAccounts;
}

/** What only this side may not send: our own domain is nowhere else. */
export function deniedOutgoing(own: StreamsLinked, beyond: RemoteStreams): readonly string[] {
  const { domain, areHere, areThere } = own;
  if (areShared(own, beyond)) {
    return own.isSystem && keepsAll(own, beyond) ? ofAccounts : [];
  }
  return !areHere || domain === "" || areThere ? [] : [`$JS.${domain}.API.>`];
}
