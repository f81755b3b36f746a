// Lists the configuration texts for server-to-server links that config.ts gives to both Midge and
// nats-server.

const seed = "SUACSSL3UAHUDXKFSNVUZRF5UHPMWZ6BFDTJ7M6USDXIEDNPPQYYYCU3VY";

const values: readonly string[] =
  '5|-1|true|x|"a b"|""|"a:1"|"127.0.0.1:-1"|"5s"|1.5|[a ]|["nats://a:1", "nats://a:1"]|{}|{a: 1}|"2.8.0"|auto|close'.split(
    "|",
  );

const meshKeys: readonly string[] =
  "listen host net port name authorization tls advertise connect_retries connect_backoff write_deadline write_timeout foo".split(
    " ",
  );
const clusterKeys: readonly string[] = [
  ...meshKeys,
  ..."routes cluster_advertise no_advertise permissions pool_size accounts compression ping_interval ping_max authentication".split(
    " ",
  ),
];
const gatewayKeys: readonly string[] = [
  ...meshKeys,
  ..."gateways reject_unknown reject_unknown_cluster".split(" "),
];
const leafnodeKeys: readonly string[] =
  "listen host net port authorization tls advertise leafnode_advertise no_advertise remotes reconnect reconnect_delay reconnect_interval dial_timeout min_version minimum_version compression isolate isolate_leafnode_interest write_deadline write_timeout foo".split(
    " ",
  );
const remoteKeys: readonly string[] =
  "no_randomize dont_randomize urls account local creds credentials nkey seed tls hub deny_imports deny_import deny_exports deny_export ws_compress ws_no_masking jetstream_cluster_migrate js_cluster_migrate isolate request_isolation compression first_info_timeout dial_timeout disabled proxy ignore_discovered_servers foo".split(
    " ",
  );

const clusters: readonly string[] =
  `authorization {user: a, password: b}|authorization {user: a, password: b, timeout: 70}|authorization {users: []}
authorization {token: t}|authorization {user: a, password: b, permissions {import: a}}|permissions {import: "a b"}
permissions {export: "a b"}|permissions {export: {allow: a, deny: [b]}}|permissions {allow_responses: true}
permissions {publish: a}|ping_interval: "1m"|compression {mode: s2_auto, rtt_thresholds: ["1ms", "2ms"]}
compression {foo: 1}|compression {mode: fast}|routes: ["nats://u:p@a:1", "tls://[::1]:2"]|routes: ["nats://a"]
routes: ["nats://u:p%zz@a:1"]|routes: ["nats://a:b"]|accounts: [A, A]`.split(/[|\n]/);

const gateways: readonly string[] =
  `gateways: [{name: B, url: "nats://b:1"}]|gateways: [{name: B, urls: ["nats://b:1"]}]|gateways: [{foo: 1}]|gateways: [B]
authorization {token: t}|authorization {user: a, password: b}`.split(/[|\n]/);

const leafnodes: readonly string[] =
  `authorization {user: a, password: b, account: X}|authorization {users: [{user: a, password: b, account: X}]}
authorization {user: a, users: [{user: a, password: b}]}|authorization {users: [{user: a}, {user: a}]}
authorization {token: t}|authorization {nkey: x}|authorization {users: [{nkey: x}]}|min_version: "2.7.0"
remotes: [{url: "nats://a"}, {url: "nats://a"}]|remotes: [{url: "nats://a", nkey: ${seed}}]
remotes: [{urls: ["nats://a:1", "ws://b:1"]}]|remotes: [{url: "ws://a", proxy {url: "http://p:1"}}]
remotes: [{url: "ws://a", proxy {url: "ftp://p:1"}}]|remotes: [{url: "ws://a", proxy {url: "http://p:1", username: u}}]
remotes: [{url: "wss://a", proxy {url: "http://p:1"}}]|remotes: [{url: "nats://a", deny_imports: "a b"}]
remotes: [{url: "nats://a", creds: x, nkey: ${seed}}]|remotes: [{url: "nats://a", tls {insecure: true}}]
remotes: [{url: "nats://a", js_cluster_migrate {leader_migrate_delay: "5s"}}]`.split(/[|\n]/);

const blocks: readonly (readonly [string, readonly string[], readonly string[]])[] = [
  ["cluster", clusterKeys, clusters],
  ["gateway", gatewayKeys, gateways],
  ["leafnodes", leafnodeKeys, leafnodes],
];

export const linkTexts: readonly string[] = [
  ...blocks.flatMap(([name, keys, lines]) => [
    ...values.map((value) => `${name}: ${value}`),
    ...keys.flatMap((key) => values.map((value) => `${name} { ${key}: ${value} }`)),
    ...lines.map((line) => `${name} { ${line} }`),
  ]),
  ...remoteKeys.flatMap((key) =>
    values.map((value) => `leafnodes { remotes: [{url: "nats://a:1", ${key}: ${value}}] }`),
  ),
  "default_js_domain: {A: b}",
  "default_js_domain: b",
];
