import { expect, test } from "bun:test";
import { readAccountClaims } from "../../../../src/auth/jwt/account-claims.ts";
import { decodeJwt } from "../../../../src/auth/jwt/jwt.ts";
import { isContainedError } from "../../../../src/base/input-guard.ts";
import { BunCrypto } from "../../../../src/host/crypto/bun-crypto.ts";
import { TestOperator } from "../../../support/tokens.ts";

const crypto = new BunCrypto();
const account = new TestOperator().account("A");
/** Neither String() nor Number() can convert it. */
const odd = { toString: 1, valueOf: 1 };
const service = { type: "service", subject: "a" };

test.each<[string, Record<string, unknown>]>([
  ["export revocation", { exports: [{ ...service, revocations: { "*": odd } }] }],
  [
    "sampling rate",
    { exports: [{ ...service, service_latency: { sampling: odd, results: "b" } }] },
  ],
  ["mapping", { mappings: { a: odd } }],
  ["tier", { limits: { tiered_limits: { R1: 5 } } }],
  ["list of tiers", { limits: { tiered_limits: [] } }],
])("an account JWT with a %s of the wrong type is rejected", (_, nats) => {
  const token = decodeJwt(account.token(nats), crypto);
  const claims = token.ok ? readAccountClaims(token.value, crypto) : token;
  const refusal = claims.ok ? "" : claims.refusal;
  expect(refusal).toContain("must be");
  expect(isContainedError(refusal)).toBe(false);
});
