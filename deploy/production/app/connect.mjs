// Connects a backend program with the addresses, CA and login in its environment.

import { connect } from "@nats-io/transport-node";

export function connectFromEnvironment() {
  const { NATS_URL, NATS_CA, NATS_USER, NATS_PASSWORD } = process.env;
  const servers = NATS_URL.split(",");
  return connect({
    servers,
    // Without `host`, nats.js expects the name "localhost" when it dials an IP address.
    tls: { caFile: NATS_CA, host: new URL(servers[0]).hostname },
    user: NATS_USER,
    pass: NATS_PASSWORD,
    // The user may subscribe only to inboxes with this prefix.
    inboxPrefix: `_INBOX.${NATS_USER}`,
    maxReconnectAttempts: -1,
    pingInterval: 10_000,
  });
}
