// Probes of the top-level keys, of authorization and of accounts, on simulated servers.

import { ip } from "../../../simulation/cluster/configured-servers.ts";
import {
  all,
  as,
  connect,
  dial,
  listening,
  logAfter,
  login,
  type Observe,
  type Probe,
  page,
  pub,
  say,
  start,
  talk,
  talkOn,
} from "./probe.ts";

const userKey = "UDKTV7HZVYJFJN64LLMYQBUR6MTNNYCDC3LAZH4VHURW3GZLL3FULBXV";
const accountKey = "ADMHMDX2LEUJRZQHGVSVRWZEJ2CPNHYO6TB4ZCZ37LXAX5SYNEW252GF";
const monitored = "http: 8222\n";
const denied = /Authorization Violation/;
const noPublish = /Permissions Violation for Publish/;
const noSubscribe = /Permissions Violation for Subscription/;
const a = "users: [{ user: a, password: a }]";
const b = "users: [{ user: b, password: b }]";
const system = "accounts { S { users: [{ user: s, password: s }] } }\n";
const withPermissions = (inner: string): string =>
  `authorization { users: [{ user: a, password: a, permissions { ${inner} } }, { user: b, password: b }] }`;
/** A exports the service `s`, and B imports it. */
const service = (exported: string, imported = ""): string =>
  `accounts { A { ${a}, exports: [{ service: s, ${exported} }] }, B { ${b}, imports: [{ service { account: A, subject: s }, ${imported} }] } }`;
const stream = (imported: string): string =>
  `accounts { A { ${a}, exports: [{ stream: s }] }, B { ${b}, imports: [{ stream { account: A, subject: s }, ${imported} }] } }`;

const files: Observe = (servers) =>
  Promise.resolve([...servers.simulation.machine(ip(0)).disk.files()].map(([path]) => path).join());

/**
 * User b sends a request to `s`. User a replies twice after `millis`. Returns what both received.
 */
function answeredTwice(millis: number): Observe {
  return async (servers) => {
    const [responder, requester] = [dial(servers, 4222), dial(servers, 4222)];
    const request = await responder.follow(servers, [
      100,
      `${login("a")}SUB s 1\r\nSUB metrics 2\r\n`,
    ]);
    await requester.follow(servers, [`${login("b")}SUB r 1\r\n${pub("s", "", "r")}`, millis]);
    const reply = /MSG s 1 (\S+)/.exec(responder.received.slice(request.length))?.[1] ?? "none";
    await responder.follow(servers, [pub(reply, "one"), pub(reply, "two")]);
    return `${responder.received}\nREQUESTER ${requester.received}END`;
  };
}

/** Whether lame duck mode has disconnected a quarter of its clients in that time. */
function drainedWithin(millis: number): Observe {
  return async (servers) => {
    const clients = Array.from({ length: 100 }, () => servers.client(0));
    await servers.run(100);
    servers.at(0).lameDuck();
    await servers.run(100);
    const isDrained = (): boolean => clients.filter(({ isConnected }) => !isConnected).length >= 25;
    return (await servers.millisUntil(isDrained, millis)) <= millis ? "drained" : "";
  };
}

/** Building the accounts fails for some of them, and that is their effect. */
const started: Observe = () => Promise.resolve("started");

export const clientProbes: readonly Probe<Observe>[] = [
  { keys: "port", config: "«port: 5000»", observe: talkOn(5000), effect: /^INFO/ },
  {
    keys: "listen",
    config: '«listen: "10.0.0.1:5000"»',
    observe: talkOn(5000),
    effect: /"host":"10.0.0.1"/,
  },
  { keys: "host", config: "«host: 10.0.0.1»", observe: talk(), effect: /"host":"10.0.0.1"/ },
  {
    keys: "client_advertise",
    config: '«client_advertise: "one.example:9"»',
    observe: talk(),
    effect: /"host":"one.example","port":9,/,
  },
  {
    keys: "server_name",
    config: "«server_name: chosen»",
    observe: talk(),
    effect: /"server_name":"chosen"/,
  },
  {
    keys: "server_tags",
    config: `${monitored}«server_tags: [ssd]»`,
    observe: page("/varz"),
    effect: /"ssd"/,
  },
  {
    keys: "server_metadata",
    config: `${monitored}«server_metadata { rack: seven }»`,
    observe: page("/varz"),
    effect: /"rack": "seven"/,
  },
  {
    keys: "http",
    config: '«http: "10.0.0.1:8000"»',
    observe: page("/healthz", 8000),
    effect: /200/,
  },
  {
    keys: "http_port",
    config: "«http_port: 8000»",
    observe: page("/healthz", 8000),
    effect: /200/,
  },
  {
    keys: "http_base_path",
    config: `${monitored}«http_base_path: /base»`,
    observe: page("/base/healthz"),
    effect: /^HTTP\S+ 200/,
  },
  { keys: "pid_file", config: "«pid_file: /midge.pid»", observe: files, effect: /midge\.pid/ },
  { keys: "ports_file_dir", config: "«ports_file_dir: /»", observe: files, effect: /\.ports/ },
  {
    keys: "max_payload",
    config: "«max_payload: 4»",
    observe: say(pub("a", "12345")),
    effect: /Maximum Payload/,
  },
  {
    keys: "max_control_line",
    config: "«max_control_line: 100»",
    observe: say(pub("a".repeat(200))),
    effect: /control line/i,
  },
  {
    keys: "max_connect_line",
    config: "«max_connect_line: 10»",
    observe: say(),
    effect: /control line/i,
  },
  {
    keys: "max_connections",
    config: "«max_connections: 1»",
    observe: all(say(), say()),
    effect: /maximum connections/i,
  },
  {
    keys: "max_subscriptions",
    config: "«max_subscriptions: 1»",
    observe: say("SUB a 1\r\nSUB b 2\r\n"),
    effect: /maximum subscriptions/i,
  },
  {
    keys: "max_sub_tokens",
    config: "«max_sub_tokens: 1»",
    observe: say("SUB a.b 1\r\n"),
    effect: /too many tokens/,
  },
  {
    keys: "max_closed_clients",
    config: `${monitored}«max_closed_clients: 1»`,
    observe: all(say("?\r\n"), say("?\r\n"), page("/connz?state=closed")),
    effect: /"total": 1,/,
  },
  {
    keys: "memory_budget",
    config: `${monitored}«memory_budget: 1GB»`,
    observe: page("/metrics"),
    effect: /midge_memory_limit_bytes\S* 1073741824/,
  },
  {
    keys: "no_header_support",
    config: "«no_header_support: true»",
    observe: talk(),
    effect: /"headers":false/,
  },
  {
    keys: "ping_interval",
    config: "«ping_interval: 1s»",
    observe: say(8000),
    effect: /Stale Connection/,
  },
  {
    keys: "ping_max",
    config: "ping_interval: 1s\n«ping_max: 20»",
    observe: say(8000),
    effect: /(PING\r\n){5}$/,
  },
  {
    keys: "proxy_protocol",
    config: `${monitored}«proxy_protocol: true»`,
    observe: all(talk(`PROXY TCP4 192.0.2.9 10.0.0.1 9 4222\r\n${connect()}`), page("/connz")),
    effect: /"ip": "192.0.2.9"/,
  },
  {
    keys: "lame_duck_grace_period",
    config: "«lame_duck_grace_period: 1s»",
    observe: listening(0, [connect()], (servers) => {
      servers.at(0).lameDuck();
      return logAfter(3000)(servers);
    }),
    effect: /CLOSED/,
  },
  {
    keys: "lame_duck_duration",
    config: 'lame_duck_grace_period: 1s\n«lame_duck_duration: "30s"»',
    observe: drainedWithin(10_000),
    effect: /drained/,
  },
  {
    keys: "authorization.auth_callout: allowed_accounts",
    config: `accounts { A { ${a} }, B { ${b} } }\nauthorization { auth_callout { issuer: ${accountKey}, account: B, auth_users: [b], «allowed_accounts: [B]» } }`,
    observe: as("a", "PING\r\n"),
    effect: /PONG/,
  },
  {
    keys: "mappings",
    config: "«mappings { a: b }»",
    observe: say(`SUB b 1\r\n${pub("a")}`),
    effect: /MSG b/,
  },
  {
    keys: "no_auth_user",
    config: `authorization { ${a} }\n«no_auth_user: a»`,
    observe: say("PING\r\n"),
    effect: /PONG/,
  },
  {
    keys: "system_account",
    config: `${system}«system_account: S»`,
    observe: as("s", `SUB r 1\r\n${pub("$SYS.REQ.SERVER.PING.IDZ", "", "r")}`),
    effect: /MSG r 1/,
  },
  {
    keys: "no_system_account",
    config: `${monitored}«no_system_account: true»`,
    observe: page("/accountz"),
    effect: /"accounts": \[\s*"\$G"\s*\]/,
  },
  {
    keys: "connect_error_reports",
    config: `«connect_error_reports: 3»\ncluster { port: 6222, routes: ["nats://${ip(0)}:1"] }`,
    observe: logAfter(500),
    effect: /attempt 3\)/,
  },
  {
    keys: "reconnect_error_reports",
    config: `«reconnect_error_reports: 3»\ncluster { name: c, port: 6222, routes: ["nats://${ip(1)}:6222"] }`,
    observe: all(start(1, "cluster { name: c, port: 6222 }", 2000), (servers) => {
      servers.kill(1);
      return logAfter(300)(servers);
    }),
    effect: /attempt 1\)[^\n]*\n[^\n]*attempt 3\)/,
  },

  {
    keys: "authorization: user password",
    config: "authorization { «user: a, password: a» }",
    observe: all(talk(connect({ user: "a", pass: "x" })), as("b"), as("a", "PING\r\n")),
    effect: /Violation.*Violation.*PONG/s,
  },
  {
    keys: "authorization: token",
    config: "authorization { «token: t» }",
    observe: all(say(), talk(connect({ auth_token: "t" }), "PING\r\n")),
    effect: /Violation.*PONG/s,
  },
  {
    keys: "authorization: timeout",
    config: "authorization { token: t, «timeout: 0.5» }",
    observe: talk(700),
    effect: /Authentication Timeout/,
  },
  {
    keys: "authorization: users",
    config: `authorization { «${a}» }`,
    observe: all(say(), as("a", "PING\r\n")),
    effect: /Violation.*PONG/s,
  },
  {
    keys: "authorization: default_permissions",
    config: `authorization { ${a}, «default_permissions { publish: x }» }`,
    observe: as("a", pub("y")),
    effect: noPublish,
  },
  {
    keys: "authorization: proxy_required",
    config: "authorization { user: a, password: a, «proxy_required: true» }",
    observe: as("a"),
    effect: denied,
  },
  {
    keys: "accounts.users: user password",
    config: "accounts { A { users: [{ user: x, password: x }, «{ user: a, password: a }»] } }",
    observe: all(talk(connect({ user: "a", pass: "x" })), as("a", "PING\r\n")),
    effect: /Violation.*PONG/s,
  },
  {
    keys: "accounts.users: nkey",
    config: `accounts { A { users: [{ user: x, password: x }, «{ nkey: ${userKey} }»] } }`,
    observe: talk(),
    effect: /"nonce"/,
  },
  {
    keys: "accounts.users: allowed_connection_types",
    config:
      "accounts { A { users: [{ user: a, password: a, «allowed_connection_types: [WEBSOCKET]» }] } }",
    observe: as("a"),
    effect: denied,
  },
  {
    keys: "accounts.users: proxy_required",
    config: "accounts { A { users: [{ user: a, password: a, «proxy_required: true» }] } }",
    observe: as("a"),
    effect: denied,
  },
  {
    keys: "accounts.users.permissions.publish: allow",
    config: withPermissions("publish { «allow: x» }"),
    observe: as("a", pub("y")),
    effect: noPublish,
  },
  {
    keys: "accounts.users.permissions.publish: deny",
    config: withPermissions("publish { «deny: y» }"),
    observe: as("a", pub("y")),
    effect: noPublish,
  },
  {
    keys: "accounts.users.permissions.subscribe: allow",
    config: withPermissions("subscribe { «allow: x» }"),
    observe: as("a", "SUB y 1\r\n"),
    effect: noSubscribe,
  },
  {
    keys: "accounts.users.permissions.subscribe: deny",
    config: withPermissions("subscribe { «deny: y» }"),
    observe: as("a", "SUB y 1\r\n"),
    effect: noSubscribe,
  },
  {
    keys: "accounts.users.permissions.allow_responses: max",
    config: withPermissions('allow_responses { expires: "1m", «max: 2» }'),
    observe: answeredTwice(0),
    effect: /two\r\nEND/,
  },
  {
    keys: "accounts.users.permissions.allow_responses: expires",
    config: withPermissions('allow_responses { max: 2, «expires: "1s"» }'),
    observe: answeredTwice(2000),
    effect: noPublish,
  },

  {
    keys: "accounts: default_permissions",
    config: `accounts { A { ${a}, «default_permissions { publish: x }» } }`,
    observe: as("a", pub("y")),
    effect: noPublish,
  },
  {
    keys: "accounts.limits: max_connections",
    config: `accounts { A { ${a}, limits { «max_connections: 1» } } }`,
    observe: all(as("a"), as("a")),
    effect: /maximum account active connections/i,
  },
  {
    keys: "accounts.limits: max_subscriptions",
    config: `accounts { A { ${a}, limits { «max_subscriptions: 1» } } }`,
    observe: as("a", "SUB a 1\r\nSUB b 2\r\n"),
    effect: /maximum subscriptions/i,
  },
  {
    keys: "accounts.limits: max_payload",
    config: `accounts { A { ${a}, limits { «max_payload: 4» } } }`,
    observe: as("a", pub("a", "12345")),
    effect: /Maximum Payload/,
  },
  {
    keys: "accounts.limits: max_leafnodes",
    config: `accounts { A { ${a}, limits { «max_leafnodes: 0» } } }\nleafnodes { port: 7422 }`,
    observe: talkOn(7422, login("a")),
    effect: /maximum account active connections/i,
  },
  {
    keys: "accounts.mappings: destination",
    config: `accounts { A { ${a}, «mappings { s: [{ destination: d, weight: 100 }] }» } }`,
    observe: as("a", `SUB d 1\r\n${pub("s")}`),
    effect: /MSG d/,
  },
  {
    keys: "accounts.mappings: weight",
    config: `accounts { A { ${a}, mappings { s: [{ destination: d, weight: 100, «weight: 50» }] } } }`,
    observe: as("a", `SUB s 1\r\n${pub("s").repeat(30)}`),
    effect: /MSG s/,
  },
  {
    keys: "accounts.mappings: cluster",
    config: `accounts { A { ${a}, mappings { s: [{ destination: d, weight: 100, «cluster: elsewhere» }] } } }`,
    observe: as("a", `SUB s 1\r\n${pub("s")}`),
    effect: /MSG s/,
  },
  {
    keys: "accounts.exports: service",
    config: `accounts { A { ${a}, «exports: [{ service: s }]» }, B { ${b}, imports: [{ service { account: A, subject: s } }] } }`,
    observe: answeredTwice(0),
    effect: /one\r\nEND/,
  },
  {
    keys: "accounts.exports: stream",
    config: `accounts { A { ${a}, «exports: [{ stream: s }]» }, B { ${b}, imports: [{ stream { account: A, subject: s } }] } }`,
    observe: listening(0, [`${login("b")}SUB s 1\r\n`], as("a", pub("s"))),
    effect: /MSG s/,
  },
  {
    keys: "accounts.exports: accounts",
    config: service("«accounts: [A]»"),
    observe: started,
    effect: /not authorized/,
  },
  {
    keys: "accounts.exports: account_token_position",
    config:
      'accounts { A { exports: [{ service: "s.*", «account_token_position: 2» }] }, B { imports: [{ service { account: A, subject: s.other } }] } }',
    observe: started,
    effect: /not authorized/,
  },
  {
    keys: "accounts.exports: response_type",
    config: service("«response_type: stream»"),
    observe: answeredTwice(0),
    effect: /two\r\nEND/,
  },
  {
    keys: "accounts.exports: response_threshold",
    config: service('«response_threshold: "1s"»'),
    observe: answeredTwice(3000),
    effect: /REQUESTER (?!.*one)/s,
  },
  {
    keys: "accounts.exports: latency",
    config: service("«latency: metrics»"),
    observe: answeredTwice(0),
    effect: /service_latency/,
  },
  {
    keys: "accounts.imports.service: account subject",
    config: `accounts { A { ${a}, exports: [{ service: s }] }, B { ${b}, «imports: [{ service { account: A, subject: s } }]» } }`,
    observe: answeredTwice(0),
    effect: /one\r\nEND/,
  },
  {
    keys: "accounts.imports: stream",
    config: `accounts { A { ${a}, exports: [{ stream: s }] }, B { ${b}, «imports: [{ stream { account: A, subject: s } }]» } }`,
    observe: listening(0, [`${login("b")}SUB s 1\r\n`], as("a", pub("s"))),
    effect: /MSG s/,
  },
  {
    keys: "accounts.imports: prefix",
    config: stream("«prefix: p»"),
    observe: listening(0, [`${login("b")}SUB > 1\r\n`], as("a", pub("s"))),
    effect: /MSG p\.s/,
  },
  {
    keys: "accounts.imports: to",
    config: stream("«to: t»"),
    observe: listening(0, [`${login("b")}SUB > 1\r\n`], as("a", pub("s"))),
    effect: /MSG t/,
  },
  {
    keys: "accounts.imports: share",
    config: service("", "«share: true»"),
    observe: answeredTwice(0),
    effect: /"user":"b"/,
  },
  {
    keys: "accounts.msg_trace: dest",
    config: `accounts { A { ${a}, «msg_trace { dest: t }» } }`,
    observe: as(
      "a",
      "SUB t 1\r\nHPUB x 82 82\r\nNATS/1.0\r\ntraceparent: 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01\r\n\r\n\r\n",
    ),
    effect: /MSG t/,
  },
];
