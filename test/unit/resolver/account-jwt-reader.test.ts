import { expect, spyOn, test } from "bun:test";
import { claimedIssueTime } from "../../../src/auth/jwt/jwt.ts";
import { BunCrypto } from "../../../src/host/crypto/bun-crypto.ts";
import { AccountJwtReader } from "../../../src/resolver/account-jwt-reader.ts";
import { MlDsaKeys } from "../../support/ml-dsa-keys.ts";
import { TestOperator } from "../../support/tokens.ts";

const noKeys = (): undefined => undefined;

test("the signature of a JWT that is read several times in a row is verified once", () => {
  const crypto = new BunCrypto();
  const verify = spyOn(crypto, "verifyEd25519");
  const reader = new AccountJwtReader(crypto);
  const text = new TestOperator().account("A").token();
  expect(reader.preview(text).ok).toBe(true);
  expect(reader.decode(text, noKeys).ok).toBe(true);
  expect(verify).toHaveBeenCalledTimes(1);
});

test("the claims of a JWT with the signature of the previous one are rejected", () => {
  const reader = new AccountJwtReader(new BunCrypto());
  const account = new TestOperator().account("A");
  const [genuine, other] = [account.token(), account.token({}, { name: "B" })];
  const forged = other.slice(0, other.lastIndexOf(".")) + genuine.slice(genuine.lastIndexOf("."));
  expect(reader.preview(genuine).ok).toBe(true);
  expect([reader.preview(forged).ok, reader.decode(forged, noKeys).ok]).toEqual([false, false]);
});

test("each JWT has its own claims, whichever was read last", () => {
  const reader = new AccountJwtReader(new BunCrypto());
  const operator = new TestOperator();
  const jwts = ["A", "B"].map((name) => reader.decode(operator.account(name).token(), noKeys));
  const claims = [...jwts, ...jwts].map((jwt) => (jwt.ok ? reader.claimsOf(jwt.value) : jwt));
  expect(claims.map((one) => one.ok && one.value.name)).toEqual(["A", "B", "A", "B"]);
});

test("an ML-DSA JWT needs its issuer's key each time", () => {
  const reader = new AccountJwtReader(new BunCrypto());
  const [operator, account] = [new MlDsaKeys("operator", 1), new MlDsaKeys("account", 2)];
  const text = operator.signJwt("account", account.id, { public_key: account.key });
  expect(reader.preview(text).ok).toBe(true);
  expect(reader.decode(text, noKeys).ok).toBe(false);
  expect(reader.decode(text, () => operator.key).ok).toBe(true);
  expect(reader.decode(text, noKeys).ok).toBe(false);
});

test("the claimed issue time is that of the JWT, and 0 for other text", () => {
  const text = new TestOperator().account("A").token({}, { iat: 1234 });
  expect([text, "", "a.b.c", "a"].map(claimedIssueTime)).toEqual([1234, 0, 0, 0]);
});
