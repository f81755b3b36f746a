// Decides which of two connections to the same server keeps a place in the pool. Both servers must reach the same
// decision: if each closed a different connection, both would be lost.

import type { LinkInfo } from "../link-info.ts";
import type { RouteSession } from "./route-session.ts";

/** True if `added` replaces `holder`, which has the place in the pool that `added` asks for. */
export function supersedes(added: RouteSession, holder: RouteSession, own: LinkInfo): boolean {
  if (added.isDialled) {
    // The other server has not been sent an INFO on it, so it can be closed without any effect there.
    return false;
  }
  const { meshVersion, serverId, routePoolSize, routeAccount } = added.info;
  if (holder.provenMillis === null) {
    // Both servers dialled at once. The connection dialled by the server with the lower id wins. nats-server and older
    // Midge versions always keep the connection that they dialled, so this server yields to them.
    return holder.isDialled && (meshVersion === 0 || serverId < own.serverId);
  }
  // The other server asks for a place only if that place is free on its side when it receives the greeting. If it had
  // confirmed the holder before then, it has lost the holder since.
  const asksAfterGreeting = meshVersion > 0 || (routePoolSize > 0 && routeAccount === "");
  return asksAfterGreeting && holder.provenMillis < added.connection.startMillis;
}
