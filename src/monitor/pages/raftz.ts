// Renders /raftz: the Raft groups that this server is a member of.

import { sortedMap } from "../../formats/go-json.ts";
import type { ServerView } from "../server-view.ts";

export const noRaftNodes = "No Raft nodes registered";

/** Keyed by account, then by group name. "" selects the system account, or all groups. Returns null on a standalone server. */
export function raftz(view: ServerView, account: string, group: string): object | null {
  const cluster = view.jetStream()?.context.cluster ?? null;
  const owner = account === "" ? (view.systemAccount() ?? "") : account;
  if (cluster === null) {
    return null;
  }
  const groups = Object.entries(cluster.status.groups(owner)).filter(
    ([name]) => group === "" || name === group,
  );
  return groups.length > 0 ? { [owner]: sortedMap(Object.fromEntries(groups)) } : {};
}
