import { describe, expect, test } from "bun:test";
import { errorOf, load, optionsOf } from "../loading.ts";

const userKey = "UCPG6SOEGOEHQAZ3LHAYFDCPLCY6EEVFEJF6C3XIK3TCMPBTZEJQUC26";
const accountKey = "ACY3HU6ZITXDJRK22BYW5ITVF7BISGS6YKXLPD4HRR4RX5JN3XACPA2K";

describe("the authorization block", () => {
  test("takes one user, or a token", () => {
    expect(optionsOf("authorization { user: a, password: $2a$11$x }").authorization).toMatchObject({
      user: "a",
      password: "$2a$11$x",
      token: null,
      timeoutMillis: 0,
    });
    expect(optionsOf("authorization { token: t }").authorization.token).toBe("t");
  });

  test("takes users by name and by nkey, with default permissions for those without", () => {
    const { users } = optionsOf(`authorization {
      default_permissions: { publish: d }
      users: [
        { user: a, password: p }
        { username: b, pass: p, permissions: { publish: own } }
        { nkey: ${userKey}, allowed_connection_types: [mqtt, STANDARD] }
      ]
    }`).authorization;
    expect(users.map((user) => user.permissions?.publish.allow)).toEqual([["d"], ["own"], ["d"]]);
    expect(users.map(({ name, password, nkey }) => [name, password, nkey])).toEqual([
      ["a", "p", null],
      ["b", "p", null],
      [null, null, userKey],
    ]);
    expect(users[2]?.allowedConnectionTypes).toEqual(["STANDARD", "MQTT"]);
  });

  const timeouts: readonly (readonly [string, number])[] = [
    ["5", 5000],
    ["0.5", 500],
    ["3s", 3000],
    ["1.5s", 1500],
    ["2m", 120_000],
    ["0", 0],
  ];
  test.each(timeouts)("timeout %s is %d ms", (text, millis) => {
    const { authorization } = optionsOf(`authorization { timeout: ${text} }`);
    expect(authorization.timeoutMillis).toBe(millis);
  });

  test("an empty secret gets a note", () => {
    expect(load('authorization { token: "" }').notes).toEqual([
      't.conf:1:16: "token" is empty: it does not restrict access',
    ]);
    expect(load('authorization { user: a, password: "" }').notes).toEqual([
      't.conf:1:25: "password" is empty: the user name alone is enough to log in',
    ]);
    expect(load("authorization { token: x }").notes).toEqual([]);
  });

  test("warns of a high timeout", () => {
    expect(load("authorization { timeout: 70 }").warnings).toEqual([
      "t.conf:1:16: invalid use of field \"timeout\": timeout of 70 (70.000000 seconds) is high, consider keeping it under 60 seconds. possibly caused by unquoted duration; use '1m' instead of 1m, for example",
    ]);
  });

  const faults: readonly (readonly [string, string])[] = [
    ["{ user: a, token: t }", "1:0: Cannot have a user/pass and token"],
    ["{ user: a, users: [] }", "1:0: Can not have a single user/pass and a users array"],
    ["{ token: a, users: [] }", "1:0: Can not have a token and a users array"],
    ["{ users: [{user: a}, {user: a}] }", '1:0: Duplicate user "a" detected'],
    [
      `{ users: [{nkey: ${userKey}}, {nkey: ${userKey}}] }`,
      `1:0: Duplicate nkey "${userKey}" detected`,
    ],
    ["{ users: x }", '1:16: "users" takes a list of users, got a string'],
    [
      "{ users: [x] }",
      '1:24: an entry of "users" takes a block with user and password, or nkey, got a string',
    ],
    ["{ users: [{password: x}] }", "1:25: User entry requires a user"],
    ["{ users: [{nkey: x}] }", '1:25: "nkey" takes a user public key (U...), got a string'],
    [
      `{ users: [{nkey: ${accountKey}}] }`,
      '1:25: "nkey" takes a user public key (U...), got a string',
    ],
    [
      `{ users: [{user: a, nkey: ${userKey}}] }`,
      "1:34: Nkey users do not take usernames or passwords",
    ],
    ["{ users: [{user: a, foo: 1}] }", '1:34: unknown field "foo"'],
    ["{ users: [{user: []}] }", '1:25: "user" takes a string, got a list'],
    [
      "{ users: [{user: a, clients: x}] }",
      '1:34: "clients" takes STANDARD, WEBSOCKET, LEAFNODE, LEAFNODE_WS, MQTT, MQTT_WS or IN_PROCESS, got "x"',
    ],
    [
      "{ users: [{user: a, clients: [5]}] }",
      '1:44: an entry of "clients" takes STANDARD, WEBSOCKET, LEAFNODE, LEAFNODE_WS, MQTT, MQTT_WS or IN_PROCESS, got 5',
    ],
    [
      "{ timeout: x }",
      '1:16: "timeout" takes seconds, or a duration like "30s" or "1h30m", got "x"',
    ],
    [
      "{ timeout: [] }",
      '1:16: "timeout" takes seconds, or a duration like "30s" or "1h30m", got a list',
    ],
    ["{ foo: x }", '1:16: unknown field "foo"'],
  ];
  test.each(faults)("%s is refused", (text, reason) => {
    expect(errorOf(`authorization ${text}`)).toBe(`t.conf:${reason}`);
  });
});
