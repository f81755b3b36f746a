// Keys whose effect another test shows. every-key.test.ts checks that the test exists, and that its file sets the key or
// the option field that the key is decoded into.

/** `keys` as in a probe, the test file without "test/" and ".test.ts", and the beginning of the test's name. */
export type Pointer = readonly [keys: string, file: string, name: string];

const log = "unit/host/console-log";
const tls = "acceptance/tls";
const websocket = "acceptance/websocket";
const callout = "acceptance/auth-callout";
const links = "contract/admission/links";
const pinRemoved = "is closed when the server that %s it removes the pin";
const listener = "unit/links/link-listener";

export const pointers: readonly Pointer[] = [
  ["debug trace", log, "leaves out debug and trace lines until they are switched on"],
  ["log_format", log, "writes an object a line"],
  ["logfile logfile_size_limit", log, "sets a file aside that grew too large"],
  ["logfile_max_num", log, "keeps as many files as it was told"],
  ["logtime logtime_utc", log, "shows local time unless UTC is asked for"],
  [
    "trace_headers",
    "unit/broker/session/protocol-trace",
    "with trace_headers only header blocks are shown",
  ],
  [
    "max_traced_msg_len",
    "unit/broker/session/protocol-trace",
    "long payloads are cut where max_traced_msg_len says",
  ],
  [
    "max_pending",
    "unit/broker/connection/slow-consumer",
    "is cut when more than max_pending waits",
  ],
  [
    "no_fast_producer_stall",
    "unit/broker/connection/slow-consumer",
    "slows nobody where no_fast_producer_stall is set",
  ],
  [
    "write_timeout",
    "unit/broker/connection/slow-consumer",
    "with write_timeout close must take what waits",
  ],
  ["write_deadline", listener, "falls back to the top-level write_deadline"],
  ["allow_non_tls", tls, "may speak in clear beside them where that is allowed"],
  ["https https_port", tls, "the pages of the monitor are served over TLS"],
  ["default_sentinel", "contract/admission/admission", "must prove a secret: default_sentinel"],
  [
    "resolver_tls",
    "acceptance/url-resolver",
    "an account server is asked over TLS, as resolver_tls says",
  ],
  [
    "proxies.trusted: key",
    "acceptance/trusted-proxies",
    "who must come through a trusted proxy comes in no other way",
  ],

  [
    "accounts.exports: allow_trace",
    "unit/broker/trace/message-trace",
    "follow a request into another account that allows it",
  ],
  [
    "accounts.imports: allow_trace",
    "acceptance/tracing",
    "tells its way through a mapping and into another account",
  ],
  [
    "accounts.msg_trace: sampling",
    "unit/broker/trace/message-trace",
    "are sampled as the account says",
  ],
  [
    "authorization.auth_callout: issuer account auth_users",
    callout,
    "lets in whom the service knows",
  ],
  ["authorization.auth_callout: xkey", callout, "is sealed for the service's xkey"],

  ["tls: cert_file key_file", tls, "takes over a renewed certificate"],
  ["tls: verify", tls, "must have a certificate where one is wanted, of the right authority"],
  [
    "tls: ca_file",
    "acceptance/url-resolver",
    "an account server is asked over TLS, as resolver_tls says",
  ],
  ["tls: verify_and_map", tls, "are the users that their certificates name"],
  ["tls: pinned_certs", tls, "may be asked for one of few keys"],
  ["tls: handshake_first", tls, "may begin with the handshake, or wait"],
  ["tls: timeout", tls, "handshakes that are none, or end half way, are closed in time"],
  [
    "tls: connection_rate_limit",
    "unit/tls/listener-security",
    "so many handshakes may begin within a second",
  ],
  [
    "tls: verify_cert_and_check_known_urls",
    "unit/links/known-certificate",
    "with a certificate for %s is known by the addresses",
  ],
  [
    "tls.certs: cert_file key_file",
    tls,
    "each client is shown the certificate of the server it means",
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

  [
    "jetstream: prev_key cipher",
    "acceptance/jetstream-encryption",
    "the key and the cipher may change",
  ],
  ["jetstream: extension_hint", "simulation/leafnodes/extension", "when it is told not to extend"],
  ["jetstream: scrub_rate", "simulation/storage/scrubber", "a pass keeps to its rate"],

  ["websocket: same_origin allowed_origins", websocket, "is decided by origin"],
  ["websocket: compression", websocket, "speaks compressed when both sides want that"],
  ["websocket: user_cookie pass_cookie", websocket, "may stand in cookies"],
  ["websocket: token_cookie", websocket, "may be a token in a cookie"],
  [
    "websocket: jwt_cookie",
    "acceptance/operator-mode",
    "know the user of a websocket by the token in its cookie",
  ],
  ["websocket: no_auth_user", websocket, "is the block's no_auth_user without credentials"],
  ["websocket: headers", websocket, "gets the headers of the configuration"],
  ["websocket: ping_interval", websocket, "pings in the block's own interval"],
  [
    "websocket.authorization: user password",
    websocket,
    "is asked by the block's own secrets if it has any",
  ],
  ["websocket.authorization: token", websocket, "may be a token in a cookie"],
  [
    "websocket.authorization: timeout",
    "unit/broker/websocket-clients",
    "obey the secrets of their block",
  ],
];
