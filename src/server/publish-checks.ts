// Connects the broker to JetStream's checks of the publishes of restricted users. Each check is
// loaded for the first message that needs it, and then replaces its loader.

import type { Destination } from "../accounts/destinations.ts";
import type { Broker } from "../broker/broker.ts";
import type { RedirectGuard } from "../broker/imports/redirect-guard.ts";
import type { InspectionDeps } from "../jetstream/public/engine.ts";
import { loadEntryInspection, loadRedirectedRequests } from "../jetstream/public/on-demand.ts";
import type { Log } from "../ports/log.ts";

export function installPublishChecks(
  broker: Broker,
  log: Log,
  deps: Omit<
    InspectionDeps,
    "mayCrossLeafLink" | "hasHubInterest" | "hasBucketHubInterest" | "keysAtHubs"
  >,
): void {
  const { connections, fabric } = broker;
  const sessionsFor = ({ account, subject }: Destination) =>
    (account.isOpen ? fabric.match(account.index, subject) : []).map(
      ({ slot }) => connections.at(slot)?.session,
    );
  // The interest of a route or gateway may be that of a leaf node, unless a stream explains it and
  // the account has none.
  const mayCrossLeafLink = (destination: Destination): boolean => {
    const { account, subject } = destination;
    const kinds = new Set(sessionsFor(destination).map((session) => session?.kind));
    return (
      kinds.has("leafnode") ||
      ((kinds.has("route") || kinds.has("gateway")) &&
        account.serviceImportsOn(subject).length === 0 &&
        (account.remoteLeafnodes > 0 || !deps.isStored(destination)))
    );
  };
  // A message from a route never goes to a hub, so only this server's own links count.
  const hasHubInterest = (destination: Destination): boolean =>
    sessionsFor(destination).some((session) => session?.kind === "leafnode" && session.isMidgeHub);
  const hasBucketHubInterest = (destination: Destination): boolean =>
    sessionsFor(destination).some((session) => session?.kind === "leafnode" && session.isBucketHub);
  const keysAtHubs = (destination: Destination): readonly string[] =>
    sessionsFor(destination).flatMap((session) =>
      session?.kind === "leafnode" ? (session.keysAtHub?.(destination.subject) ?? []) : [],
    );
  const inspection = {
    ...deps,
    mayCrossLeafLink,
    hasHubInterest,
    hasBucketHubInterest,
    keysAtHubs,
  };
  broker.clients.isStored = deps.isStored;
  broker.clients.inspector = (...first) => {
    const { inspectForJetStream } = loadEntryInspection();
    broker.clients.inspector = (user, publish, account) =>
      inspectForJetStream(inspection, user, publish, account);
    return inspectForJetStream(inspection, ...first);
  };
  const { services } = broker.imports;
  const loadGuard = (): RedirectGuard => {
    services.guard = new (loadRedirectedRequests().RedirectedRequests)({
      ...deps,
      connections,
      log,
    });
    return services.guard;
  };
  services.guard = {
    applies: (origin, target, headers) => loadGuard().applies(origin, target, headers),
    permits: (redirect) => loadGuard().permits(redirect),
  };
}
