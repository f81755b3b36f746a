// Formats the label of a connection in log messages: its remote address, its ID, and the client
// details known to its session.

import { bracketed } from "../../formats/address.ts";
import { goQuote } from "../../formats/go-quote.ts";
import type { Log } from "../../ports/log.ts";
import type { Socket } from "../../ports/network.ts";
import type { ClosedReason } from "../../protocol/closed-reason.ts";
import type { ConnectionOrigin } from "./connection-origin.ts";
import type { ConnectionSession, SessionKind } from "./connection-session.ts";

/** For each session kind, the log names of its connection ID and of the kind. */
const namesOf: Readonly<Record<SessionKind, { readonly id: string; readonly kind: string }>> = {
  client: { id: "cid", kind: "Client" },
  mqtt: { id: "mid", kind: "Client" },
  route: { id: "rid", kind: "Router" },
  gateway: { id: "gid", kind: "Gateway" },
  leafnode: { id: "lid", kind: "Leafnode" },
};

interface Endpoint {
  readonly cid: number;
  readonly host: string;
  readonly port: number;
  readonly kind: Socket["kind"];
  readonly origin: ConnectionOrigin | null;
}

interface Closing {
  readonly connection: { readonly label: string };
  /** Only a link has a remote name. */
  readonly session: { readonly kind: SessionKind; readonly remoteName?: string };
}

/** Links to other servers are logged at notice level, clients at debug level. */
export function logClosing(log: Log, { connection, session }: Closing, reason: ClosedReason): void {
  const { kind } = namesOf[session.kind];
  const { remoteName } = session;
  if (remoteName !== undefined) {
    // The remote name is untrusted, so quote it unless it is printable ASCII.
    const quotedName = /^[\x21-\x7e]*$/.test(remoteName) ? remoteName : goQuote(remoteName);
    const remoteSuffix = remoteName === "" ? "" : ` - Remote: ${quotedName}`;
    log.notice(`${connection.label} - ${kind} connection closed: ${reason}${remoteSuffix}`);
  } else if (log.isDebug) {
    log.debug(`${connection.label} - ${kind} connection closed: ${reason}`);
  }
}

export function connectionLabel(connection: Endpoint, session: ConnectionSession | null): string {
  const { cid, host, port, kind, origin } = connection;
  const sessionKind = session?.kind ?? "client";
  const forwarded = origin?.forwardedAddress ?? "";
  const before = forwarded === "" ? "" : `${bracketed(forwarded)}/`;
  const idName = kind === "websocket" && sessionKind === "client" ? "wid" : namesOf[sessionKind].id;
  return `${before}${bracketed(host)}:${port} - ${idName}:${cid}${session?.logSuffix ?? ""}`;
}
