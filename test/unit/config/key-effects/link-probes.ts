// Probes of the cluster, gateway and leafnodes blocks, on simulated servers.

import { ip } from "../../../simulation/cluster/configured-servers.ts";
import {
  all,
  answering,
  connect,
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
const userSeed = "SUACSSL3UAHUDXKFSNVUZRF5UHPMWZ6BFDTJ7M6USDXIEDNPPQYYYCU3VY";
const monitored = "http: 8222\n";
const denied = /Authorization Violation/;
const hubInfo =
  'INFO {"server_id":"H","server_name":"hub","leafnode_urls":["10.0.0.2:7422"],"client_id":1,"nonce":"n","headers":true}\r\n';

const cluster = (inner: string): string => `${monitored}cluster { name: c, port: 6222, ${inner} }`;
const routed = (index: number, inner = ""): Observe =>
  start(index, `cluster { name: c, port: 6222, routes: ["nats://${ip(0)}:6222"], ${inner} }`);
const gateway = (inner: string): string => `${monitored}gateway { name: g, port: 7222, ${inner} }`;
const hub = (inner: string): string =>
  `${monitored}accounts { A {} }\nleafnodes { port: 7422, ${inner} }`;
const leafOf0 = (index: number): Observe =>
  start(index, `leafnodes { remotes: [{ url: "nats://${ip(0)}:7422" }] }`);
const leaf = (inner: string, outer = ""): string =>
  `${monitored}accounts { A {} }\nleafnodes { remotes: [{ url: "nats://${ip(1)}:7422", ${inner} }], ${outer} }`;
const hubAt1: Observe = start(1, "leafnodes { port: 7422 }", 1500);
const reaches = (index: number): Observe =>
  listening(index, [`${connect()}SUB s 1\r\n`], say(pub("s")));

/**
 * Starts a server that never answers at ip(1), and reports how often `port` is dialled during the
 * 20 s after `skipMillis`.
 */
function dials(port: number, skipMillis: number, first: Observe = logAfter(0)): Observe {
  return async (servers) => {
    const { network } = servers.at(0).host;
    const original = network.dial.bind(network);
    let count = 0;
    servers.simulation.machine(ip(1)).begin();
    await first(servers);
    await servers.run(skipMillis);
    network.dial = (address, open, fail) => {
      count += address.port === port ? 1 : 0;
      return original(address, open, fail);
    };
    await servers.run(20_000);
    return count > 15 ? "every second" : "rarely";
  };
}

/** The machine at ip(1) drops all packets. */
const unreachable: Observe = (servers) => {
  servers.simulation.machine(ip(1)).losePower();
  servers.kill(0);
  servers.start(0);
  return logAfter(500)(servers);
};

/** Which of the two hubs a leaf node dials first, in ten starts. */
const firstChoices: Observe = async (servers) => {
  let choices = "";
  for (let round = 0; round < 10; round++) {
    servers.kill(0);
    servers.start(0);
    choices += /10\.0\.0\.1:(\d)/.exec(await logAfter(5)(servers))?.[1];
  }
  return choices;
};

/**
 * The keys that all three blocks have. Their write limits and pings are tested in
 * link-listener.test.ts.
 */
function listenerProbes(block: string, more: string): readonly Probe<Observe>[] {
  const config = (inner: string): string => `${block} { ${more} ${inner} }`;
  return [
    {
      keys: `${block}: port`,
      config: config("port: 7001, «port: 7000»"),
      observe: talkOn(7000),
      effect: /^INFO/,
    },
    {
      keys: `${block}: listen`,
      config: config('listen: 7001, «listen: "10.0.0.7:7000"»'),
      observe: talkOn(7000),
      effect: /"host":"10.0.0.7"/,
    },
    {
      keys: `${block}: host`,
      config: config("port: 7000, «host: 10.0.0.7»"),
      observe: talkOn(7000),
      effect: /"host":"10.0.0.7"/,
    },
    {
      keys: `${block}: advertise`,
      config: config('port: 7000, «advertise: "one.example:9"»'),
      observe: talkOn(7000),
      effect: /"host":"one.example","port":9,/,
    },
  ];
}

const learnsDeadGateway = start(
  2,
  `gateway { name: h, port: 7222, advertise: "${ip(1)}:9", gateways: [{ name: g, url: "nats://${ip(0)}:7222" }] }`,
);
const kill =
  (index: number): Observe =>
  (servers) => {
    servers.kill(index);
    return Promise.resolve("");
  };
const announcesDeadRoute = talkOn(
  6222,
  connect({ cluster: "c" }),
  'INFO {"server_id":"P","server_name":"p"}\r\n',
  `INFO {"server_id":"Q","server_name":"q","ip":"nats-route://${ip(1)}:9/"}\r\n`,
);

export const linkProbes: readonly Probe<Observe>[] = [
  ...listenerProbes("cluster", "name: c,"),
  {
    keys: "cluster: name",
    config: "cluster { port: 6222, «name: chosen» }",
    observe: talk(),
    effect: /"cluster":"chosen"/,
  },
  {
    keys: "cluster: routes",
    config: cluster(`«routes: ["nats://${ip(1)}:6222"]»`),
    observe: answering(6222, 10),
    effect: /CONNECT/,
  },
  {
    keys: "cluster: authorization",
    config: cluster("«authorization { user: a, password: a }»"),
    observe: talkOn(6222, connect({ cluster: "c" })),
    effect: denied,
  },
  {
    keys: "cluster: no_advertise",
    config: cluster("«no_advertise: true»"),
    observe: all(routed(1), talk()),
    effect: /^(?!.*connect_urls)/s,
  },
  {
    keys: "cluster: permissions",
    config: cluster("«permissions { export { deny: s } }»"),
    observe: all(routed(1), reaches(1)),
    effect: /^(?!.*MSG s)/s,
  },
  {
    keys: "cluster: pool_size",
    config: cluster("«pool_size: 5»"),
    observe: all(routed(1), page("/routez")),
    effect: /"num_routes": 6/,
  },
  {
    keys: "cluster: accounts",
    config: cluster('«accounts: ["$G"]»'),
    observe: all(routed(1, 'accounts: ["$G"]'), page("/routez")),
    effect: /"account": "\$G"/,
  },
  {
    keys: "cluster.compression: mode",
    config: cluster("«compression { mode: s2_best }»"),
    observe: all(routed(1), page("/routez")),
    effect: /"compression": "s2_best"/,
  },
  {
    keys: "cluster.compression: rtt_thresholds",
    config: cluster('compression { mode: s2_auto, «rtt_thresholds: ["1ms", "1s"]» }'),
    observe: all((servers) => {
      servers.delay(2, 2);
      return routed(1)(servers);
    }, page("/routez")),
    effect: /"compression": "s2_fast"/,
  },
  {
    keys: "cluster: connect_backoff",
    config: cluster(`routes: ["nats://${ip(1)}:9"], «connect_backoff: true»`),
    observe: dials(9, 5000),
    effect: /rarely/,
  },
  {
    keys: "cluster: connect_retries",
    config: cluster("«connect_retries: 50»"),
    observe: dials(9, 5000, announcesDeadRoute),
    effect: /every second/,
  },

  ...listenerProbes("gateway", "name: g,"),
  {
    keys: "gateway: name",
    config: "gateway { port: 7222, name: g, «name: chosen» }",
    observe: talkOn(7222),
    effect: /"gateway":"chosen"/,
  },
  {
    keys: "gateway: authorization",
    config: gateway("«authorization { user: a, password: a }»"),
    observe: talkOn(7222, connect({ gateway: "h" })),
    effect: denied,
  },
  {
    keys: "gateway: reject_unknown",
    config: gateway("«reject_unknown: true»"),
    observe: talkOn(7222, connect({ gateway: "h" })),
    effect: /rejected/,
  },
  {
    keys: "gateway.gateways: name url",
    config: gateway(`«gateways: [{ name: h, url: "nats://${ip(1)}:7222" }]»`),
    observe: answering(7222, 'INFO {"server_id":"H","gateway":"other"}\r\n'),
    effect: /wanted to connect to "h"/,
  },
  {
    keys: "gateway.gateways: urls",
    config: gateway(
      `gateways: [{ name: h, url: "nats://${ip(1)}:1", «urls: ["nats://${ip(1)}:7222"]» }]`,
    ),
    observe: answering(7222),
    effect: /DIALLED/,
  },
  {
    keys: "gateway.gateways: tls",
    config: gateway(
      `gateways: [{ name: h, url: "nats://${ip(1)}:7222", «tls { cert_file: /absent.pem, key_file: /absent.key }» }]`,
    ),
    observe: logAfter(0),
    effect: /absent\.pem/,
  },
  {
    keys: "gateway: connect_backoff",
    config: gateway(`gateways: [{ name: h, url: "nats://${ip(1)}:9" }], «connect_backoff: true»`),
    observe: dials(9, 5000),
    effect: /rarely/,
  },
  {
    keys: "gateway: connect_retries",
    config: gateway("«connect_retries: 50»"),
    observe: dials(9, 5000, all(learnsDeadGateway, kill(2))),
    effect: /every second/,
  },

  ...listenerProbes("leafnodes", ""),
  {
    keys: "leafnodes: no_advertise",
    config: "cluster { name: c, port: 6222 }\nleafnodes { port: 7422, «no_advertise: true» }",
    observe: talkOn(6222),
    effect: /^INFO (?!.*leafnode_urls)/,
  },
  {
    keys: "leafnodes: min_version",
    config: hub('«min_version: "2.10.0"»'),
    observe: talkOn(7422, connect({ version: "2.9.0" })),
    effect: /minimum version/,
  },
  {
    keys: "leafnodes: compression",
    config: hub("«compression: s2_better»"),
    observe: all(leafOf0(1), page("/leafz")),
    effect: /"compression": "s2_better"/,
  },
  {
    keys: "leafnodes: isolate",
    config: hub("«isolate: true»"),
    observe: all(leafOf0(1), page("/leafz")),
    effect: /"is_isolated": true/,
  },
  {
    keys: "leafnodes: reconnect",
    config: leaf("", '«reconnect: "5s"»'),
    observe: dials(7422, 0),
    effect: /rarely/,
  },
  {
    keys: "leafnodes: dial_timeout",
    config: leaf("", '«dial_timeout: "100ms"»'),
    observe: unreachable,
    effect: /i\/o timeout/,
  },
  {
    keys: "leafnodes.authorization: user password",
    config: hub("authorization { «user: a, password: a» }"),
    observe: all(talkOn(7422, connect({ user: "a", pass: "x" })), talkOn(7422, login("a"))),
    effect: /Violation.*connect_info/s,
  },
  {
    keys: "leafnodes.authorization: account",
    config: hub("authorization { user: a, password: a, «account: A» }"),
    observe: talkOn(7422, login("a")),
    effect: /"remote_account":"A"/,
  },
  {
    keys: "leafnodes.authorization: proxy_required",
    config: hub("authorization { user: a, password: a, «proxy_required: true» }"),
    observe: talkOn(7422, login("a")),
    effect: denied,
  },
  {
    keys: "leafnodes.authorization: nkey",
    config: hub(`authorization { «nkey: ${userKey}» }`),
    observe: talkOn(7422, connect()),
    effect: denied,
  },
  {
    keys: "leafnodes.authorization: timeout",
    config: hub("authorization { «timeout: 0.5» }"),
    observe: talkOn(7422, 700),
    effect: /Timeout|CLOSED/,
  },
  {
    keys: "leafnodes.authorization.users: user password",
    config: hub("authorization { users: [{ user: x, password: x }, «{ user: a, password: a }»] }"),
    observe: all(talkOn(7422, connect({ user: "a", pass: "x" })), talkOn(7422, login("a"))),
    effect: /Violation.*connect_info/s,
  },
  {
    keys: "leafnodes.authorization.users: account",
    config: hub("authorization { users: [{ user: a, password: a, «account: A» }] }"),
    observe: talkOn(7422, login("a")),
    effect: /"remote_account":"A"/,
  },
  {
    keys: "leafnodes.authorization.users: proxy_required",
    config: hub("authorization { users: [{ user: a, password: a, «proxy_required: true» }] }"),
    observe: talkOn(7422, login("a")),
    effect: denied,
  },

  {
    keys: "leafnodes.remotes: url",
    config: leaf(`«url: "nats://${ip(1)}:7000"»`),
    observe: answering(7000),
    effect: /DIALLED/,
  },
  {
    keys: "leafnodes.remotes: disabled",
    config: leaf("«disabled: true»"),
    observe: answering(7422),
    effect: /^$/,
  },
  {
    keys: "leafnodes.remotes: account",
    config: leaf("«account: A»"),
    observe: answering(7422, hubInfo),
    effect: /"remote_account":"A"/,
  },
  {
    keys: "leafnodes.remotes: hub",
    config: leaf("«hub: true»"),
    observe: answering(7422, hubInfo),
    effect: /"is_hub":true/,
  },
  {
    keys: "leafnodes.remotes: nkey",
    config: leaf(`«nkey: ${userSeed}»`),
    observe: answering(7422, hubInfo),
    effect: /"nkey":"U.*"sig":/,
  },
  {
    keys: "leafnodes.remotes: credentials",
    config: leaf("«credentials: /absent.creds»"),
    observe: all(answering(7422, hubInfo), logAfter(0)),
    effect: /absent\.creds/,
  },
  {
    keys: "leafnodes.remotes: deny_imports",
    config: leaf("deny_exports: [], «deny_imports: [s]»"),
    observe: answering(7422, hubInfo),
    effect: /"deny_pub":\["s"\]/,
  },
  {
    keys: "leafnodes.remotes: deny_exports",
    config: leaf("«deny_exports: [s]»"),
    observe: all(hubAt1, reaches(1)),
    effect: /^(?!.*MSG s)/s,
  },
  {
    keys: "leafnodes.remotes: request_isolation",
    config: leaf("«request_isolation: true»"),
    observe: answering(7422, hubInfo),
    effect: /"isolate":true/,
  },
  {
    keys: "leafnodes.remotes: isolate",
    config: leaf("«isolate: true»"),
    observe: all(hubAt1, page("/leafz")),
    effect: /"is_isolated": true/,
  },
  {
    keys: "leafnodes.remotes: compression",
    config: leaf("«compression: s2_better»"),
    observe: all(hubAt1, page("/leafz")),
    effect: /"compression": "s2_better"/,
  },
  {
    keys: "leafnodes.remotes: first_info_timeout",
    config: leaf('«first_info_timeout: "200ms"»'),
    observe: answering(7422, 500),
    effect: /CLOSED/,
  },
  {
    keys: "leafnodes.remotes: dial_timeout",
    config: leaf('«dial_timeout: "100ms"»'),
    observe: unreachable,
    effect: /i\/o timeout/,
  },
  {
    keys: "leafnodes.remotes: no_randomize",
    config: `leafnodes { remotes: [{ urls: ["nats://${ip(0)}:1", "nats://${ip(0)}:2"], «no_randomize: true» }] }`,
    observe: firstChoices,
    effect: /^1+$/,
  },
  {
    keys: "leafnodes.remotes: ignore_discovered_servers",
    config: leaf("«ignore_discovered_servers: true»"),
    observe: dials(
      9,
      0,
      all(start(1, `leafnodes { port: 7422, advertise: "${ip(1)}:9" }`, 1500), kill(1)),
    ),
    effect: /rarely/,
  },
  {
    keys: "leafnodes.remotes.proxy: url",
    config: leaf(`url: "ws://${ip(2)}:80", proxy { «url: "http://${ip(1)}:3128"» }`),
    observe: answering(3128, 10),
    effect: /CONNECT 10.0.0.3:80/,
  },
  {
    keys: "leafnodes.remotes.proxy: username password",
    config: leaf(
      `url: "ws://${ip(2)}:80", proxy { url: "http://${ip(1)}:3128", «username: u, password: p» }`,
    ),
    observe: answering(3128, 10),
    effect: /Proxy-Authorization: Basic dTpw/,
  },
  {
    keys: "leafnodes.remotes.proxy: timeout",
    config: leaf(
      `url: "ws://${ip(2)}:80", proxy { url: "http://${ip(1)}:3128", «timeout: "200ms"» }`,
    ),
    observe: answering(3128, 500),
    effect: /CLOSED/,
  },
];
