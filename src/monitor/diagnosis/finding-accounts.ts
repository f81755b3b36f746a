// Determines the account of each finding. A user of an account is shown only that account's
// findings, so a finding without an account reaches no tenant.

import { globalAccountName } from "../../accounts/account-registry.ts";
import type { ServerView } from "../server-view.ts";
import type { CheckName, Finding } from "./diagnostic.ts";

/**
 * - `asset`: the account of the finding's stream or consumer.
 * - `named`: the account that the check has set, in `account` or `asset`. The check's other
 *   findings are about a server.
 * - `server`: no account, whatever the finding contains.
 */
export type AccountRule = "asset" | "named" | "server";

/** The text of a finding that has an account must name nothing of another account. */
export const accountRules: Readonly<Record<CheckName, AccountRule>> = {
  server_down: "server",
  server_unchecked: "named",
  mixed_versions: "named",
  missing_link: "server",
  health: "named",
  certificate: "server",
  certificate_usage: "server",
  connection_limit: "server",
  slow_consumers: "server",
  publishers_paced: "named",
  no_authentication: "server",
  storage_limit: "named",
  memory_limit: "server",
  stream_no_quorum: "asset",
  stream_limit: "asset",
  stream_origin: "asset",
  metadata_ignored: "asset",
  tier_unavailable: "named",
  tier_limit: "asset",
  tier_lagging: "asset",
  tier_damaged: "asset",
  tier_ignored: "asset",
  tier_forked: "asset",
  replica_down: "asset",
  replica_lagging: "named",
  replica_damaged: "named",
  replica_diverged: "named",
  consumer_offline: "named",
  consumer_stalled: "asset",
  consumer_redelivering: "asset",
  consumer_idle: "asset",
  consumer_missed: "asset",
  consumer_near_limit: "asset",
  dead_letters_waiting: "asset",
  keys_blocked: "asset",
  key_stuck: "asset",
  key_order_limit: "asset",
  mqtt_drops: "named",
  hub_disconnected: "named",
  file_descriptors: "server",
  connections_rejected: "named",
  subscriptions_rejected: "named",
  publishes_rejected: "named",
  requests_rejected: "named",
  access_denied: "named",
  clients_throttled: "named",
  oidc_keys: "server",
  account_jwt: "named",
  jetstream_stopped: "server",
  meta_no_quorum: "server",
  duplicate_peer: "server",
  wrong_store: "named",
  name_lookup: "server",
  clock_skew: "server",
  disk_space: "named",
  disk_slow: "server",
  set_aside: "server",
  definitions_pending: "server",
  server_saturated: "named",
  reload_failed: "server",
  retries_block_consumer: "asset",
  replicas_share_host: "asset",
};

/** Returns "" for a finding that has no account. */
export function accountOf({ check, account, asset }: Finding): string {
  const accounts = { asset: asset?.[0], named: asset?.[0] ?? account, server: "" };
  return accounts[accountRules[check]] ?? "";
}

/**
 * Without configured accounts, all users are in the global account, and they are the operators. The
 * dashboard of `--dev` logs in as such a user by itself.
 */
export function hasServersToItself(view: ServerView, account: string): boolean {
  return (
    account === globalAccountName &&
    view.accountNames().every((one) => one === account || one === view.systemAccount())
  );
}
