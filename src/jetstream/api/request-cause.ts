// Determines what the time of an API request is charged to: its operation, its stream, and the
// client that sent it, which may be connected to another server.

import type { LoadCause, LoadClient, LoadStream } from "../../base/load-cause.ts";
import type { ClientInfo } from "../../broker/imports/request-info.ts";
import type { ApiAccount } from "./api-context.ts";

export interface CausedRequest {
  readonly serverId: string;
  readonly account: ApiAccount;
  readonly kind: string;
  /** "" if the request concerns no stream. */
  readonly stream: string;
  /** The client of a request that has come through an import or from another server. */
  readonly relayedFor: ClientInfo | null;
}

/** `sender` is the connection that the request arrived on. */
export function requestCause(request: CausedRequest, sender: LoadClient | null): LoadCause {
  const { serverId, kind, relayedFor } = request;
  const client = relayedFor?.id === undefined ? sender : relayedClient(serverId, relayedFor);
  return { kind, client, stream: streamOf(request) };
}

/** The stream need not be on this server, or exist yet. */
function streamOf({ serverId, account, stream: name }: CausedRequest): LoadStream | null {
  if (name === "") {
    return null;
  }
  const local = account.stream(name)?.access.load;
  return (
    local ?? { serverId, account: account.name, name, key: `${serverId} ${account.name} ${name}` }
  );
}

function relayedClient(serverId: string, info: ClientInfo): LoadClient {
  const { acc: account = "", id: cid = 0, name = "", user = "", host = "", server } = info;
  const kind = info.client_type === "mqtt" ? "MQTT" : (info.kind ?? "Client");
  return {
    serverId,
    account,
    key: `${serverId} ${cid} ${server} ${account}`,
    describe: () => ({ kind, name, cid, user, address: host, server }),
  };
}
