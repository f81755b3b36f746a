// Connects message tracing to the imports and connections of one broker.

import type { AccountRegistry } from "../../accounts/account-registry.ts";
import type { Clock } from "../../ports/clock.ts";
import type { ConnectionRegistry } from "../connection/connection-registry.ts";
import type { AccountImports } from "../imports/account-imports.ts";
import type { InternalDelivery } from "../internal-client.ts";
import { MessageTraces } from "./message-trace.ts";
import { connectionKind } from "./trace-record.ts";

export interface TraceDeps {
  readonly internalDelivery: InternalDelivery;
  readonly clock: Clock;
  readonly accounts: AccountRegistry;
  readonly connections: ConnectionRegistry;
  readonly imports: AccountImports;
}

export function openTraces(deps: TraceDeps): MessageTraces {
  const { internalDelivery, clock, accounts, connections, imports } = deps;
  const { fabric, random } = internalDelivery;
  return new MessageTraces(internalDelivery, {
    clock,
    deps: {
      fabric,
      random,
      receiverAt: (slot) => {
        const opened = connections.clientAt(slot);
        if (opened === undefined) {
          return null;
        }
        const { connection, session } = opened;
        const { name, account } = session.details;
        const { permissionSet, hasEcho } = session;
        const { cid } = connection;
        const traced = { kind: connectionKind.client, cid, name, account };
        return { connection: traced, permissionSet, hasEcho };
      },
      linkAt: (slot) => {
        const session = connections.at(slot)?.session;
        return session !== undefined && "remoteName" in session ? session : null;
      },
      shadowOf: (detail, exporter) => imports.shadowOf(detail, exporter),
      internalReceiverAt: (subscription) =>
        internalDelivery.internalReceivers?.get(subscription) ?? null,
      forwarderAt: (account, subscription) => imports.services.forwarderAt(account, subscription),
    },
    mappedSubject: (account, subject) => imports.mappedSubject(account, subject),
    routeTraced: (trace) => imports.services.routeTraced(trace),
    isSystemAccount: (account) => accounts.isSystem(account),
  });
}
