import { describe, expect, test } from "bun:test";
import { changesBetween } from "../../../../src/config/diff/changes.ts";
import { configured, optionsOf } from "../loading.ts";

function changed(before: string, after: string): readonly (string | null)[] {
  const { changes, unsupported } = changesBetween(configured(before), configured(after));
  expect(unsupported).toEqual([]);
  return changes.map((change) => change.text);
}

function kindsOf(before: string, after: string): readonly string[] {
  return changesBetween(configured(before), configured(after)).changes.map(({ kind }) => kind);
}

describe("blocks that change only with a restart", () => {
  const websocket = "websocket { port: -1, no_tls: true, authorization { user: a, pass: secret } }";

  test("reject a change without revealing their contents", () => {
    const unsupportedIn = (before: string, after: string): readonly string[] =>
      changesBetween(configured(before), configured(after)).unsupported;
    expect(unsupportedIn(websocket, websocket.replace("secret", "other"))).toEqual([
      "config reload not supported for Websocket",
    ]);
    expect(unsupportedIn("debug: false", "leafnodes { port: -1 }")).toEqual([
      "config reload not supported for LeafNode port: old=none, new=any",
    ]);
  });

  test("keep their current port if the new one is -1", () => {
    const fixed = websocket.replace("-1", "8080");
    expect(changed(fixed, websocket)).toEqual([]);
    expect(changed("leafnodes { port: 7422 }", "leafnodes { port: -1 }")).toEqual([]);
    expect(changesBetween(configured(websocket), configured(fixed)).unsupported).toHaveLength(1);
  });

  test("may be reordered", () => {
    const turned = "websocket { authorization { pass: secret, user: a }, no_tls: true, port: -1 }";
    expect(changed(websocket, turned)).toEqual([]);
  });
});

describe("changes between two configurations", () => {
  test("are none when only the form differs", () => {
    const before = "accounts { A {users [{user: a}]}, B {} }\nserver_tags: [x, y]";
    const after = "server_tags [y\nx]\n# moved\naccounts { B {}, A {users [{user: a}]} }";
    expect(changesBetween(configured(before), configured(after))).toEqual({
      changes: [],
      unsupported: [],
    });
  });

  const texts: readonly (readonly [string, string, readonly (string | null)[]])[] = [
    ["debug: false", "debug: true", ["Reloaded: debug = true"]],
    ["trace: false", "trace: true", ["Reloaded: trace = true"]],
    [
      "debug: false",
      "trace_verbose: true",
      ["Reloaded: trace = true", "Reloaded: trace_verbose = true"],
    ],
    ["logtime: true", "logtime: false", ["Reloaded: logtime = false"]],
    ["debug: false", "log_file: f", ["Reloaded: log_file = f"]],
    ["debug: false", "max_traced_msg_len: 5", ["Reloaded: max_traced_msg_len = 5"]],
    ["debug: false", "max_connections: 5", ["Reloaded: max_connections = 5"]],
    ["debug: false", "max_payload: 5", ["Reloaded: max_payload = 5"]],
    ["debug: false", "max_control_line: 512", ["Reloaded: max_control_line = 512"]],
    ["debug: false", "ping_interval: 5s", ["Reloaded: ping_interval = 5s"]],
    ["debug: false", "ping_max: 5", ["Reloaded: ping_max = 5"]],
    ["debug: false", "write_deadline: 1m0s", ["Reloaded: write_deadline = 1m0s"]],
    ["debug: false", "lame_duck_duration: 30s", ["Reloaded: lame_duck_duration = 30s"]],
    ["debug: false", 'client_advertise: "h:1"', ["Reload: client_advertise = h:1"]],
    ["debug: false", "pid_file: p", ["Reloaded: pid_file = p"]],
    ["pid_file: p", "debug: false", [null]],
    ["ports_file_dir: a", "ports_file_dir: b", ["Reloaded: ports_file_dir = b"]],
    ["debug: false", "connect_error_reports: 5", ["Reloaded: connect_error_reports = 5"]],
    ["debug: false", "reconnect_error_reports: 5", ["Reloaded: reconnect_error_reports = 5"]],
    [
      "debug: false",
      "no_fast_producer_stall: true",
      ["Reloaded: fast producers will not be stalled"],
    ],
    ["no_fast_producer_stall: true", "debug: false", ["Reloaded: fast producers will be stalled"]],
    ["debug: false", "server_tags: a", ["Reloaded: tags"]],
    ["debug: false", "server_metadata {a: b}", ["Reloaded: metadata"]],
    ["debug: false", "cluster {name: x}", ["Reloaded: cluster"]],
    [
      "authorization {user: a, password: b}",
      "authorization {user: c, password: d}",
      ["Reloaded: authorization username", "Reloaded: authorization password"],
    ],
    ["authorization {token: a}", "authorization {token: b}", ["Reloaded: authorization token"]],
    ["debug: false", "authorization {timeout: 1.5}", ["Reloaded: authorization timeout = 1.5"]],
    [
      "authorization {users: [{user: a}]}",
      "authorization {users: [{user: a, permissions {publish: x}}]}",
      ["Reloaded: authorization users"],
    ],
    ["accounts {A {}}", "accounts {A {users [{user: a}]}}", ["Reloaded: authorization users"]],
    ["accounts {A {}}", "accounts {A {}, B {}}", ["Reloaded: accounts"]],
    ["mappings {a: b}", "mappings {a: c}", ["Reloaded: accounts"]],
    [
      "authorization {users: [{user: a}]}",
      "authorization {users: [{user: a}]}\nno_auth_user: a",
      ["Reloaded: no_auth_user = a"],
    ],
  ];
  test.each(texts)("from %j to %j are reported", (before, after, expected) => {
    expect(changed(before, after)).toEqual(expected);
  });

  test("carry the old value where that is needed", () => {
    const { changes } = changesBetween(configured("pid_file: a"), configured("pid_file: b"));
    expect(changes).toEqual([{ kind: "pid-file", old: "a", text: "Reloaded: pid_file = b" }]);
  });

  test("have a kind that says how to apply them", () => {
    expect(kindsOf("debug: false", "debug: true, max_payload: 5, ping_max: 1")).toEqual([
      "log",
      "setting",
      "max-payload",
    ]);
  });

  const fixed: readonly (readonly [string, string, string])[] = [
    ["port: 1", "port: 2", "Port: old=1, new=2"],
    ["host: a", "host: b", "Host: old=a, new=b"],
    ["debug: false", "server_name: b", "ServerName: old=, new=b"],
    ["debug: false", "max_pending: 128MB", "MaxPending: old=67108864, new=134217728"],
    ["debug: false", "max_subscriptions: 5", "MaxSubs: old=0, new=5"],
    ["debug: false", "no_header_support: true", "NoHeaderSupport: old=false, new=true"],
    ["http: 1", "http: 2", "HTTPPort: old=1, new=2"],
    ["debug: false", "system_account: A", "SystemAccount: old=$SYS, new=A"],
  ];
  test.each(fixed)("from %j to %j need a restart", (before, after, what) => {
    const { unsupported } = changesBetween(configured(before), configured(after));
    expect(unsupported).toContain(`config reload not supported for ${what}`);
  });

  test("to a random port keep the current port", () => {
    expect(changesBetween(configured("port: 1"), configured("port: -1")).unsupported).toEqual([]);
  });
});

const files = "cert_file: a, key_file: b";

function told(before: string, after: string): readonly (string | null)[] {
  const { changes, unsupported } = changesBetween(optionsOf(before), optionsOf(after));
  expect(unsupported).toEqual([]);
  return changes.map(({ text }) => text);
}

test("every reload reads the certificates again and reports that", () => {
  expect(told(`tls { ${files} }`, `tls { ${files} }`)).toEqual(["Reloaded: tls = enabled"]);
  expect(told("", "")).toEqual([]);
});

test("a reload can turn TLS on and off for MQTT", () => {
  const mqtt = (more: string): string =>
    `server_name: a\njetstream {}\nmqtt { port: 1883, ${more} }`;
  expect(changed(mqtt(""), mqtt(`tls { ${files} }`))).toEqual([]);
  expect(changed(mqtt(`tls { ${files} }`), mqtt(""))).toEqual([]);
});

test("the settings of a tls block can be reloaded", () => {
  const key = "a".repeat(64);
  const block = `${files}, timeout: 4, pinned_certs: ["${key}"], handshake_first: "200ms"`;
  expect(told("", `tls { ${block} }\nallow_non_tls: true`)).toEqual([
    "Reloaded: authorization timeout = 5",
    "Reloaded: tls timeout = 4",
    "Reloaded: tls = enabled",
    "Reloaded: 1 pinned_certs",
    "Reloaded: Client TLS handshake first: true",
    "Reloaded: Client TLS handshake first fallback delay: 200ms",
    "Reloaded: allow_non_tls = true",
  ]);
  expect(told(`tls { ${files} }`, "")).toEqual([
    "Reloaded: authorization timeout = 2",
    "Reloaded: tls = disabled",
  ]);
});

test("certificate-authenticated clients are authenticated again, on every listener", () => {
  const websocket = (more: string): string => `websocket { port: 1, tls { ${files}, ${more} } }`;
  const text = "Reloaded: authorization by certificate";
  expect(told(`tls { ${files} }`, `tls { ${files}, verify_and_map: true }`)).toContain(text);
  expect(told(websocket(""), websocket("verify_and_map: true"))).toEqual([text]);
});
