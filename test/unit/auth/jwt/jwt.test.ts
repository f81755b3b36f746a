import { describe, expect, test } from "bun:test";
import { createAccount, createOperator, createUser } from "@nats-io/nkeys";
import * as fc from "fast-check";
import { readAccountClaims } from "../../../../src/auth/jwt/account-claims.ts";
import { decodeJwt, decodeJwtOf, maxJwtBytes } from "../../../../src/auth/jwt/jwt.ts";
import { readUserClaims } from "../../../../src/auth/jwt/user-claims.ts";
import { signToken } from "../../../support/tokens.ts";
import { TestCrypto } from "../test-crypto.ts";

const crypto = new TestCrypto();
const [operator, account, user] = [createOperator(), createAccount(), createUser()];
const subject = user.getPublicKey();
const good = signToken(account, { kind: "user", subject, nats: { subs: -1 } });

function refusalOf(text: string): string | null {
  const decoded = decodeJwt(text, crypto);
  return decoded.ok ? null : decoded.refusal;
}

/**
 * Builds a version 1 JWT, in which only the claims are signed and the type is a top-level field.
 */
function formerToken(): string {
  const encode = (value: unknown): string =>
    Buffer.from(JSON.stringify(value)).toString("base64url");
  const body = encode({ iss: account.getPublicKey(), sub: subject, type: "user", nats: {} });
  const signature = Buffer.from(account.sign(Buffer.from(body))).toString("base64url");
  return `${encode({ typ: "jwt", alg: "ed25519" })}.${body}.${signature}`;
}

describe("a JWT", () => {
  test("of either version yields its issuer and subject", () => {
    for (const [text, version] of [
      [good, 2],
      [formerToken(), 1],
    ] as const) {
      const decoded = decodeJwtOf("user", text, crypto);
      expect(decoded).toMatchObject({
        ok: true,
        value: { version, subject, issuer: account.getPublicKey() },
      });
    }
  });

  test("may end in a line break, as in a file, but in nothing else", () => {
    const results = ["\n", "\r\n", " ", "\nA"].map((end) => decodeJwt(good + end, crypto).ok);
    expect(results).toEqual([true, true, false, false]);
  });

  test("is refused when anything in it was changed", () => {
    const [head = "", body = "", signature = ""] = good.split(".");
    const other = Buffer.from(JSON.stringify({ ...JSON.parse(atob(body)), aud: "x" }));
    expect(refusalOf(`${head}.${other.toString("base64url")}.${signature}`)).toMatch(/signature/);
    expect(refusalOf(`${head}.${body}`)).toBe("expected 3 chunks");
    expect(refusalOf(`${good}.x`)).toBe("expected 3 chunks");
    expect(refusalOf(`${head}.${body}.`)).toMatch(/signature/);
    expect(refusalOf("e".repeat(maxJwtBytes + 1))).toMatch(/exceeds/);
  });

  test("is rejected if its issuer may not sign its type, or if its version is newer", () => {
    expect(refusalOf(signToken(operator, { kind: "user", subject }))).toMatch(
      /not allowed to sign/,
    );
    expect(refusalOf(signToken(user, { kind: "account", subject }))).toMatch(/not allowed to sign/);
    const encode = (value: unknown): string =>
      Buffer.from(JSON.stringify(value)).toString("base64url");
    const claims = { iss: account.getPublicKey(), nats: { type: "user", version: 3 } };
    expect(refusalOf(`${encode({ typ: "JWT", alg: "ed25519-nkey" })}.${encode(claims)}.`)).toMatch(
      /newer/,
    );
  });

  test("of arbitrary bytes is rejected without an exception", async () => {
    const part = fc.oneof(
      fc.string(),
      fc.json().map((text) => Buffer.from(text).toString("base64url")),
      fc.constantFrom(...good.split(".")),
    );
    await fc.assert(
      fc.property(fc.array(part, { maxLength: 4 }), (parts) => {
        const text = parts.join(".");
        return text === good || refusalOf(text) !== null;
      }),
      { seed: 18, numRuns: 300 },
    );
  });

  test("with arbitrary claims is validated without an exception", async () => {
    const names = fc.constantFrom(
      "imports",
      "exports",
      "limits",
      "signing_keys",
      "revocations",
      "mappings",
      "authorization",
      "default_permissions",
      "trace",
      "pub",
      "sub",
      "resp",
      "src",
      "times",
      "subs",
      "subject",
      "type",
      "token",
      "allow",
      "deny",
      "tiered_limits",
      "service_latency",
      "account_token_position",
    );
    const { nats } = fc.letrec((tie) => ({
      nats: fc.dictionary(names, tie("value"), { maxKeys: 6 }),
      value: fc.oneof(
        { maxDepth: 4 },
        fc.constantFrom(null, "", "service", "stream", "a.*", ">", -1, 0, 1.5, true),
        fc.array(tie("value"), { maxLength: 3 }),
        tie("nats"),
      ),
    }));
    const decoded = decodeJwt(good, crypto);
    if (!decoded.ok) {
      throw new Error(decoded.refusal);
    }
    await fc.assert(
      fc.property(nats, (claims) => {
        const given = typeof claims === "object" && claims !== null ? { ...claims } : {};
        const token = { ...decoded.value, nats: given };
        expect(typeof readAccountClaims(token, crypto).ok).toBe("boolean");
        expect(typeof readUserClaims(token).ok).toBe("boolean");
      }),
      { seed: 18, numRuns: 300 },
    );
  });
});
