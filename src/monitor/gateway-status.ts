// Collects gateway status for monitoring: the inbound and outbound connections, and each account's remote interest.

import type { Broker } from "../broker/broker.ts";
import type { GatewaySession } from "../links/gateway/gateway-session.ts";
import type { Gateways } from "../links/gateways.ts";
import type { AccountInterest, GatewayRecord, GatewaysView } from "./server-view.ts";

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
        : accounts()
            .filter((one) => account === "" || one === account)
            .map((one) => ({ name: one, subscriptions: [] })),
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

function interestOf(
  { connection }: GatewaySession,
  broker: Broker,
  wanted: string,
): readonly AccountInterest[] {
  const all = broker.fabric.subscriptionsOf(connection.slot).filter(({ isShadow }) => !isShadow);
  return [...Map.groupBy(all, ({ account }) => broker.nameOf(account) ?? "")]
    .filter(([name]) => wanted === "" || name === wanted)
    .map(([name, subscriptions]) => ({ name, subscriptions }));
}
