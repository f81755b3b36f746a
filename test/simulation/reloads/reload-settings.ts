// Lists the reloadable settings of links, TLS and logins, each with some values and a scene in
// which those values make a difference.

import { createAccount, createUser, type KeyPair } from "@nats-io/nkeys";
import { credentialsOf, signToken, type TestAccount, TestOperator } from "../../support/tokens.ts";
import { ip } from "../cluster/configured-servers.ts";
import type { Scene, Visit } from "./reload-world.ts";
import { type Certificate, pinOf } from "./simulated-tls.ts";

export interface Setting {
  readonly name: string;
  readonly scene: Scene;
  /** A, B and C. With only two values, C is A. */
  readonly values: readonly string[];
  /** Peers and delivery must be right after this time, without a forced reconnect. */
  readonly appliesWithinMillis?: number;
}

type Values = Readonly<Record<string, readonly string[]>>;

function settingsIn(
  block: string,
  scene: Scene,
  all: Values,
  more: Partial<Setting> = {},
): readonly Setting[] {
  return Object.entries(all).map(([key, values]) => ({
    name: `${block}: ${key}`,
    scene,
    values,
    ...more,
  }));
}

/** Turns the values of each key into "key: value". "" leaves the key out. */
function keyed(all: Values): Values {
  const entries = Object.entries(all).map(([key, values]) => [
    key,
    values.map((value) => value && `${key}: ${value}`),
  ]);
  return Object.fromEntries(entries);
}

// --- files

/**
 * Servers have no certificates for their addresses, so a discovered one needs a configured name.
 */
const hosts = ["s0.example", "s1.example"];
const certificates = {
  first: { commonName: "server", issuer: "ca1", hosts },
  second: { commonName: "renewed", issuer: "ca1", hosts },
  foreign: { commonName: "foreign", issuer: "ca2", hosts },
  ann: { commonName: "ann", issuer: "ca1", hosts: [] },
  bob: { commonName: "bob", issuer: "ca2", hosts: [] },
} satisfies Record<string, Certificate>;
const [key1, key2, proxy] = [createUser(), createUser(), createUser()];
const seedOf = (keys: KeyPair): string => new TextDecoder().decode(keys.getSeed());
const credentialsFile = (keys: KeyPair): string =>
  new TextDecoder().decode(
    credentialsOf(signToken(keys, { kind: "user", subject: keys.getPublicKey() }), keys),
  );

export const files: Readonly<Record<string, string>> = {
  ...Object.fromEntries(
    Object.entries(certificates).map(([name, one]) => [`/${name}`, JSON.stringify(one)]),
  ),
  "/key": "key",
  "/ca1": "ca1",
  "/ca2": "ca2",
  "/both": "ca1 ca2",
  "/one.creds": credentialsFile(key1),
  "/two.creds": credentialsFile(key2),
};

// --- TLS

const tls = (more = ""): string =>
  `tls { cert_file: "/first", key_file: "/key", ca_file: "/ca1"\n${more} }`;
const pins = (...names: (keyof typeof certificates)[]): string =>
  JSON.stringify(names.map((name) => pinOf(certificates[name])));
const suite = (bits: string): string => `[TLS_ECDHE_ECDSA_WITH_AES_${bits}]`;

const everyTls = keyed({
  cert_file: ["", '"/foreign"', '"/second"'],
  ca_file: ["", '"/ca2"', '"/both"'],
  min_version: ["", '"1.3"'],
  cipher_suites: ["", suite("128_GCM_SHA256"), suite("256_GCM_SHA384")],
  curve_preferences: ["", "[CurveP256]", "[CurveP384]"],
  timeout: ["", "4", "3"],
});
const rateLimit = keyed({ connection_rate_limit: ["", "1", "6"] });
const listenerTls: Values = {
  ...everyTls,
  ...rateLimit,
  ...keyed({ verify: ["", "true", "optional"], verify_and_map: ["", "true"] }),
  pinned_certs: ["", pins("ann"), pins("bob")].map(
    (list) => `verify: true, ca_file: "/both", ${list && `pinned_certs: ${list}`}`,
  ),
};
const dialledTls: Values = {
  ...everyTls,
  ...keyed({ insecure: ["", "true"], pinned_certs: ["", pins("ann"), pins("first", "ann")] }),
};
const handshakeFirst = keyed({ handshake_first: ["", "true", '"2s"'] });
const meshTls: Values = {
  ...dialledTls,
  ...keyed({ verify_and_map: ["", "true"], verify_cert_and_check_known_urls: ["", "true"] }),
};

/** Visits in plaintext, and with each kind of handshake and certificate. */
function tlsVisits(port: number, says: Visit["says"]): readonly Visit[] {
  const secured = (["first", "after-info"] as const).flatMap((start) =>
    ["/ann", "/bob", "", "/ann"].map((certificate) => ({ port, tls: start, certificate, says })),
  );
  return [{ port, says }, { port, says: "" }, ...secured];
}

// --- clients

const hashOf = (secret: string): string =>
  Bun.password.hashSync(secret, { algorithm: "bcrypt", cost: 4 });
const sign = (keys: KeyPair, nonce: string): string =>
  Buffer.from(keys.sign(Buffer.from(nonce))).toString("base64url");
const connect = (fields: object = {}): string =>
  `CONNECT ${JSON.stringify({ verbose: false, ...fields })}\r\n`;

/** Logs in, asks for its account and permissions, and sends itself messages on its own subject. */
function session(subject: string, fields: object): string {
  const messages = `PUB ${subject} 0\r\n\r\n`.repeat(3);
  return `${connect(fields)}SUB ${subject} 1\r\nPUB $SYS.REQ.USER.INFO ${subject} 0\r\n\r\n${messages}PING\r\n`;
}

function clientVisits(all: readonly ((nonce: string) => object)[]): readonly Visit[] {
  const visits = all.map((fieldsOf, index) => ({
    port: 4222,
    says: (nonce: string) => session(`own.${index}`, fieldsOf(nonce)),
  }));
  return [{ port: 4222, says: "" }, ...visits];
}

const logins: Scene = {
  configs: (value) => [value],
  visits: clientVisits([
    () => ({}),
    ...["one", "two"].flatMap((secret) => [
      () => ({ user: "a", pass: secret }),
      () => ({ user: "b", pass: secret }),
      () => ({ auth_token: secret }),
    ]),
    ...[key1, key2].map((keys) => (nonce: string) => ({
      nkey: keys.getPublicKey(),
      sig: sign(keys, nonce),
    })),
    (nonce) => ({ user: "a", pass: "one", proxy_sig: sign(proxy, nonce) }),
  ]),
};

const userValues: Values = {
  list: [
    "",
    "{ user: a, password: one }",
    "{ user: a, password: one }, { user: b, password: one }",
  ],
  user: ["{ user: a, password: one }", "{ user: b, password: one }"],
  password: ["one", `"${hashOf("two")}"`, `"${hashOf("one")}"`].map(
    (secret) => `{ user: a, password: ${secret} }`,
  ),
  nkey: [key1, key2].map((keys) => `{ nkey: ${keys.getPublicKey()} }`),
  ...Object.fromEntries(
    Object.entries(
      keyed({
        permissions: [
          "",
          '{ publish: { deny: "own.>" } }',
          '{ subscribe: "own.1", allow_responses: true }',
        ],
        allowed_connection_types: ["", "[MQTT]", "[STANDARD]"],
        proxy_required: ["", "true"],
        rate_limit: ["", "{ messages: 1 }", "{ messages: 2 }"],
      }),
    ).map(([key, values]) => [key, values.map((value) => `{ user: a, password: one, ${value} }`)]),
  ),
};
const within = (scene: Scene, wrap: (value: string) => string): Scene => ({
  ...scene,
  configs: (value) => scene.configs(wrap(value)),
});
const twoUsers = "users: [{ user: a, password: one }, { user: b, password: two }]";
const defaultPermissions = keyed({
  default_permissions: ["", '{ publish: { deny: "own.>" } }', '{ subscribe: "own.1" }'],
});
const calloutIssuer = createAccount().getPublicKey();

const loginSettings: readonly Setting[] = [
  ...settingsIn(
    "authorization",
    within(logins, (value) => `authorization { ${value} }`),
    {
      user: ["", "user: a, password: one", "user: b, password: one"],
      password: ["one", "two", `"${hashOf("one")}"`].map(
        (secret) => `user: a, password: ${secret}`,
      ),
      token: ["", "token: two", `token: "${hashOf("one")}"`],
    },
  ),
  ...settingsIn(
    "authorization",
    within(logins, (value) => `authorization { ${twoUsers}\n${value} }`),
    {
      ...defaultPermissions,
      ...keyed({
        timeout: ["", "5", "3"],
        auth_callout: [
          "",
          ...["a", "b"].map((user) => `{ issuer: ${calloutIssuer}, auth_users: [${user}] }`),
        ],
      }),
    },
  ),
  ...settingsIn(
    "authorization.users",
    // An empty list is a configuration error here, so the block is left out.
    within(logins, (value) => value && `authorization { users: [${value}] }`),
    userValues,
  ),
  ...settingsIn(
    "accounts.users",
    within(logins, (value) => `accounts { A { users: [${value}] } }`),
    userValues,
  ),
  ...settingsIn(
    "accounts",
    within(logins, (value) => `accounts { A { ${twoUsers}\n${value} } }`),
    defaultPermissions,
  ),
  ...settingsIn("top level", logins, {
    accounts: ["", `accounts { A { ${twoUsers} } }`, `accounts { B { ${twoUsers} } }`],
    "a block beside the system account": ["", "authorization { timeout: 2 }"].map(
      (value) => `accounts { $SYS { ${twoUsers} } }\n${value}`,
    ),
  }),
  ...settingsIn(
    "top level",
    within(logins, (value) => `authorization { ${twoUsers} }\n${value}`),
    keyed({
      no_auth_user: ["", "a", "b"],
      proxies: [proxy, key1].map((keys) => `{ trusted: [{ key: ${keys.getPublicKey()} }] }`),
    }),
  ),
];

const mapped = 'authorization { users: [{ user: "CN=ann" }, { user: a, password: a }] }';
const asA = connect({ user: "a", pass: "a" });
const clientTls: Scene = {
  configs: (value) => [`${mapped}\n${value}`],
  visits: tlsVisits(4222, () => session("own", { user: "a", pass: "a" })),
};
const websocketTls: Scene = {
  configs: (value) => [`${mapped}\nwebsocket { port: 8080, ${tls(value)} }`],
  visits: tlsVisits(8080, `GET /\n${asA}PUB $SYS.REQ.USER.INFO own 0\r\n\r\nPING\r\n`),
};
/** A CONNECT of MQTT 3.1.1, with a clean session and no credentials. */
const mqttConnect = "\x10\x0c\x00\x04MQTT\x04\x02\x00\x00\x00\x00";
const mqttTls: Scene = {
  configs: (value) => [
    `${mapped}\njetstream { store_dir: "/store" }\nmqtt { port: 1883, ${value} }`,
  ],
  visits: tlsVisits(1883, mqttConnect),
};

const listenerSettings: readonly Setting[] = [
  ...settingsIn("top level", clientTls, {
    tls: ["", tls(), tls("verify_and_map: true")],
    allow_non_tls: [tls(), `${tls()}\nallow_non_tls: true`],
  }),
  ...settingsIn("tls", within(clientTls, tls), { ...listenerTls, ...handshakeFirst }),
  ...settingsIn("websocket.tls", websocketTls, listenerTls),
  ...settingsIn("mqtt", mqttTls, { tls: ["", tls()] }),
  ...settingsIn("mqtt.tls", within(mqttTls, tls), listenerTls),
];

// --- operator mode

const operator = new TestOperator();
const [accountA, accountB] = [operator.account("A"), operator.account("B")];
/** Before the start of the simulated clock. */
const issued = (age: number): { iat: number } => ({ iat: 1_700_000_000 - age });
const bearerOf = ({ keys }: TestAccount): string =>
  signToken(keys, {
    kind: "user",
    subject: key1.getPublicKey(),
    nats: { subs: -1, data: -1, payload: -1, bearer_token: true },
    more: issued(0),
  });
const [bearerA, bearerB] = [bearerOf(accountA), bearerOf(accountB)];
const operatorMode: Scene = {
  configs: (value) => [value],
  visits: clientVisits([{}, { jwt: bearerA }, { jwt: bearerB }].map((fields) => () => fields)),
};
const preloaded = {
  [operator.system.id]: operator.system.token({}, issued(0)),
  [accountB.id]: accountB.token({}, issued(0)),
};
const withAccountA = (subs: number, age: number): string =>
  operator.config({
    ...preloaded,
    [accountA.id]: accountA.token({ limits: { subs } }, issued(age)),
  });
const usual = withAccountA(-1, 60);

const operatorSettings: readonly Setting[] = [
  ...settingsIn("operator mode", operatorMode, {
    "resolver_preload, rolled back": [usual, withAccountA(0, 0)],
    "resolver_preload, with another account": [operator.config(preloaded), usual],
  }),
  ...settingsIn(
    "operator mode",
    within(operatorMode, (value) => `${usual}\n${value}`),
    keyed({
      resolver_pinned_accounts: ["", `[${accountA.id}]`, `[${accountB.id}]`],
      default_sentinel: ["", bearerA, bearerB],
    }),
  ),
];

// --- links

const accounts = `system_account: S
  accounts { S { users: [{ user: sys, password: sys }] }, B {}
    A { users: [{ user: a, password: a }, { user: b, password: b }, { user: "CN=server" }, { user: "CN=ann" },
      { nkey: ${key1.getPublicKey()} }, { nkey: ${key2.getPublicKey()} }] } }`;
const linked = (configs: Scene["configs"], visits: readonly Visit[] = []): Scene => ({
  configs: (value) => configs(value).map((config) => `${accounts}\n${config}`),
  visits,
});
const atOnce = { appliesWithinMillis: 3000 };
const compression = keyed({
  compression: ["off", "s2_best", "{ mode: s2_auto, rtt_thresholds: [0ms, 50ms] }"],
});

/** A peer without an import token would permanently move the server into the cluster's group. */
const routeHello = `${connect({ cluster: "c", name: "P" })}INFO {"server_id":"P","server_name":"p","cluster":"c","midge_import_token":"z"}\r\n`;
/** The last two servers know only the first, and discover each other. */
const cluster = linked(
  (value) =>
    Array(3).fill(`cluster { name: c, port: 6222, routes: ["nats://s0.example:6222"]\n${value} }`),
  [
    { port: 4222, says: "" },
    { port: 6222, says: "" },
  ],
);
const routeLogin = (user: string, secret: string, stored = secret): string =>
  `authorization { user: ${user}, password: "${stored}" }, routes: ["nats://${user}:${secret}@s0.example:6222"]`;

const clusterSettings: readonly Setting[] = [
  ...settingsIn(
    "cluster",
    cluster,
    {
      authorization: ["", routeLogin("r", "one"), routeLogin("r", "two")],
      "authorization.user": ["q", "r", "s"].map((user) => routeLogin(user, "one")),
      "authorization.password": [
        routeLogin("r", "one"),
        routeLogin("r", "two", hashOf("two")),
        routeLogin("r", "three"),
      ],
      "routes with two passwords": [
        `${routeLogin("r", "one")}, routes: ["nats://r:two@s0.example:6222", "nats://r:one@s0.example:6222"]`,
        routeLogin("r", "two"),
      ],
      ...compression,
      ...keyed({
        name: ["", "d", "e"],
        permissions: [
          "",
          '{ export: { deny: "news.one.>" } }',
          '{ import: { deny: "news.two.>" } }',
        ],
        pool_size: ["", "-1", "2"],
        accounts: ["", "[A]", "[B]"],
        write_deadline: ["", '"3s"', '"4s"'],
        write_timeout: ["", "retry", "close"],
      }),
    },
    atOnce,
  ),
  ...settingsIn("cluster", cluster, {
    tls: ["", tls()],
    "first route with TLS": [
      `${tls()}, routes: []`,
      tls(),
      `${tls()}, routes: ["nats://s1.example:6222"]`,
    ],
    "authorization.timeout": ["", "5", "3"].map(
      (seconds) =>
        `${routeLogin("r", "one")}, authorization { user: r, password: one, timeout: ${seconds || 1} }`,
    ),
    ...keyed({ no_advertise: ["", "true"] }),
  }),
  ...settingsIn(
    "cluster",
    linked(
      (value) => [`cluster { name: c, port: 6222, ping_interval: "1s", ping_max: 2\n${value} }`],
      [{ port: 6222, says: routeHello }],
    ),
    keyed({
      advertise: ["", '"one.example:1"', '"two.example:2"'],
      ping_interval: ["", '"20s"'],
      ping_max: ["", "20"],
    }),
  ),
  ...settingsIn(
    "cluster.tls",
    { ...within(cluster, tls), visits: tlsVisits(6222, connect({ cluster: "c" })) },
    meshTls,
  ),
  ...settingsIn(
    "cluster.tls",
    linked((value) => [`cluster { name: c, port: 6222, ${tls(value)} }`], tlsVisits(6222, "")),
    rateLimit,
  ),
];

const gateway = (own: (value: string) => string, ofOther: (value: string) => string): Scene =>
  linked(
    (value) =>
      [0, 1].map((index) => {
        const other = `{ name: g${1 - index}, url: "nats://s${1 - index}.example:7222", ${ofOther(value)} }`;
        return `gateway { name: g${index}, port: 7222, gateways: [${other}], ${own(value)} }`;
      }),
    tlsVisits(7222, connect({ gateway: "g9" })),
  );

const gatewaySettings: readonly Setting[] = [
  ...settingsIn(
    "gateway.tls",
    gateway(tls, () => ""),
    { ...dialledTls, ...rateLimit, ...keyed({ verify_and_map: ["", "true"] }) },
  ),
  ...settingsIn(
    "gateway.gateways",
    gateway(
      () => tls(),
      (value) => value,
    ),
    { tls: ["", tls('cert_file: "/second"')] },
  ),
  ...settingsIn(
    "gateway.gateways.tls",
    gateway(() => tls(), tls),
    dialledTls,
  ),
];

const remote = (more = "", url = "nats://a:a@s0.example:7422"): string =>
  `{ account: A, url: "${url}", ${more} }`;
const systemRemote = '{ account: S, url: "nats://sys:sys@s0.example:7422" }';
const remotes = (...list: string[]): string => `leafnodes { remotes: [${list.join(", ")}] }`;
const hub = (more = ""): string => `leafnodes { port: 7422, ${more} }`;
const leafVisits = tlsVisits(7422, () => asA);
const routedTo = (index: number, name: string): string =>
  `cluster { ${name}, port: 6222, routes: ["nats://${ip(index)}:6222"] }`;

const leafnodeSettings: readonly Setting[] = [
  ...settingsIn(
    "leafnodes",
    linked((value) => [hub(value), remotes(remote())]),
    compression,
    atOnce,
  ),
  ...settingsIn(
    "leafnodes",
    linked((value) => [
      hub(),
      hub(`remotes: [${value}]`),
      remotes(remote("", "nats://a:a@s1.example:7422")),
    ]),
    { remotes: ["", remote()] },
    atOnce,
  ),
  ...settingsIn(
    "leafnodes.tls",
    linked((value) => [hub(tls(value)), remotes(remote(tls()))], leafVisits),
    { ...listenerTls, ...handshakeFirst },
  ),
  ...settingsIn(
    "leafnodes.remotes",
    linked((value) => [hub(), remotes(value)]),
    {
      url: ["a:a", "b:wrong", "b:b"].map((login) => remote("", `nats://${login}@s0.example:7422`)),
      account: ["A", "B"].map((name) => remote(`account: ${name}`)),
      nkey: [key1, key2].map((keys) => remote(`nkey: ${seedOf(keys)}`, "nats://s0.example:7422")),
      credentials: ["one", "two"].map((name) => remote(`credentials: "/${name}.creds"`)),
      disabled: [remote("disabled: true"), remote()],
      compression: compression["compression"]?.map((value) => remote(value)) ?? [],
    },
    atOnce,
  ),
  ...settingsIn(
    "leafnodes.remotes",
    linked((value) => [hub(tls()), remotes(remote(value))]),
    { tls: ["", tls()] },
  ),
  ...settingsIn(
    "leafnodes.remotes.tls",
    linked((value) => [hub(tls()), remotes(remote(tls(value)))]),
    dialledTls,
  ),
  ...settingsIn(
    "both ends of a leaf node link",
    linked((value) => [hub(tls(value)), remotes(remote(tls(value)))], leafVisits),
    keyed({ handshake_first: ["", "true"] }),
  ),
  ...settingsIn(
    "leafnodes.remotes over WebSocket",
    linked((value) => [
      `${hub()}\nwebsocket { port: 8080, ${tls()} }`,
      remotes(remote(value, "ws://a:a@s0.example:8080")),
    ]),
    { tls: ["", tls()] },
  ),
  ...settingsIn(
    "top level",
    linked((value) => [hub(), value, hub()]),
    {
      "first remotes, isolated from each other": [
        "",
        `leafnodes { isolate: true, remotes: [${remote()}, ${remote("", `nats://a:a@${ip(2)}:7422`)}] }`,
      ],
    },
    atOnce,
  ),
  // Other servers are counted until their heartbeats have been missing for some minutes.
  ...settingsIn(
    "top level",
    linked((value) => [hub(), value, `${routedTo(2, "name: edge")}\n${remotes(remote())}`]),
    {
      "first remote": ["", remotes(remote(), systemRemote)],
    },
    { appliesWithinMillis: 200_000 },
  ),
  ...settingsIn(
    "cluster of leaf nodes",
    linked((value) => [hub(), ...Array(2).fill(`${routedTo(1, value)}\n${remotes(remote())}`)]),
    keyed({ name: ["c", "d", "e"] }),
    atOnce,
  ),
  ...settingsIn(
    "leaf node without routes",
    linked((value) => [
      hub(),
      `${value && `cluster { ${value} }`}\n${remotes(remote(), systemRemote)}`,
    ]),
    keyed({ name: ["c", "d", "e"] }),
    atOnce,
  ),
  ...settingsIn(
    "cluster of hubs",
    linked((value) => [
      ...Array(2).fill(`${routedTo(0, value)}\n${hub("no_advertise: true")}`),
      ...[0, 1].map(
        (index) =>
          `${routedTo(2, "name: edge")}\n${remotes(remote("", `nats://a:a@s${index}.example:7422`))}`,
      ),
    ]),
    keyed({ name: ["c", "d", "e"] }),
    atOnce,
  ),
];

export const settings: readonly Setting[] = [
  ...loginSettings,
  ...listenerSettings,
  ...operatorSettings,
  ...clusterSettings,
  ...gatewaySettings,
  ...leafnodeSettings,
];
