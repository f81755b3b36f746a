import { describe, expect, test } from "bun:test";
import { createAccount, createUser } from "@nats-io/nkeys";
import { readAccountClaims } from "../../../../src/auth/jwt/account-claims.ts";
import { decodeJwt, type Jwt } from "../../../../src/auth/jwt/jwt.ts";
import { readUserClaims } from "../../../../src/auth/jwt/user-claims.ts";
import { signToken } from "../../../support/tokens.ts";
import { TestCrypto } from "../test-crypto.ts";

const crypto = new TestCrypto();
const keys = createAccount();
const other = createAccount();
const id = keys.getPublicKey();
const unlimited = { subs: -1, data: -1, payload: -1, conn: -1, imports: -1, exports: -1 };
const limits = { ...unlimited, leaf: -1, wildcards: true };

function tokenOf(kind: string, subject: string, nats: object): Jwt {
  const decoded = decodeJwt(signToken(keys, { kind, subject, nats: { ...nats } }), crypto);
  if (!decoded.ok) {
    throw new Error(decoded.refusal);
  }
  return decoded.value;
}

function claimed(nats: object): ReturnType<typeof readAccountClaims> {
  return readAccountClaims(tokenOf("account", id, { limits, ...nats }), crypto);
}

const news = { name: "n", subject: "news.>", type: "stream" };
const price = { subject: "price", account: other.getPublicKey(), type: "service" };
const activation = (signer = other, kind = "service"): string =>
  signToken(signer, { kind: "activation", subject: id, nats: { subject: "price", kind } });

describe("an account's claims", () => {
  test("may have unknown fields, which are reported", () => {
    const nats = { limits: { ...limits, planets: 9 }, colour: "red", exports: [news] };
    expect(claimed(nats)).toMatchObject({
      ok: true,
      value: { unknown: ["planets", "colour"] },
    });
  });

  test.each(["disk_storage", "subs", "data", "payload", "imports", "exports", "conn", "leaf"])(
    "may have the largest int64 as the limit %s, but no larger number",
    (name) => {
      expect(claimed({ limits: { ...limits, [name]: 2 ** 63 } }).ok).toBe(true);
      expect(claimed({ limits: { ...limits, [name]: 2 ** 64 } }).ok).toBe(false);
    },
  );

  const tier = { disk_storage: 1, mem_storage: 1 };
  const contradictions: readonly (readonly [string, object, RegExp])[] = [
    ["a subject with an empty token", { exports: [{ ...news, subject: "a..b" }] }, /not a valid/],
    ["a wildcard as the trace subject", { trace: { dest: "trace.*" } }, /Trace.Destination/],
    [
      "one thing offered twice",
      { exports: [news, { ...news, subject: "news.a" }] },
      /already exported/,
    ],
    [
      "more offers than it may have",
      { limits: { ...limits, exports: 0 }, exports: [news] },
      /more exports/,
    ],
    [
      "patterns where none may be",
      { limits: { ...limits, exports: 1, wildcards: false }, exports: [news] },
      /wildcard/,
    ],
    ["one name for two services", { imports: [price, price] }, /overlapping/],
    [
      "two names for one import",
      { imports: [{ ...price, to: "p", local_subject: "q" }] },
      /Local Subject replaces To/,
    ],
    [
      "another's activation",
      { imports: [{ ...price, token: activation(createAccount()) }] },
      /activation/,
    ],
    [
      "an activation of another kind",
      { imports: [{ ...price, token: activation(other, "stream") }] },
      /import type/,
    ],
    ["no account's key as signer", { signing_keys: ["UAB"] }, /not a valid account signing key/],
  ];
  test.each(contradictions)("that contradict each other are refused: %s", (_, nats, refusal) => {
    const claims = claimed(nats);
    expect(claims.ok ? "taken" : claims.refusal).toMatch(refusal);
  });

  test("lose the exports, imports and trace subject that match nothing, with warnings", () => {
    const subject = "orders.>.new";
    const nats = {
      exports: [{ ...news, subject }, news],
      imports: [{ ...price, subject }],
      trace: { dest: subject },
    };
    expect(claimed(nats)).toMatchObject({
      value: {
        exports: [{ option: { subject: news.subject } }],
        imports: [],
        fixed: { messageTrace: null },
        warnings: new Array(3).fill(expect.stringContaining(subject)),
      },
    });
  });

  test("use only the tiered limits if they also have others", () => {
    const both = claimed({ limits: { ...limits, ...tier, tiered_limits: { R1: tier } } });
    expect(both).toMatchObject({
      value: { fixed: { jetStream: { maxStore: 0, tiers: { R1: { maxStore: 1 } } } } },
    });
  });

  test("may import what an activation grants", () => {
    expect(claimed({ imports: [{ ...price, token: activation() }] })).toMatchObject({ ok: true });
  });
});

test("a user's claims may have unknown fields, which are reported", () => {
  const claims = readUserClaims(
    tokenOf("user", createUser().getPublicKey(), { subs: -1, shoes: 2 }),
  );
  expect(claims).toMatchObject({ ok: true, value: { unknown: ["shoes"] } });
});

test.each([
  [{ allow: ["a.>.b", "c"] }, { allow: ["c"], deny: [] }],
  [{ allow: ["a.>.b"] }, { allow: [], deny: [">"] }],
  [{ deny: ["a.>.b", ">.c", "d"] }, { allow: [], deny: ["a.>", ">", "d"] }],
  [{ deny: ["a.>.b q", "c q.>.r"] }, { allow: [], deny: ["a.> q", "c"] }],
])("the invalid subjects in %j grant nothing and lock out no user", (sub, subscribe) => {
  const warnings = expect.arrayContaining([expect.stringContaining("a.>.b")]);
  const user = readUserClaims(tokenOf("user", createUser().getPublicKey(), { sub }));
  expect(user).toMatchObject({ value: { grants: { subscribe }, warnings } });
  const scope = { kind: "user_scope", key: other.getPublicKey(), template: { sub } };
  const account = claimed({ default_permissions: { sub }, signing_keys: [scope] });
  expect(account).toMatchObject({
    value: { fixed: { defaultPermissions: { subscribe: { deny: subscribe.deny } } }, warnings },
  });
  expect(account.ok && account.value.signingKeys.get(scope.key)).toMatchObject({ subscribe });
});
