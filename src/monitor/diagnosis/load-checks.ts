// Checks whether the event loop is saturated, and names the largest cause.

import { loggable } from "../../base/loggable.ts";
import { type LoadEntry, type Loadz, loadz } from "../pages/loadz.ts";
import type { ServerView } from "../server-view.ts";
import type { Finding } from "./diagnostic.ts";

/** From this share of busy time, messages queue up and latency rises steeply. */
const saturatedShare = 0.9;
/** An account, connection or stream is named if it has this part of the busy time. */
const minNamedPart = 0.25;

/**
 * The finding names the connections and streams of one account at most, because that account's
 * users see it.
 */
export function checkSaturation(view: ServerView): Finding | null {
  if (view.load().busy < saturatedShare) {
    return null;
  }
  const whole = loadz(view, { account: "", limit: 1 });
  const largest = (entries: readonly LoadEntry[]): LoadEntry | undefined =>
    entries.find(({ remainder, share }) => !remainder && share >= minNamedPart * whole.busy);
  const account = largest(whole.accounts);
  const part: Loadz = account ? loadz(view, { account: account.name, limit: 1 }) : whole;
  const [kind] = part.kinds.toSorted((a, b) => b.share - a.share).filter(isKind);
  const stream = account && largest(part.streams);
  const connection = largest(part.connections.filter((one) => one.account === account?.name));
  const causes = [
    kind && `${kind.remainder ? "unattributed work" : kind.name} (${percent(kind.share)})`,
    account && `in account '${account.name_tag ?? account.name}' (${percent(account.share)})`,
    stream && `on stream '${stream.name}' (${percent(stream.share)})`,
    connection && `by ${connectionText(connection)} (${percent(connection.share)})`,
  ].filter((text) => text !== undefined);
  return {
    check: "server_saturated",
    severity: "warning",
    subject: "event loop",
    ...(account && { account: account.name }),
    problem: loggable(
      `busy for ${percent(whole.busy)} of the last ${whole.window_seconds} seconds; the largest cause is ${causes.join(" ")}`,
    ),
    advice:
      "all clients are delayed: run midge top, then reduce that work, or move it to another server",
  };
}

/** "(other)" is several kinds. */
function isKind({ remainder, name }: LoadEntry): boolean {
  return !remainder || name !== "(other)";
}

function connectionText({ kind, cid, name, user, address, server }: LoadEntry): string {
  const details = Object.entries({ name, user, address, server })
    .filter(([, value]) => value)
    .map(([label, value]) => `${label} ${JSON.stringify(value)}`);
  return [cid === undefined ? `an ${kind} client` : `connection ${cid}`, ...details].join(", ");
}

function percent(share: number): string {
  return `${Math.round(share * 100)}%`;
}
