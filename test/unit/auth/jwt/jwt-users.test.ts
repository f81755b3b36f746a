import { expect, test } from "bun:test";
import { createAccount } from "@nats-io/nkeys";
import { decodeJwt, type Jwt } from "../../../../src/auth/jwt/jwt.ts";
import { JwtCache, maxCachedJwts } from "../../../../src/auth/jwt/jwt-users.ts";
import { signToken } from "../../../support/tokens.ts";
import { TestCrypto } from "../test-crypto.ts";

function token(): Jwt {
  const keys = createAccount();
  const text = signToken(keys, { kind: "user", subject: keys.getPublicKey() });
  const decoded = decodeJwt(text, new TestCrypto());
  if (!decoded.ok) {
    throw new Error(decoded.refusal);
  }
  return decoded.value;
}

test("the cache is bounded, evicts the least recently used JWT, and never keeps long ones", () => {
  const recent = new JwtCache();
  const one = token();
  for (let index = 0; index < maxCachedJwts; index += 1) {
    recent.keep(String(index), one);
  }
  expect(recent.find("0")).toBe(one);
  recent.keep("new", one);
  recent.keep("x".repeat(10_000), one);
  expect(["0", "1", "2", "new", "x".repeat(10_000)].map((text) => recent.find(text))).toEqual([
    one,
    null,
    one,
    one,
    null,
  ]);
});
