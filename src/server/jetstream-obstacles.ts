// Predicts, for `config check`, the account settings with which JetStream refuses to start.

import { failureOf } from "../base/server-error.ts";
import { friendlyBytes } from "../config/syntax/quantity.ts";
import { reservationError } from "../jetstream/public/settings.ts";
import {
  accountLimitsOf,
  defaultMaxStore,
  engineSettingsOf,
  maxStoreOf,
  systemAccountProblem,
} from "./jetstream-settings.ts";
import type { Server } from "./server.ts";
import { storeLocationOf } from "./store-location.ts";

export interface JetStreamObstacle {
  /** A warning depends on this machine, which may not be the one that runs the server. */
  readonly severity: "error" | "warning";
  readonly account: string;
  readonly reason: string;
}

export function* jetStreamObstacles(server: Server): Iterable<JetStreamObstacle> {
  const { options, accounts, jetStream } = server;
  if (!options.jetStream.isEnabled) {
    return;
  }
  const reason = systemAccountProblem(accounts);
  if (reason !== null) {
    yield { severity: "error", account: accounts.system?.name ?? "", reason };
  }
  if (!jetStream.hasReplicas && options.operatorMode === null) {
    yield* excessiveLimits(server);
  }
}

function* excessiveLimits(server: Server): Iterable<JetStreamObstacle> {
  const { options, accounts, broker } = server;
  const enabled = [...accounts.all].flatMap(({ name, options: { jetStream } }) =>
    jetStream === null ? [] : [{ name, jetStream }],
  );
  const limits = enabled.map(({ jetStream }) => accountLimitsOf(jetStream));
  const settings = engineSettingsOf(options, expectedMaxStore(server), broker.memory);
  for (const [storage, field, key] of [
    ["memory", "maxMemory", "max_mem"],
    ["file", "maxStore", "max_file"],
  ] as const) {
    const max = { memory: Infinity, file: Infinity, [storage]: settings[field] };
    const error = reservationError({ reserved: { memory: 0, file: 0 }, max }, limits);
    if (error !== null) {
      const { name, jetStream } = enabled.reduce((one, other) =>
        other.jetStream[field] > one.jetStream[field] ? other : one,
      );
      const isDefault = options.jetStream[field] === null;
      const limit = `${friendlyBytes(settings[field])}${isDefault ? " (the default on this machine)" : ""}`;
      yield {
        severity: isDefault ? "warning" : "error",
        account: name,
        reason: `JetStream cannot start (${error.description}): the ${key} of all accounts together exceeds the server's ${limit}; account "${name}" has ${friendlyBytes(jetStream[field])}`,
      };
    }
  }
}

/**
 * A store that does not exist yet will be on the volume of its nearest parent. Returns Infinity if
 * that cannot be read.
 */
function expectedMaxStore({ options, host }: Server): number {
  const { jetStream } = options;
  let bytes = Infinity;
  failureOf(() => {
    const { path } = storeLocationOf(options, host);
    let nearest = path;
    while (nearest.includes("/") && !host.disk.exists(nearest)) {
      nearest = nearest.slice(0, nearest.lastIndexOf("/"));
    }
    bytes =
      nearest === path
        ? maxStoreOf(jetStream, path, host)
        : defaultMaxStore(host.disk.space(nearest || "/").free);
  });
  return bytes;
}
