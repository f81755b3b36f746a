import { describe, expect, test } from "bun:test";
import {
  defaultLeafnodeOptions,
  defaultLeafnodeRemote,
  type LeafnodeOptions,
  type LeafnodeRemote,
} from "../../../../src/config/options/leafnode-options.ts";
import { configured, errorOf, load, messageOf, optionsOf } from "../loading.ts";

const seed = "SUACSSL3UAHUDXKFSNVUZRF5UHPMWZ6BFDTJ7M6USDXIEDNPPQYYYCU3VY";
const userKey = "UCPG6SOEGOEHQAZ3LHAYFDCPLCY6EEVFEJF6C3XIK3TCMPBTZEJQUC26";
const plain = { ...defaultLeafnodeOptions, listen: { host: "0.0.0.0", port: 7422 } };
const anybody = { nkey: null, account: null, permissions: null, allowedConnectionTypes: [] };

describe("the leafnodes block", () => {
  test("is disabled without a listener and without remotes", () => {
    expect(optionsOf("leafnodes {}").leafnodes).toBeNull();
    expect(optionsOf("leafnodes { host: a }").leafnodes).toBeNull();
  });

  test("sets the listen address for leaf nodes", () => {
    expect(optionsOf("leaf { port: 7422 }").leafnodes).toEqual(plain);
    expect(optionsOf("leaf { port: 7422 }").leafnodes?.listen).toEqual(plain.listen);
    const free = { host: "127.0.0.1", port: 0 };
    expect(optionsOf('leafnodes { listen: "127.0.0.1:-1" }').leafnodes?.listen).toEqual(free);
    expect(optionsOf("leafnodes { net: 127.0.0.1, port: -1 }").leafnodes?.listen).toEqual(free);
  });

  const ann = { ...anybody, name: "a", password: "b", account: "X" };
  const keys: readonly (readonly [string, Partial<LeafnodeOptions>])[] = [
    [
      "authorization { user: a, password: b, account: X, timeout: 5 }",
      { authorization: { user: ann, users: [] }, authTimeoutMillis: 5000 },
    ],
    [
      "authorization { users: [{user: a, pass: b, account: X}] }",
      { authorization: { user: null, users: [ann] } },
    ],
    [
      `authorization { nkey: ${userKey} }`,
      {
        authorization: {
          user: { ...anybody, name: null, password: null, nkey: userKey },
          users: [],
        },
      },
    ],
    ["authorization { timeout: 5 }", { authTimeoutMillis: 5000 }],
    ['reconnect: "5s"', { reconnectMillis: 5000 }],
    ['dial_timeout: "5s"', { dialTimeoutMillis: 5000 }],
    ['advertise: "a:1", no_advertise: true', { advertise: "a:1", noAdvertise: true }],
    ['min_version: "2.10.0"', { minVersion: "2.10.0" }],
    ["compression: off", { compression: { mode: "off", thresholdsMillis: [] } }],
    ["isolate: true", { isolatesInterest: true }],
    ['ping_interval: "5s", ping_max: 3', { pingIntervalMillis: 5000, pingMax: 3 }],
    ["write_timeout: close", { writeTimeout: "close" }],
  ];
  test.each(keys)("%s is read", (block, change) => {
    expect(optionsOf(`leafnodes { port: 7422, ${block} }`).leafnodes).toEqual({
      ...plain,
      ...change,
    });
  });

  const faults: readonly (readonly [string, string])[] = [
    ["5", '1:0: "leafnodes" takes a block, got a number'],
    ["{ foo: 1 }", '1:12: unknown field "foo"'],
    ['{ min_version: "2.7.9" }', "1:12: the minimum version should be at least 2.8.0"],
    ["{ min_version: x }", '1:12: "min_version" takes a version like "2.10.0", got "x"'],
    [
      "{ authorization { user: a, password: b, users: [{user: c, password: d}] } }",
      "1:12: can not have a single user/pass and a users array",
    ],
    [
      "{ authorization { users: [{user: a, password: b}, {user: a, password: d}] } }",
      '1:12: duplicate user "a" detected in leafnode authorization',
    ],
  ];
  test.each(faults)("leafnodes %s is refused", (block, reason) => {
    expect(errorOf(`leafnodes ${block}`)).toBe(`t.conf:${reason}`);
  });
});

describe("a remote of the leafnodes block", () => {
  const hub = { scheme: "nats", host: "a", port: 7422, user: "", password: "" };
  const one: LeafnodeRemote = { ...defaultLeafnodeRemote, urls: [hub] };
  const keys: readonly (readonly [string, Partial<LeafnodeRemote>])[] = [
    ["", {}],
    ['urls: ["nats://a", "tls://a:5"]', { urls: [hub, { ...hub, scheme: "tls", port: 5 }] }],
    ['url: "wss://a:443/x/y/"', { urls: [{ ...hub, scheme: "wss", port: 443, path: "x/y" }] }],
    ["no_randomize: true", { noRandomize: true }],
    ["account: X", { account: "X" }],
    ["local: X", { account: "X" }],
    ["credentials: a.creds", { credentialsFile: "a.creds" }],
    [`creds: "~/$NAME/$\{NAME}.creds"`, { credentialsFile: "/home/ann/bob/bob.creds" }],
    [`nkey: ${seed}`, { nkey: seed }],
    ["hub: true", { isHub: true }],
    ["deny_imports: x, deny_exports: [y, z]", { denyImports: ["x"], denyExports: ["y", "z"] }],
    ["compression: fast", { compression: { mode: "s2_fast", thresholdsMillis: [] } }],
    ["ws_compression: true, ws_no_masking: true", { compressesWebsocket: true, noMasking: true }],
    [
      'first_info_timeout: "2s", dial_timeout: "3s"',
      { firstInfoTimeoutMillis: 2000, dialTimeoutMillis: 3000 },
    ],
    ["jetstream_cluster_migrate: true", { migratesLeaders: true }],
    [
      'js_cluster_migrate { leader_migrate_delay: "5s" }',
      { migratesLeaders: true, migrateDelayMillis: 5000 },
    ],
    ["isolate: true, request_isolation: true", { isLocalIsolated: true, requestsIsolation: true }],
    ["disabled: true", { isDisabled: true }],
    ["ignore_discovered_servers: true", { ignoresDiscovered: true }],
    [
      'url: "ws://a", proxy { url: "http://p:1", username: u, password: v, timeout: "5s" }',
      {
        urls: [{ ...hub, scheme: "ws" }],
        proxy: { url: "http://p:1", user: "u", password: "v", timeoutMillis: 5000 },
      },
    ],
  ];
  test.each(keys)("%s is read", (block, change) => {
    const { options } = load(`leafnodes { remotes: [{url: a, ${block}}] }`, {
      HOME: "/home/ann",
      NAME: "bob",
    });
    expect(options.leafnodes?.remotes).toEqual([{ ...one, ...change }]);
  });

  test("needs no certificate of its own for TLS", () => {
    const { leafnodes } = optionsOf("leafnodes { remotes: [{url: a, tls {insecure: true}}] }");
    expect(leafnodes?.remotes[0]?.tls).toMatchObject({ certificates: [], isInsecure: true });
  });

  const faults: readonly (readonly [string, string])[] = [
    ["nkey: secret", '1:31: "nkey" takes a user seed (SU...), got a string'],
    [`nkey: ${seed}, creds: c`, "Remote leafnode can not have both creds and nkey defined"],
    [
      'urls: ["nats://a", "ws://u:secret@b"]',
      'remote leaf node configuration cannot have a mix of websocket and non-websocket urls: ["nats://a:7422" "ws://b:7422"]',
    ],
    ['proxy: {url: "ftp://p"}', "proxy URL scheme must be http or https, got: ftp"],
    ['proxy: {url: "https://p"}', "HTTPS proxies are not supported yet"],
    ["proxy: {url: secret}", "proxy URL takes the form http://host:port"],
    [
      'proxy: {url: "http://p", username: u}',
      "proxy username and password must both be specified or both be empty",
    ],
    ['deny_imports: "a b"', '1:31: subject "a b" is not a valid subject'],
    ["tls {verify_cert_and_check_known_urls: true}", "not supported in this context"],
  ];
  test.each(faults)("%s is refused", (block, reason) => {
    const error = errorOf(`leafnodes { remotes: [{url: a, ${block}}] }`);
    expect(error).toContain(reason);
    expect(error).not.toContain("secret");
    expect(error).not.toContain(seed);
  });

  test("is rejected without an address, or as a duplicate", () => {
    expect(errorOf("leafnodes { remotes: [{account: X}] }")).toBe(
      't.conf:1:34: an entry of "remotes" needs a url',
    );
    const twice = 'leafnodes { remotes: [{url: "nats://u:secret@a"}, {url: "nats://u:secret@a"}] }';
    expect(errorOf(twice)).toBe(
      't.conf:1:76: duplicate remote urls=["nats://a:7422"], account="$G"',
    );
  });

  test("an unused proxy causes a warning", () => {
    const { warnings } = load('leafnodes { remotes: [{url: a, proxy {url: "http://p"}}] }');
    expect(warnings[0]).toContain("proxy configuration will be ignored");
  });
});

describe("leafnodes combined with other settings", () => {
  const faults: readonly (readonly [string, string])[] = [
    [
      "leafnodes { port: 7422, authorization { user: a, password: b, account: X } }",
      'cannot find local account "X" specified in leafnode authorization',
    ],
    [
      "leafnodes { remotes: [{url: a, account: X}] }",
      'cannot find local account "X" specified in leafnode remote',
    ],
    ['leafnodes { port: 7422, advertise: "a:b:c" }', "invalid LeafNode.Advertise value of a:b:c"],
  ];
  test.each(faults)("%s is refused at start", (text, reason) => {
    expect(messageOf(() => configured(text))).toBe(reason);
  });

  test("can refer to configured accounts", () => {
    const text =
      "accounts { X {} }, leafnodes { port: 7422, authorization { user: a, password: b, account: X } }";
    expect(configured(text).leafnodes?.authorization?.user?.account).toBe("X");
  });
});

describe("deny_imports without deny_exports", () => {
  const errorWith = (lists: string): string =>
    errorOf(`leafnodes { remotes: [{ url: a\n${lists} }] }`);

  test.each(['"private.>"', '["$SYS.>", "*.a"]', '"$KV.b.>"', '"$O.b.>"'])(
    "is refused for %s",
    (list) => {
      expect(errorWith(`deny_imports: ${list}`)).toMatch(
        /^t\.conf:2:1: .*add deny_exports with the same subjects .* deny_exports: \[\] to send them$/,
      );
      expect(errorWith(`deny_imports: ${list}, deny_exports: []`)).toBe("");
    },
  );

  test.each(['">"', '["_INBOX.>", "$JS.API.>"]', "[]"])("is accepted for %s", (list) => {
    expect(errorWith(`deny_imports: ${list}`)).toBe("");
  });
});
