import { describe, expect, test } from "bun:test";
import type { Options } from "../../../../src/config/options/options.ts";
import {
  defaultWebsocketOptions,
  type WebsocketOptions,
} from "../../../../src/config/options/websocket-options.ts";
import { configured, errorOf, messageOf, optionsOf } from "../loading.ts";

const enough = "port: 80, no_tls: true";
const plain = { ...defaultWebsocketOptions, host: "0.0.0.0", port: 80, noTls: true };

function websocketOf(block: string): Options["websocket"] {
  return optionsOf(`websocket { ${enough}, ${block} }`).websocket;
}

describe("the websocket block", () => {
  test("is disabled without a port, whatever else it sets", () => {
    expect(optionsOf("debug: false").websocket).toBeNull();
    expect(optionsOf("websocket { same_origin: true }").websocket).toBeNull();
  });

  test("listens on the configured address", () => {
    expect(optionsOf(`websocket { ${enough} }`).websocket).toEqual(plain);
    const elsewhere = { ...plain, host: "127.0.0.1", port: 0 };
    expect(optionsOf('ws { listen: "127.0.0.1:-1", no_tls: true }').websocket).toEqual(elsewhere);
    expect(optionsOf("ws { net: 127.0.0.1, port: -1, no_tls: true }").websocket).toEqual(elsewhere);
  });

  const keys: readonly (readonly [string, Partial<WebsocketOptions>])[] = [
    ['advertise: "a:1"', { advertise: "a:1" }],
    ["same_origin: true", { sameOrigin: true }],
    ['allowed_origins: "http://a"', { allowedOrigins: ["http://a"] }],
    ['origin: ["http://a", "https://b:9"]', { allowedOrigins: ["http://a", "https://b:9"] }],
    ["handshake_timeout: 5", { handshakeTimeoutMillis: 5000 }],
    ['handshake_timeout: "1.5s"', { handshakeTimeoutMillis: 1500 }],
    ["compression: true", { compression: true }],
    ["compress: true", { compression: true }],
    ["authorization { user: a, pass: b }", { user: "a", password: "b" }],
    ["authentication { token: t, timeout: 1.5 }", { token: "t", authTimeoutMillis: 1500 }],
    ["user_cookie: u, pass_cookie: p", { userCookie: "u", passwordCookie: "p" }],
    ["token_cookie: t", { tokenCookie: "t" }],
    ["headers { X-A: b, x-c: d }", { headers: { "X-A": "b", "x-c": "d" } }],
    ['ping_interval: "5s"', { pingIntervalMillis: 5000 }],
  ];
  test.each(keys)("%s is read", (block, change) => {
    expect(websocketOf(block)).toEqual({ ...plain, ...change });
  });

  const faults: readonly (readonly [string, string])[] = [
    ["websocket: 5", 't.conf:1:0: "websocket" takes a block, got a number'],
    ["websocket { foo: 1 }", 't.conf:1:12: unknown field "foo"'],
    ["websocket { listen: a }", 't.conf:1:12: "listen" takes a port, or "host:port", got "a"'],
    ["websocket { no_tls: 1 }", 't.conf:1:12: "no_tls" takes true or false, got 1'],
    [
      "websocket { origins: [{}] }",
      't.conf:1:24: an entry of "origins" takes a string, got a block',
    ],
    [
      "websocket { origins: {} }",
      't.conf:1:12: "origins" takes a string or a list of strings, got a block',
    ],
    [
      "websocket { handshake_timeout: true }",
      't.conf:1:12: "handshake_timeout" takes seconds, or a duration like "30s" or "1h30m", got true',
    ],
    [
      "websocket { handshake_timeout: 5x }",
      't.conf:1:12: "handshake_timeout" takes seconds, or a duration like "30s" or "1h30m", got "5x"',
    ],
    ["websocket { headers: 5 }", 't.conf:1:12: "headers" takes a block of strings, got a number'],
    ["websocket { headers { a: [] } }", 't.conf:1:22: "a" takes a string, got a list'],
    [
      "websocket { authorization { users: [] } }",
      't.conf:1:28: unknown field "users" (did you mean "user"?)',
    ],
    ["websocket { tls { cert_file: x } }", "t.conf:1:12: missing 'key_file' in TLS configuration"],
  ];
  test.each(faults)("%j is refused", (text, reason) => {
    expect(errorOf(text)).toBe(reason);
  });
});

describe("the websocket block combined with other settings", () => {
  const users = "authorization { users: [{user: a, password: a}] }";
  const faults: readonly (readonly [string, string, string])[] = [
    [
      "websocket { port: 80 }",
      "",
      'websocket requires TLS configuration: add a "tls" block to it, or "no_tls: true" for plaintext',
    ],
    [
      `websocket { ${enough}, origin: "/x" }`,
      "",
      'unable to parse allowed origin: parse "/x": invalid URI for request',
    ],
    [
      `websocket { ${enough}, origin: "ftp://a" }`,
      "",
      'unable to parse allowed origin "ftp://a": allowed origins must be absolute URLs with http or https scheme',
    ],
    [
      `websocket { ${enough}, origin: "http://" }`,
      "",
      'unable to parse allowed origin "http://": host is required',
    ],
    [
      `websocket { ${enough}, no_auth_user: a }`,
      "",
      'no_auth_user: "a" present, but users/nkeys are not defined',
    ],
    [
      `websocket { ${enough}, no_auth_user: b }`,
      users,
      'no_auth_user: "b" not present as user or nkey in authorization block or account configuration',
    ],
    [
      `websocket { ${enough}, authorization { user: x } }`,
      users,
      "websocket authentication username not compatible with presence of users/nkeys",
    ],
    [
      `websocket { ${enough}, authorization { token: x } }`,
      users,
      "websocket authentication token not compatible with presence of users/nkeys",
    ],
    [
      `websocket { ${enough}, jwt_cookie: j }`,
      "",
      'trusted operators or trusted keys configuration is required for JWT authentication via cookie "j"',
    ],
    [
      `websocket { ${enough}, headers { Host: b } }`,
      "",
      'websocket: invalid header "Host" not allowed',
    ],
    [
      `websocket { ${enough}, headers { Sec-WebSocket-X: b } }`,
      "",
      'websocket: invalid header "Sec-WebSocket-X", "Sec-WebSocket-" prefix not allowed',
    ],
  ];
  test.each(faults)("%s with %j is refused", (block, rest, reason) => {
    expect(messageOf(() => configured(`${block}\n${rest}`))).toBe(reason);
  });

  test("may name a configured user as its no_auth_user", () => {
    const text = `websocket { ${enough}, no_auth_user: a }\n${users}`;
    expect(messageOf(() => configured(text))).toBe("");
  });
});
