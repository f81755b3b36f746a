// Declares the checks of a running server, which the doctor command, the dashboard and the metrics
// share. Tests require that deploy/alerts.yaml and the manual agree with this table.

export interface Check {
  /**
   * Determines the account whose users see a finding. The text of a finding that has an account
   * must name nothing of another account.
   * - `asset`: the account of the finding's stream or consumer.
   * - `named`: the account that the check has set, in `account` or `asset`. The check's other
   *   findings are about a server.
   * - `server`: no account, whatever the finding contains.
   */
  readonly account: "asset" | "named" | "server";
  /**
   * The rule in deploy/alerts.yaml that reports the findings, or one for each severity. A check
   * with "MidgeOtherFinding" needs no change to that file.
   */
  readonly alert: Alert | { readonly error: Alert; readonly warning: Alert };
  /** The check's entry in the table of docs/monitoring.md, without its links. */
  readonly meaning: string;
}

/** The name of an alert rule, or null for none. */
type Alert = string | null;

/** The names are label values in /metrics, so they must not change. */
const table = {
  server_down: {
    account: "server",
    alert: "MidgeServerDown",
    meaning:
      "An unreachable server. One outside the meta group stays listed for a day. A refused copy or a removed peer is not listed after it stops.",
  },
  server_unchecked: {
    account: "named",
    alert: "MidgeOtherFinding",
    meaning: "A running server that sent no report.",
  },
  mixed_versions: {
    account: "named",
    alert: "MidgeOtherFinding",
    meaning: "Different releases or commits, or a server that is refused as too old.",
  },
  missing_link: {
    account: "server",
    alert: "MidgeMissingLink",
    meaning:
      "A missing route or gateway to a running server, and two running servers that cannot reach each other.",
  },
  health: {
    account: "named",
    alert: "MidgeUnhealthy",
    meaning: "Any other error of `/healthz`.",
  },
  certificate: {
    account: "server",
    alert: "MidgeCertificateExpiring",
    meaning: "A listener's certificate that expires within 14 days.",
  },
  certificate_usage: {
    account: "server",
    alert: "MidgeOtherFinding",
    meaning: "A route, gateway or leaf node remote whose certificate lacks `clientAuth`.",
  },
  connection_limit: {
    account: "server",
    alert: "MidgeOtherFinding",
    meaning: "More than 90% of `max_connections`.",
  },
  slow_consumers: {
    account: "server",
    alert: null,
    meaning: "Slow consumers since startup.",
  },
  publishers_paced: {
    account: "named",
    alert: "MidgeOtherFinding",
    meaning: "A slow receiver that has stalled a publisher for most of ten seconds.",
  },
  no_authentication: {
    account: "server",
    alert: "MidgeOtherFinding",
    meaning: "Network listeners that need no credentials.",
  },
  storage_limit: {
    account: "named",
    alert: "MidgeOtherFinding",
    meaning: "More than 90% of a server's or account's storage limit.",
  },
  memory_limit: {
    account: "server",
    alert: "MidgeOtherFinding",
    meaning: "More than 80% of the memory budget.",
  },
  stream_no_quorum: {
    account: "asset",
    alert: "MidgeStreamWithoutQuorum",
    meaning: "A stream without a leader or quorum.",
  },
  stream_limit: {
    account: "asset",
    alert: "MidgeOtherFinding",
    meaning: "More than 90% of a limit at which a stream rejects messages.",
  },
  stream_origin: {
    account: "asset",
    alert: "MidgeOtherFinding",
    meaning:
      "A mirror or source that has failed, has been silent for 30 seconds, or has not reduced its lag for a minute. Also one that may have repeated messages, and a mirror that has undone messages or other sequences than its origin.",
  },
  metadata_ignored: {
    account: "asset",
    alert: "MidgeOtherFinding",
    meaning:
      "A `midge.*` metadata key of a stream or consumer that has no effect, with the nearest valid key. The log has the same warning.",
  },
  tier_unavailable: {
    account: "named",
    alert: "MidgeTieredStorageStalled",
    meaning: "Failing requests to the bucket.",
  },
  tier_limit: {
    account: "asset",
    alert: "MidgeTieredStorageStalled",
    meaning: "Uploads that are paused at `max_remote_bytes`.",
  },
  tier_lagging: {
    account: "asset",
    alert: "MidgeTieredStorageStalled",
    meaning: "Uploads that are a minute later than `max_upload_delay`.",
  },
  tier_damaged: {
    account: "asset",
    alert: "MidgeRemoteObjectDamaged",
    meaning: "Missing or corrupt objects.",
  },
  tier_ignored: {
    account: "asset",
    alert: "MidgeTieredStorageStalled",
    meaning:
      "Invalid tier settings that an older release stored. `midge.tier.status.ignored` says what to correct.",
  },
  tier_forked: {
    account: "asset",
    alert: "MidgeTieredStreamForked",
    meaning: "Another copy of a stream in the bucket.",
  },
  replica_down: {
    account: "asset",
    alert: "MidgeReplicaBehind",
    meaning: "A replica that is unreachable.",
  },
  replica_lagging: {
    account: "named",
    alert: "MidgeReplicaBehind",
    meaning: "A replica that is catching up, stalled, or behind by a second or by 1,000 entries.",
  },
  replica_damaged: {
    account: "named",
    alert: "MidgeReplicaDamaged",
    meaning: "Lost or repaired messages, unreadable files and write errors.",
  },
  replica_diverged: {
    account: "named",
    alert: "MidgeOtherFinding",
    meaning:
      "A replica that contradicted its leader after a restore, and where its data was set aside.",
  },
  consumer_offline: {
    account: "named",
    alert: "MidgeConsumerStuck",
    meaning: "A consumer that could not be recovered.",
  },
  consumer_stalled: {
    account: "asset",
    alert: "MidgeConsumerStuck",
    meaning:
      "A consumer at `max_ack_pending` that has had no acknowledgement for `ack_wait` (at least 2 seconds), while its oldest message is overdue or has been delivered three times. Also a mirror or source that has kept a work queue or interest stream waiting for a minute.",
  },
  consumer_redelivering: {
    account: "asset",
    alert: null,
    meaning: "Redelivered messages.",
  },
  consumer_idle: {
    account: "asset",
    alert: "MidgeConsumerStuck",
    meaning: "Pending messages that no client has requested for 10 minutes.",
  },
  consumer_missed: {
    account: "asset",
    alert: "MidgeConsumerMissedMessages",
    meaning:
      "A durable consumer that has missed messages in the last hour because of a stream limit.",
  },
  consumer_near_limit: {
    account: "asset",
    alert: "MidgeConsumerNearLimit",
    meaning: "A durable consumer whose oldest unfinished message has used 80% of a stream limit.",
  },
  message_too_large: {
    account: "asset",
    alert: "MidgeConsumerStuck",
    meaning:
      "A message that blocks a consumer, because it is larger than the `max_bytes` of the pull requests.",
  },
  dead_letters_waiting: {
    account: "asset",
    alert: "MidgeOtherFinding",
    meaning: "Dead letters that cannot be stored.",
  },
  keys_blocked: {
    account: "asset",
    alert: "MidgeConsumerStuck",
    meaning: "A key that a failed message blocks.",
  },
  key_stuck: {
    account: "asset",
    alert: "MidgeConsumerStuck",
    meaning: "A key whose messages have waited for a minute.",
  },
  key_order_limit: {
    account: "asset",
    alert: "MidgeConsumerStuck",
    meaning: "A key-ordered or fair consumer that has reached a limit.",
  },
  mqtt_drops: {
    account: "named",
    alert: "MidgeOtherFinding",
    meaning: "Messages dropped from a full MQTT session.",
  },
  hub_disconnected: {
    account: "named",
    alert: "MidgeHubDisconnected",
    meaning: "A leaf node remote that is not connected.",
  },
  file_descriptors: {
    account: "server",
    alert: { error: "MidgeLimitReached", warning: null },
    meaning: "Rejections by the limit on open files.",
  },
  connections_rejected: {
    account: "named",
    alert: { error: "MidgeLimitReached", warning: "MidgeClientsRejected" },
    meaning:
      "Rejections by `max_connections`, `max_leafnodes`, `connection_rate_limit`, or a timeout of an auth callout, resolver or bcrypt.",
  },
  subscriptions_rejected: {
    account: "named",
    alert: { error: "MidgeLimitReached", warning: "MidgeClientsRejected" },
    meaning: "Rejections by `max_subscriptions`.",
  },
  publishes_rejected: {
    account: "named",
    alert: { error: "MidgeLimitReached", warning: "MidgeClientsRejected" },
    meaning:
      "Rejections by a size, buffer or storage limit, or a full stream with `discard: new`, but not by `discard_new_per_subject`, duplicates or wrong expected sequences.",
  },
  requests_rejected: {
    account: "named",
    alert: { error: "MidgeLimitReached", warning: "MidgeClientsRejected" },
    meaning:
      "Rejections by `max_streams`, `max_consumers`, too little storage for a stream, or a consumer's `max_waiting`, `max_batch`, `max_bytes` or `max_expires`.",
  },
  access_denied: {
    account: "named",
    alert: { error: null, warning: "MidgeClientsRejected" },
    meaning: "Five or more failed logins, permission checks or TLS handshakes.",
  },
  clients_throttled: {
    account: "named",
    alert: "MidgeOtherFinding",
    meaning: "Clients that have reached a rate limit.",
  },
  oidc_keys: {
    account: "server",
    alert: "MidgeOtherFinding",
    meaning: "An OIDC issuer whose keys cannot be loaded.",
  },
  account_jwt: {
    account: "named",
    alert: "MidgeOtherFinding",
    meaning:
      "An account that was needed but whose JWT cannot be loaded. An expired JWT is a warning.",
  },
  jetstream_stopped: {
    account: "server",
    alert: "MidgeOtherFinding",
    meaning: "A reachable server whose JetStream has stopped.",
  },
  meta_no_quorum: {
    account: "server",
    alert: "MidgeOtherFinding",
    meaning: "A quorum of the meta group that has lost its disks.",
  },
  duplicate_peer: {
    account: "server",
    alert: "MidgeOtherFinding",
    meaning: "A server that runs on a copy of another's store.",
  },
  wrong_store: {
    account: "named",
    alert: "MidgeOtherFinding",
    meaning:
      "A server that runs without its volume, or on another one, or linked clusters with separate meta groups, or a leaf node server that cannot reach its meta group.",
  },
  name_lookup: {
    account: "server",
    alert: "MidgeOtherFinding",
    meaning:
      "A host name in `routes` that does not resolve. It is only a note while no server is missing.",
  },
  clock_skew: {
    account: "server",
    alert: "MidgeOtherFinding",
    meaning: "A server whose clock differs from the others' by more than 10 seconds.",
  },
  disk_space: {
    account: "named",
    alert: "MidgeOtherFinding",
    meaning: "A store's volume that is full or almost full, or a replica that waits for space.",
  },
  disk_slow: {
    account: "server",
    alert: "MidgeOtherFinding",
    meaning:
      "A disk that hangs, is much slower than the other servers', or needs half a second for a sync.",
  },
  set_aside: {
    account: "server",
    alert: "MidgeOtherFinding",
    meaning:
      "The size of the data in `jetstream-cluster/aside`. Delete it when you no longer need it.",
  },
  definitions_pending: {
    account: "server",
    alert: "MidgeOtherFinding",
    meaning:
      "A member of a cluster that cannot create its definitions yet, and what it is waiting for.",
  },
  server_saturated: {
    account: "named",
    alert: "MidgeServerSaturated",
    meaning:
      "An event loop that was busy for 90% of the last ten seconds, and the largest cause. The log has the same warning, once a minute.",
  },
  reload_failed: {
    account: "server",
    alert: "MidgeReloadFailed",
    meaning: "A server whose last reload was rejected.",
  },
  retries_block_consumer: {
    account: "asset",
    alert: "MidgeConsumerBlockedByRetries",
    meaning: "Delayed retries that fill `max_ack_pending` while other messages wait.",
  },
  replicas_share_host: {
    account: "asset",
    alert: "MidgeReplicasShareHost",
    meaning: "A stream with several replicas on one host, although another host has room.",
  },
} as const;

export type CheckName = keyof typeof table;

export const checks: Readonly<Record<CheckName, Check>> = table;

export const checkNames: readonly CheckName[] = Object.keys(table) as CheckName[];
