import { describe, expect, test } from "bun:test";
import type { AccountOptions } from "../../../../src/config/options/options.ts";
import { errorOf, load, optionsOf } from "../loading.ts";

const accountKey = "ACY3HU6ZITXDJRK22BYW5ITVF7BISGS6YKXLPD4HRR4RX5JN3XACPA2K";

/** Parses the text as account A, in a configuration that also has an account B. */
function accountOf(text: string): AccountOptions | undefined {
  return optionsOf(`accounts { A ${text}, B {} }`).accounts[0];
}

function validationError(text: string): string {
  return errorOf(`accounts { A ${text}, B {} }`).replace(/^t\.conf:1:\d+: /, "");
}

describe("the accounts block", () => {
  test("can be a plain list of names", () => {
    expect(optionsOf("accounts: [A, B]").accounts.map(({ name }) => name)).toEqual(["A", "B"]);
    expect(errorOf("accounts: [A, A]")).toBe("t.conf:1:14: Duplicate Account Entry: A");
    expect(errorOf('accounts: ["$G"]')).toBe('t.conf:1:12: "$G" is a Reserved Account');
  });

  test("gives every account its users, default permissions and limits", () => {
    const account = accountOf(`{
      nkey: ${accountKey}
      default_permissions { subscribe: s }
      users [ {user: u, password: p} ]
      limits { max_connections: 5, max_subs: 1k, max_pay: 1MB, max_leafnodes: 2 }
    }`);
    expect(account?.nkey).toBe(accountKey);
    expect(account?.users[0]?.permissions?.subscribe.allow).toEqual(["s"]);
    expect(account?.limits).toEqual({
      maxConnections: 5,
      maxSubscriptions: 1000,
      maxPayload: 1024 * 1024,
      maxLeafnodes: 2,
    });
    expect(accountOf("{}")?.limits.maxPayload).toBe(-1);
  });

  test("skips entries that only define variables", () => {
    const { accounts } = optionsOf("accounts { V: 1, A { limits { max_conn: $V } } }");
    expect(accounts.map(({ name, limits }) => [name, limits.maxConnections])).toEqual([["A", 1]]);
  });

  const faults: readonly (readonly [string, string])[] = [
    [
      "5",
      '"A" takes a block with the account\'s settings, such as users and exports, got a number',
    ],
    ["{ foo: 1 }", 'unknown field "foo"'],
    ["{ nkey: x }", '"nkey" takes an account public key (A...), got a string'],
    ["{ limits: 5 }", '"limits" takes a block of limits, got a number'],
    ["{ limits { foo: 5 } }", 'Unknown field "foo" parsing account limits'],
  ];
  test.each(faults)("%s is refused", (text, reason) => {
    expect(validationError(text)).toBe(reason);
  });

  test("requires user names to be unique across all accounts and the authorization block", () => {
    const users = "users [{user: u}]";
    expect(errorOf(`accounts { A {${users}}, B {${users}} }`)).toBe(
      't.conf:1:37: Duplicate user "u" detected',
    );
    expect(errorOf(`authorization {${users}}\naccounts { A {${users}} }`)).toBe(
      't.conf:2:15: Duplicate user "u" detected',
    );
    expect(errorOf(`accounts { A {${users}} }\nauthorization {${users}}`)).toBe(
      't.conf:2:1: Duplicate user "u" detected',
    );
  });

  test("cannot have users together with a single user or a token", () => {
    const accounts = "accounts { A {users [{user: u}]} }";
    expect(errorOf(`authorization { user: a }\n${accounts}`)).toBe(
      "t.conf:2:15: Can not have a single user/pass and accounts",
    );
    expect(errorOf(`authorization { token: a }\n${accounts}`)).toBe(
      "t.conf:2:15: Can not have a token and accounts",
    );
    expect(errorOf(`${accounts}\nauthorization { user: a }`)).toBe(
      "t.conf:2:1: Can not have a single user/pass and a users array",
    );
    expect(errorOf("accounts { A {} }\nauthorization { token: a }")).toBe("");
  });
});

describe("mappings", () => {
  test("have one destination, or several by weight and cluster", () => {
    expect(
      accountOf(`{ mappings {
        a: b
        "c.*": {destination: "d.$1", weight: 50%}
        e: [{dest: f, weight: 20, cluster: x}, {dest: g, weight: "90%"}]
      } }`)?.mappings,
    ).toEqual([
      { source: "a", destinations: [{ destination: "b", weight: 100, cluster: null }] },
      { source: "c.*", destinations: [{ destination: "d.$1", weight: 50, cluster: null }] },
      {
        source: "e",
        destinations: [
          { destination: "f", weight: 20, cluster: "x" },
          { destination: "g", weight: 90, cluster: null },
        ],
      },
    ]);
  });

  const faults: readonly (readonly [string, string])[] = [
    ["5", '"mappings" takes a block, got a number'],
    ['{"a..b": c}', 'Subject "a..b" is not a valid subject'],
    ["{a: [b]}", 'an entry of "a" takes a block with destination and weight, got a string'],
    ["{a: {dest: b}}", 'Missing weight for mapping destination "b"'],
    ["{a: {dest: b, weight: x}}", '"weight" takes a percentage from 0 to 100, got "x"'],
    ["{a: {dest: b, weight: 101}}", '"weight" takes a percentage from 0 to 100, got 101'],
    ["{a: {dest: b, foo: 1}}", 'Unknown field "foo" for mapping destination'],
    [
      "{a: [{dest: b, weight: 60}, {dest: c, weight: 60}]}",
      'Error adding mapping for "a" : total weight needs to be <= 100',
    ],
    [
      "{a: [{dest: b, weight: 10}, {dest: b, weight: 10}]}",
      'Error adding mapping for "a" : duplicate entry for "b"',
    ],
    ['{"a.*": "b.*"}', 'Error adding mapping for "a.*" to "b.*" : invalid subject'],
  ];
  test.each(faults)("%s is refused", (text, reason) => {
    expect(validationError(`{ mappings: ${text} }`)).toBe(reason);
  });
});

describe("exports", () => {
  const stream = {
    kind: "stream",
    subject: "s.>",
    accounts: [],
    accountTokenPosition: 0,
    responseType: "single",
    thresholdMillis: null,
    latency: null,
    allowTrace: false,
  };
  const service = { ...stream, kind: "service", subject: "r" };
  const read: readonly (readonly [string, unknown])[] = [
    ["{stream: s.>}", stream],
    ["{stream: s.>, accounts: [B]}", { ...stream, accounts: ["B"] }],
    ["{stream: s.>, account_token_position: 2}", { ...stream, accountTokenPosition: 2 }],
    ["{service: r}", service],
    ["{service: r, allow_trace: true}", { ...service, allowTrace: true }],
    ["{service: r, response: Stream}", { ...service, responseType: "stream" }],
    ["{response_type: chunk, service: r}", { ...service, responseType: "chunked" }],
    ["{service: r, threshold: 5s}", { ...service, thresholdMillis: 5000 }],
    ["{service: r, latency: l}", { ...service, latency: { sampling: 100, subject: "l" } }],
    [
      "{service: r, latency: {sampling: 10%, subject: l}}",
      { ...service, latency: { sampling: 10, subject: "l" } },
    ],
    [
      "{service: r, latency: {sampling: Headers, subject: l}}",
      { ...service, latency: { sampling: "headers", subject: "l" } },
    ],
  ];
  test.each(read)("%s is read", (text, expected) => {
    expect(accountOf(`{ exports: [${text}] }`)?.exports as unknown).toEqual([expected]);
  });

  const faults: readonly (readonly [string, string])[] = [
    ["5", '"exports" takes a list of exports, got a number'],
    ["[5]", 'an entry of "exports" takes a block with stream or service, got a number'],
    ["[{stream: a, service: b}]", 'Detected service "b" but already saw a stream'],
    ["[{service: a, stream: b}]", 'Detected stream "b" but already saw a service'],
    ["[{stream: []}]", '"stream" takes a string, got a list'],
    [
      "[{service: a, response: x}]",
      '"response" takes single, stream, chunked, singleton or chunk, got "x"',
    ],
    [
      "[{service: a, response: single, response_type: single}]",
      "Duplicate response type definition",
    ],
    ["[{stream: a, response: single}]", "Detected response directive on non-service"],
    ["[{stream: a, threshold: 5s}]", "Detected response directive on non-service"],
    ["[{stream: a, latency: l}]", "Detected latency directive on non-service"],
    ["[{stream: a, allow_trace: false}]", "Detected allow_trace directive on non-service"],
    ["[{service: a, threshold: 5}]", '"threshold" takes a duration like "30s" or "1h30m", got 5'],
    [
      "[{service: a, latency: {sampling: 0, subject: l}}]",
      '"sampling" takes "headers" or a percentage from 1 to 100, got 0',
    ],
    ["[{service: a, latency: {sampling: 5}}]", "Latency subject required, but missing"],
    ["[{service: a, foo: 1}]", 'unknown field "foo"'],
    ["[{service: a, accounts: [Z]}]", '"Z" account not defined for service export'],
  ];
  test.each(faults)("%s is refused", (text, reason) => {
    expect(validationError(`{ exports: ${text} }`)).toBe(reason);
  });
});

describe("imports", () => {
  const stream = {
    kind: "stream",
    account: "B",
    subject: "s",
    to: null,
    prefix: null,
    share: false,
    allowTrace: false,
  };
  const service = { ...stream, kind: "service" };
  const read: readonly (readonly [string, unknown])[] = [
    ["{stream: {account: B, subject: s}}", stream],
    ["{stream: {account: B, subject: s}, prefix: p}", { ...stream, prefix: "p" }],
    ["{to: t, stream: {account: B, subject: s}}", { ...stream, to: "t" }],
    ["{allow_trace: true, stream: {account: B, subject: s}}", { ...stream, allowTrace: true }],
    ["{service: {account: B, subject: s}}", service],
    [
      "{service: {account: B, subject: s}, to: t, share: true}",
      { ...service, to: "t", share: true },
    ],
  ];
  test.each(read)("%s is read", (text, expected) => {
    expect(accountOf(`{ imports: [${text}] }`)?.imports as unknown).toEqual([expected]);
  });

  test("of services may share a subject only if they come from different accounts", () => {
    const one = "{service: {account: B, subject: r}, to: x}";
    expect(
      validationError(`{ imports: [${one}, {service: {account: B, subject: q}, to: x}] }`),
    ).toBe(
      'Duplicate service import subject "x", previously used in import for account "B", subject "r"',
    );
    expect(
      validationError(`{ imports: [${one}, {service: {account: A, subject: q}, to: x}] }`),
    ).toBe("");
  });

  const faults: readonly (readonly [string, string])[] = [
    ["5", '"imports" takes a list of imports, got a number'],
    ["[5]", 'an entry of "imports" takes a block with stream or service, got a number'],
    ["[{stream: s}]", '"stream" takes a block with account and subject, got a string'],
    ["[{service: s}]", '"service" takes a block with account and subject, got a string'],
    ["[{stream: {account: B}}]", "Expect an account name and a subject"],
    [
      "[{allow_trace: false, service: {account: B, subject: s}}]",
      "Detected allow_trace directive on a non-stream",
    ],
    [
      "[{stream: {account: B, subject: s}, prefix: p, to: t}]",
      "Stream import can not have a 'prefix' and a 'to' property",
    ],
    [
      "[{stream: {account: B, subject: s}, service: {account: B, subject: s}}]",
      "Detected service but already saw a stream",
    ],
    ["[{stream: {account: Z, subject: s}}]", '"Z" account not defined for stream import'],
    ["[{stream: {account: B, subject: s}, foo: 1}]", 'unknown field "foo"'],
  ];
  test.each(faults)("%s is refused", (text, reason) => {
    expect(validationError(`{ imports: ${text} }`)).toBe(reason);
  });
});

describe("message tracing", () => {
  const read: readonly (readonly [string, unknown])[] = [
    ["msg_trace: t.x", { destination: "t.x", sampling: 100 }],
    ["trace_dest { dest: t, sampling: 10 }", { destination: "t", sampling: 10 }],
    ['msg_trace { DEST: t, Sampling: "25%" }', { destination: "t", sampling: 25 }],
    ["msg_trace {}", null],
    ["msg_trace { sampling: 5 }", null],
  ];
  test.each(read)("%s is read", (text, expected) => {
    expect(accountOf(`{ ${text} }`)?.messageTrace as unknown).toEqual(expected);
  });

  const faults: readonly (readonly [string, string])[] = [
    ["[]", '"msg_trace" takes a string, got a list'],
    ['"a b"', '"msg_trace" takes a subject without wildcards, got "a b"'],
    ["{dest: a.*}", '"dest" takes a subject without wildcards, got "a.*"'],
    ["{dest: []}", '"dest" takes a string, got a list'],
    ["{dest: a, sampling: 0}", '"sampling" takes a percentage from 1 to 100, got 0'],
    ["{dest: a, sampling: 200%}", '"sampling" takes a percentage from 1 to 100, got "200%"'],
    ["{dest: a, sampling: x%}", '"sampling" takes a percentage from 1 to 100, got "x%"'],
    ["{dest: a, sampling: true}", '"sampling" takes a percentage from 1 to 100, got true'],
    ["{foo: 1}", 'Unknown field "foo" parsing account message trace map/struct "msg_trace"'],
  ];
  test.each(faults)("msg_trace %s is refused", (text, reason) => {
    expect(validationError(`{ msg_trace: ${text} }`)).toBe(reason);
  });

  test("sampling without a destination is a warning, not an error", () => {
    expect(load("accounts { A { msg_trace { sampling: 5 } } }").warnings).toEqual([
      "t.conf:1:15: Trace destination sampling ignored since no destination was set",
    ]);
  });
});
