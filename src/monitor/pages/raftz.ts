// /raftz: the groups in which this server decides with others.

import { sortedMap } from "../../base/go-json.ts";
import type { ServerView } from "../server-view.ts";

export const noRaftNodes = "No Raft nodes registered";

/** By account, then by name; "" is any group, and the system account. Null: the server is alone. */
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
