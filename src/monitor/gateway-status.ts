// Collects gateway status for monitoring: the inbound and outbound connections, and each account's remote interest.

import type { Broker } from "../broker/broker.ts";
import type { SubscriptionRecord } from "../broker/connection/connection-record.ts";
import type { GatewaySession } from "../links/gateway/gateway-session.ts";
import type { Gateways } from "../links/gateways.ts";
import type { SubscriptionDetail } from "../wasm/fabric.ts";
import type { AccountInterest, GatewayRecord, GatewaysView } from "./server-view.ts";

/** Number of a connection's subscriptions that are read in one batch. */
const listBatchSize = 4096;

export function gatewayStatus(
  gateways: Gateways,
  broker: Broker,
  accounts: () => readonly string[],
): GatewaysView {
  const { mesh, port, host, name } = gateways;
  const recordOf = (gateway: GatewaySession): GatewayRecord => ({
    connection: gateway.record(),
    cluster: gateway.cluster,
    serverId: gateway.info.serverId,
    isConfigured: gateway.isDialled && mesh.clusterNamed(gateway.cluster)?.isConfigured === true,
    interest: (account) =>
      gateway.isDialled
        ? interestOf(gateway, broker, account)
        : selectAccounts(accounts(), account),
  });
  return {
    name,
    host,
    port,
    outbound: mesh.outbound.map(recordOf),
    inbound: mesh.inbound.map(recordOf),
    urlsOf: (cluster) => mesh.clusterNamed(cluster)?.urls ?? [],
  };
}

function selectAccounts(names: readonly string[], wanted: string): readonly AccountInterest[] {
  return names
    .filter((name) => wanted === "" || name === wanted)
    .map((name) => ({ name, subscriptions: [] }));
}

function interestOf(
  { connection }: GatewaySession,
  broker: Broker,
  wanted: string,
): readonly AccountInterest[] {
  const found: Map<string, SubscriptionRecord[]> = new Map();
  let after: SubscriptionDetail | null = null;
  let listed = 0;
  let page: readonly SubscriptionDetail[];
  do {
    page = broker.fabric.subscriptionsOf(connection.slot, { after, listed, max: listBatchSize });
    for (const detail of page) {
      const name = broker.nameOf(detail.account) ?? "";
      if (wanted === "" || name === wanted) {
        const known = found.get(name) ?? [];
        known.push(detail);
        found.set(name, known);
      }
    }
    after = page.at(-1) ?? null;
    listed += page.length;
  } while (page.length === listBatchSize);
  return [...found].map(([name, subscriptions]) => ({ name, subscriptions }));
}
