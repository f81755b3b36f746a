import { describe, expect, test } from "bun:test";
import type { PermissionOptions } from "../../../../src/config/options/user-options.ts";
import { errorOf, optionsOf } from "../loading.ts";

function permissionsOf(text: string): PermissionOptions | null {
  const options = optionsOf(`authorization { users: [{user: u, permissions: ${text}}] }`);
  return options.authorization.users[0]?.permissions ?? null;
}

function validationError(text: string): string {
  const before = "authorization { users: [{user: u, permissions: ";
  return errorOf(`${before}${text}}] }`).replace(/^t\.conf:\d+:\d+: /, "");
}

describe("permissions", () => {
  const lists: readonly (readonly [string, unknown])[] = [
    ["{publish: a}", { allow: ["a"], deny: [] }],
    ["{pub: [a, b.>]}", { allow: ["a", "b.>"], deny: [] }],
    ["{publish: {allow: a, deny: [b, c]}}", { allow: ["a"], deny: ["b", "c"] }],
    ["{publish: {deny: b}}", { allow: null, deny: ["b"] }],
    ["{publish: {}}", { allow: null, deny: [] }],
    ["{publish: {allow: [], deny: b}}", { allow: null, deny: ["b"] }],
    ["{import: a}", { allow: ["a"], deny: [] }],
    ["{}", { allow: null, deny: [] }],
  ];
  test.each(lists)("%s is read", (text, publish) => {
    expect(permissionsOf(text)).toEqual({
      publish: publish as PermissionOptions["publish"],
      subscribe: { allow: null, deny: [] },
      responses: null,
    });
  });

  test("a subject to subscribe to may carry a queue", () => {
    expect(permissionsOf('{sub: ["foo q1", "bar *.dev", "baz"]}')?.subscribe.allow).toEqual([
      "foo q1",
      "bar *.dev",
      "baz",
    ]);
    expect(permissionsOf('{export: {deny: "foo >"}}')?.subscribe.deny).toEqual(["foo >"]);
  });

  const responses: readonly (readonly [string, unknown])[] = [
    ["true", { max: 1, millis: 120_000 }],
    ["{}", { max: 1, millis: 120_000 }],
    ["{max: 5, expires: 1m0s}", { max: 5, millis: 60_000 }],
    ['{max_msgs: 0, ttl: "0"}', { max: 1, millis: 120_000 }],
    ['{max: -7, expiration: "-1s"}', { max: -1, millis: -1 }],
  ];
  test.each(responses)("allow_responses %s is read", (text, expected) => {
    expect(permissionsOf(`{allow_responses: ${text}}`)?.responses as unknown).toEqual(expected);
  });

  test("a user with allow_responses and no publish allow list may publish nothing else", () => {
    expect(permissionsOf("{allow_responses: true}")?.publish.allow).toEqual([]);
    expect(permissionsOf("{allow_responses: true, publish: {deny: x}}")?.publish).toEqual({
      allow: [],
      deny: ["x"],
    });
    expect(permissionsOf("{allow_responses: true, publish: a}")?.publish.allow).toEqual(["a"]);
    expect(permissionsOf("{allow_responses: false}")?.publish.allow).toBeNull();
  });

  const faults: readonly (readonly [string, string])[] = [
    ["5", '"permissions" takes a block with publish and subscribe, got a number'],
    ["{foo: 1}", 'Unknown field "foo" parsing permissions'],
    [
      "{publish: {foo: a}}",
      "Unknown field name \"foo\" parsing subject permissions, only 'allow' or 'deny' are permitted",
    ],
    ["{publish: a..b}", 'subject "a..b" is not a valid subject'],
    ['{publish: "a q"}', 'subject "a q" is not a valid subject'],
    ['{subscribe: "a q r"}', 'subject "a q r" is not a valid subject'],
    ['{subscribe: "a..b q"}', 'subject "a..b" is not a valid subject'],
    ['{subscribe: "a q..r"}', 'queue "q..r" is not a valid queue'],
    [
      "{publish: true}",
      '"publish" takes a subject, a list of subjects, or a block with allow and deny, got true',
    ],
    ["{publish: [a, {}]}", 'an entry of "publish" takes a string, got a block'],
    [
      "{allow_responses: 5}",
      '"allow_responses" takes true, false, or a block with max and expires, got 5',
    ],
    ["{allow_responses: {max: x}}", '"max" takes an integer, got "x"'],
    ["{allow_responses: {expires: 5}}", '"expires" takes a duration like "30s" or "1h30m", got 5'],
    [
      "{allow_responses: {expires: 5x}}",
      '"expires" takes a duration like "30s" or "1h30m", got "5x"',
    ],
    ["{allow_responses: {foo: 5}}", 'Unknown field "foo" parsing permissions'],
  ];
  test.each(faults)("%s is refused", (text, reason) => {
    expect(validationError(text)).toBe(reason);
  });
});

describe("an empty allow list", () => {
  test("is refused at its line, with both ways to resolve it", () => {
    expect(errorOf("authorization { users: [{user: u, permissions: {\n  sub: []}}] }")).toBe(
      't.conf:2:3: an empty allow list would allow every subject: write sub: { deny: ">" } to allow none, or omit sub to allow all',
    );
  });

  test.each([
    "accounts { A { default_permissions { publish: { allow: [], deny: [] } } } }",
    "authorization { permissions { subscribe: { allow: [] }, allow_responses: true } }",
    "authorization { permissions { publish: [], subscribe: { deny: a } } }",
    "cluster { port: 6222, permissions { import: [] } }",
    'oidc: [{ issuer: "https://h", audience: a, rules: [{ permissions { publish: [] } }] }]',
  ])("is refused in %s", (text) => {
    expect(errorOf(text)).toMatch(/^[^\n]*an empty allow list[^\n]*$/);
  });

  test.each([
    "authorization { permissions { publish: { allow: [] }, allow_responses: true } }",
    'oidc: [{ issuer: "https://h", audience: a, rules: [{ permissions { publish: [] }, streams { S: s } }] }]',
  ])("restricts as written in %s", (text) => {
    expect(errorOf(text)).toBe("");
  });
});
