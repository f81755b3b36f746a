// Keys whose effect another test shows. every-key.test.ts checks that the test exists, and that its
// file sets the key or the option field that the key is decoded into.

/**
 * `keys` as in a probe, the test file without "test/" and ".test.ts", and the beginning of the
 * test's name.
 */
export type Pointer = readonly [keys: string, file: string, name: string];

const log = "unit/host/logging/console-log";
const tls = "acceptance/tls";
const ocsp = "acceptance/ocsp";
const websocket = "acceptance/websocket";
const callout = "acceptance/auth-callout";
const links = "contract/admission/links";
const pinRemoved = "is closed when the server that %s it removes the pin";
const listener = "unit/links/link-listener";

const s3 = "contract/host/s3-bucket";
const rates = "unit/broker/rate/rate-limiter";
const oidc = "contract/admission/oidc";
const mqtt = "simulation/mqtt/version-3";

export const pointers: readonly Pointer[] = [
  ["http_gateway: listen tls", "acceptance/http-gateway-access", "TLS certificates"],
  ["http_gateway: allowed_origins", "acceptance/http-gateway-access", "only listed origins"],
  ["http_gateway: no_auth_user", "acceptance/http-gateway-access", "the gateway's no_auth_user"],
  [
    "http_gateway: trusted_proxies address_header",
    "acceptance/http-gateway-proxy",
    "only a trusted proxy",
  ],
  ["http_gateway: require_credentials", "acceptance/http-gateway-proxy", "require_credentials"],
  [
    "http_gateway: webhook_headers webhook_id_headers",
    "acceptance/http-gateway-webhooks",
    "settings add",
  ],
  ["http_gateway: webhook_origins", "acceptance/http-gateway-webhooks", "webhook_origins"],
  ["http_gateway: max_sessions", "acceptance/http-gateway-access", "sessions are shared"],
  ["rate_limit: messages message_burst bytes byte_burst", rates, "a flood gets its rate"],
  ["rate_limit.per_user: messages message_burst bytes byte_burst", rates, "a flood gets its rate"],
  ["rate_limit: per_connection per_user per_account accounts", rates, "the most specific block"],
  ["accounts: rate_limit", rates, "the most specific block"],
  ["accounts.users: rate_limit", rates, "the most specific block"],
  ["oidc: issuer audience jwks_file", "unit/auth/oidc/token", "a token is checked only against"],
  ["oidc: jwks_url", "unit/auth/oidc/issuer-keys", "come from jwks_url"],
  ["oidc: ca_file", "acceptance/oidc", "a provider with a private CA"],
  [
    "oidc: cache_dir",
    "unit/auth/oidc/issuer-keys",
    "during an outage, the keys in cache_dir are used",
  ],
  ["oidc.rules: match account permissions", oidc, "joins the account of the first matching rule"],
  ["oidc.rules: allowed_connection_types", oidc, "is admitted only if its rule allows"],
  ["oidc.rules.buckets: read write", "acceptance/oidc-grants", "a user reads and writes"],
  ["oidc.rules: streams", "acceptance/oidc-grants", "users with the same consumer"],
  ["oidc.rules: mqtt_client_id", "acceptance/oidc-grants", "an MQTT client id must match"],
  [
    "accounts.users.permissions: confined",
    "simulation/api/confined-user",
    "neither changes nor sees",
  ],
  ["oidc.rules: rate_limit", "acceptance/oidc", "oidc explain prints"],
  ["oidc.rules.limits: max_payload max_subscriptions", oidc, "is limited to the max_payload"],
  ["mqtt: listen host port tls", "acceptance/mqtt", "connects over TLS"],
  ["mqtt: no_auth_user authorization authentication", mqtt, "the block's own credentials"],
  ["mqtt: js_domain", mqtt, "js_domain selects the streams of the hub"],
  [
    "mqtt: reject_qos2_publish downgrade_qos2_subscribe consumer_inactive_threshold max_ack_pending",
    mqtt,
    "the options for QoS 2",
  ],
  [
    "mqtt: js_api_timeout stream_replicas",
    "simulation/mqtt/storage",
    "without a quorum nothing is acknowledged",
  ],
  ["mqtt: max_keepalive", "simulation/mqtt/version-5", "CONNACK states the limits"],
  ["mqtt: max_session_queue", "simulation/mqtt/queues", "a reload changes the limit of a queue"],
  ["mqtt: max_account_queue", "simulation/mqtt/queues", "abandoned sessions that fill the account"],
  [
    "mqtt: disconnect_on_full_queue",
    "simulation/mqtt/queues",
    "a 3.1.1 publisher can be disconnected",
  ],
  ["mqtt: session_expiry", "simulation/mqtt/queues", "session_expiry ends the sessions"],
  ["debug trace", log, "leaves out debug and trace lines until they are switched on"],
  ["log_format", log, "writes one JSON object per line, with stable field names"],
  [
    "logfile logfile_size_limit",
    log,
    "rotates a file that grew too large and notes that in the new one",
  ],
  ["logfile_max_num", log, "keeps the configured number of files, including the current one"],
  ["logtime logtime_utc", log, "shows local time unless UTC is asked for"],
  [
    "trace_headers",
    "unit/broker/session/protocol-trace",
    "with trace_headers only header blocks are shown",
  ],
  [
    "max_traced_msg_len",
    "unit/broker/session/protocol-trace",
    "long payloads are truncated at max_traced_msg_len",
  ],
  [
    "max_pending",
    "unit/broker/connection/slow-consumer",
    "is disconnected when more than max_pending is buffered",
  ],
  [
    "no_fast_producer_stall",
    "unit/broker/connection/slow-consumer",
    "stalls no publisher if no_fast_producer_stall is set",
  ],
  [
    "write_timeout",
    "unit/broker/connection/slow-consumer",
    "with write_timeout close must read all pending data within the deadline",
  ],
  ["write_deadline", listener, "falls back to the top-level write_deadline"],
  ["allow_non_tls", tls, "can coexist with plaintext clients if allow_non_tls is set"],
  [
    "https https_port",
    tls,
    "monitoring endpoints are served over TLS with the current certificate",
  ],
  ["allowed_algorithms", "acceptance/post-quantum", "allowed_algorithms excludes"],
  ["default_sentinel", "contract/admission/admission", "must prove a secret: default_sentinel"],
  [
    "resolver_tls",
    "acceptance/url-resolver",
    "the account server is contacted over TLS according to resolver_tls",
  ],
  [
    "proxies.trusted: key",
    "acceptance/trusted-proxies",
    "a user that requires a trusted proxy cannot connect any other way",
  ],

  [
    "accounts.exports: allow_trace",
    "unit/broker/trace/message-trace",
    "follow a request into another account that allows it",
  ],
  [
    "accounts.imports: allow_trace",
    "acceptance/tracing",
    "reports its path through a mapping and into another account",
  ],
  [
    "accounts.msg_trace: sampling",
    "unit/broker/trace/message-trace",
    "are sampled at the account's rate, and unsampled messages are marked",
  ],
  [
    "authorization.auth_callout: issuer account auth_users",
    callout,
    "accepts only the clients that the service approves",
  ],
  ["authorization.auth_callout: xkey", callout, "is encrypted to the service's xkey"],

  ["tls: cert_file key_file", tls, "applies a renewed certificate"],
  ["tls: verify", tls, "must present a certificate from the right CA if one is required"],
  [
    "tls: ca_file",
    "acceptance/url-resolver",
    "the account server is contacted over TLS according to resolver_tls",
  ],
  [
    "tls.ocsp_peer: verify warn_only unknown_is_good allow_when_ca_unreachable ca_timeout allowed_clockskew cache_ttl_when_next_update_unset",
    ocsp,
    "each setting changes which clients are accepted",
  ],
  ["ocsp_cache: type local_store preserve_revoked save_interval", ocsp, "cached responses outlast"],
  ["tls: verify_and_map", tls, "are the users that their certificates name"],
  ["tls: pinned_certs", tls, "can be restricted to pinned certificates"],
  ["tls: handshake_first", tls, "can start with the handshake or wait for INFO: %s"],
  ["tls: timeout", tls, "invalid or incomplete handshakes are closed in time"],
  ["tls: connection_rate_limit", "unit/tls/listener-security", "handshakes per second are limited"],
  [
    "tls: verify_cert_and_check_known_urls",
    "unit/links/mesh-login",
    "with a certificate for %s matches a configured URL: %p",
  ],
  [
    "tls.certs: cert_file key_file",
    tls,
    "each client gets the certificate for the server name it requested",
  ],

  ...["cluster", "gateway", "leafnodes"].flatMap((block): Pointer[] => [
    [`${block}: write_deadline`, listener, "is closed after its own write_deadline"],
    [`${block}: write_timeout`, listener, "with write_timeout: retry stays open"],
    [`${block}: ping_interval ping_max`, listener, "is closed after ping_max unanswered pings"],
    [`${block}: tls`, links, pinRemoved],
  ]),
  ["leafnodes.remotes: tls", links, pinRemoved],
  [
    "leafnodes.remotes.jetstream_cluster_migrate: leader_migrate_delay",
    "simulation/leafnodes/lost-hub",
    "with migration %p and a delay of",
  ],

  ["jetstream: prev_key cipher", "acceptance/jetstream-encryption", "the key"],
  [
    "jetstream: extension_hint",
    "simulation/leafnodes/extension",
    "when extension_hint says not to extend",
  ],
  [
    "jetstream: write_caching",
    "simulation/streams/replica/write-caching",
    "the server default applies to streams that make no choice",
  ],
  [
    "jetstream: status_in_metadata",
    "simulation/streams/api/declared-config",
    "the status is reported outside the configuration",
  ],
  [
    "jetstream.required_guarantees: account streams guarantees",
    "simulation/streams/api/declared-config",
    "a required guarantee",
  ],
  [
    "jetstream: balance_leaders",
    "simulation/streams/control/balance",
    "balancing can be switched off, and on again by a reload",
  ],
  [
    "jetstream.tiered_storage: url endpoint region addressing sts_endpoint",
    s3,
    "addresses come from",
  ],
  [
    "jetstream.tiered_storage: instance_profile instance_metadata_endpoint",
    s3,
    "an instance profile is read only if",
  ],
  [
    "jetstream.tiered_storage: server_side_encryption kms_key_id",
    s3,
    "with %p, only uploads request that encryption",
  ],
  ["jetstream.tiered_storage: ca_file", s3, "an HTTPS endpoint is verified"],
  [
    "jetstream.tiered_storage: access_key_id secret_access_key session_token",
    s3,
    "a configuration file's keys",
  ],
  ["jetstream.tiered_storage: role_arn web_identity_token_file", s3, "a configuration file's role"],
  [
    "jetstream.tiered_storage: cache_size",
    "unit/jetstream/tier/download/remote-reader",
    "let many readers finish with a tiny cache",
  ],
  [
    "jetstream.tiered_storage: deletion_delay",
    "simulation/tier/last-copy",
    "an unused object stays for deletion_delay",
  ],
  [
    "jetstream.tiered_storage: max_upload_delay",
    "simulation/tier/bucket-upkeep",
    "an upload rewrites one page",
  ],
  ["jetstream.tiered_storage: max_remote_bytes", "simulation/tier/accounting", "uploads pause at"],
  ["accounts.jetstream: max_remote_bytes", "simulation/tier/account-limits", "uploads pause at"],
  ["jetstream: scrub_rate", "simulation/storage/scrubber", "a pass keeps to its rate"],

  [
    "websocket: same_origin allowed_origins",
    websocket,
    "is checked by origin, and a rejection is logged",
  ],
  ["websocket: compression", websocket, "uses compression when both sides enable it"],
  [
    "websocket: user_cookie pass_cookie",
    websocket,
    "can come from cookies, for fields that CONNECT omits",
  ],
  ["websocket: token_cookie", websocket, "can be a token in a cookie"],
  [
    "websocket: jwt_cookie",
    "acceptance/operator-mode",
    "identify a websocket user by the JWT in its cookie",
  ],
  ["websocket: no_auth_user", websocket, "is the block's no_auth_user without credentials"],
  ["websocket: headers", websocket, "gets the configured response headers"],
  ["websocket: ping_interval", websocket, "pings at the block's own interval"],
  [
    "websocket.authorization: user password",
    websocket,
    "is checked against the websocket block's own credentials if it has any",
  ],
  ["websocket.authorization: token", websocket, "can be a token in a cookie"],
  [
    "websocket.authorization: timeout",
    "unit/broker/websocket-clients",
    "must use the credentials of their block",
  ],
];
