import { expect, test } from "bun:test";
import { createAccount, createUser } from "@nats-io/nkeys";
import { CalloutService } from "../../../../src/auth/callout/callout-service.ts";
import { readAccountClaims } from "../../../../src/auth/jwt/account-claims.ts";
import { decodeJwt } from "../../../../src/auth/jwt/jwt.ts";
import { JwtUsers, type TrustedAccount } from "../../../../src/auth/jwt/jwt-users.ts";
import type { TransportInfo } from "../../../../src/auth/transport-info.ts";
import { accepted } from "../../../../src/base/result.ts";
import { connectDefaults } from "../../../../src/protocol/connect-options.ts";
import { signToken, TestOperator } from "../../../support/tokens.ts";
import { TestCrypto } from "../test-crypto.ts";

const crypto = new TestCrypto();
const account = new TestOperator().account("A");
const [role, subject] = [createAccount(), createUser().getPublicKey()];
const jwt = signToken(role, { kind: "user", subject, nats: { issuer_account: account.id } });
const client: TransportInfo = {
  id: 1,
  nonce: "",
  connectionType: "STANDARD",
  host: "127.0.0.1",
  tls: null,
  certificate: null,
};

function scopedTo(...allow: string[]): Record<string, unknown> {
  const template = { bearer_token: true, pub: { allow } };
  return { signing_keys: [{ kind: "user_scope", key: role.getPublicKey(), template }] };
}

function trusted(nats: Record<string, unknown>, more = {}): TrustedAccount {
  const decoded = decodeJwt(account.token(nats, more), crypto);
  const claims = decoded.ok ? readAccountClaims(decoded.value, crypto) : decoded;
  return { claims: claims.ok ? claims.value : expect.unreachable(), isStrict: false };
}

/** Logs a user in, replaces the account, and returns the result of the renewal. */
async function renewal(before: TrustedAccount, after: TrustedAccount): Promise<unknown> {
  let current = before;
  const users = new JwtUsers({
    accounts: {
      find: () => accepted(current),
      loaded: () => current,
      expiryError: () => null,
      standInFor: () => null,
      allows: () => true,
    },
    crypto,
    clock: { wallMillis: () => Date.now() },
    callout: CalloutService.prototype,
    defaultSentinel: () => null,
    warn: () => undefined,
  });
  const login = await users.authenticate({ ...connectDefaults, jwt }, client);
  const identity = login.ok ? login.value : expect.unreachable();
  current = after;
  const result = users.renewed(identity, identity.token?.user ?? expect.unreachable(), client);
  if (!result.ok) {
    return result.refusal.detail;
  }
  return result.value === identity ? "kept" : result.value.permissions?.publish.allow;
}

const scope = scopedTo("{{account-name()}}", "{{account-tag(t)}}");
const forever = 2 ** 40;

test.each([
  ["another user's revocation", trusted({ ...scope, revocations: { U: forever } }), "kept"],
  [
    "its revocation",
    trusted({ ...scope, revocations: { [subject]: forever } }),
    "User authentication revoked",
  ],
  ["a new template", trusted(scopedTo("b")), ["b"]],
  ["a new account name", trusted(scope, { name: "B" }), ["B"]],
  ["a new account tag", trusted({ ...scope, tags: ["t:x"] }), ["A", "x"]],
  ["the removal of its signing key", trusted({}), "User JWT issuer is not known"],
  [
    "a ban on bearer tokens",
    trusted({ ...scope, limits: { disallow_bearer: true } }),
    "Account does not allow bearer tokens",
  ],
])("a connected user is renewed correctly after %s", async (_, after, expected) => {
  expect(await renewal(trusted(scope), after)).toEqual(expected);
});

test("a user without permissions gets the account's new defaults", async () => {
  const defaults = { ...scopedTo(), default_permissions: { pub: { allow: ["d"] } } };
  expect(await renewal(trusted(scopedTo()), trusted(defaults))).toEqual(["d"]);
});
