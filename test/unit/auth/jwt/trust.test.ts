import { describe, expect, test } from "bun:test";
import { createAccount, createOperator } from "@nats-io/nkeys";
import { Trust } from "../../../../src/auth/jwt/trust.ts";
import { defaultOperatorMode } from "../../../../src/config/options/operator-mode-options.ts";
import { signToken } from "../../../support/tokens.ts";
import { TestCrypto } from "../test-crypto.ts";

const [operator, signer, account] = [createOperator(), createOperator(), createAccount()];
const context = { crypto: new TestCrypto(), nowSeconds: 1_700_000_000, serverVersion: "2.14.0" };

function opened(nats: Record<string, unknown>, more: Record<string, unknown> = {}): Trust | string {
  const token = signToken(operator, {
    kind: "operator",
    subject: operator.getPublicKey(),
    nats,
    more,
  });
  const trust = Trust.open({ ...defaultOperatorMode, operators: [token] }, context);
  return trust.ok ? trust.value : trust.refusal;
}

describe("an operator", () => {
  test("is trusted through its own key and its signing keys", () => {
    const trust = opened({ signing_keys: [signer.getPublicKey()] });
    expect(trust).toBeInstanceOf(Trust);
    if (trust instanceof Trust) {
      expect(trust.trusts(operator.getPublicKey())).toBe(true);
      expect(trust.trusts(signer.getPublicKey())).toBe(true);
      expect(trust.trusts(createOperator().getPublicKey())).toBe(false);
      expect(trust.isStrict(signer.getPublicKey())).toBe(false);
    }
  });

  test("can require signing keys for itself and its accounts", () => {
    const keys = [signer.getPublicKey()];
    const trust = opened({ signing_keys: keys, strict_signing_key_usage: true });
    if (!(trust instanceof Trust)) {
      throw new Error(trust);
    }
    expect(trust.trusts(operator.getPublicKey())).toBe(false);
    expect(trust.isStrict(signer.getPublicKey())).toBe(true);
  });

  test("that requires signing keys cannot list its own key as one", () => {
    const keys = [signer.getPublicKey(), operator.getPublicKey()];
    const trust = opened({ signing_keys: keys, strict_signing_key_usage: true });
    if (!(trust instanceof Trust)) {
      throw new Error(trust);
    }
    expect(keys.map((key) => trust.trusts(key))).toEqual([true, false]);
  });

  test("that has expired does not affect other operators", () => {
    const { nowSeconds } = context;
    const operators = [operator, signer].map((keys, at) => {
      const more = { exp: nowSeconds + 10 * (at + 1) };
      return signToken(keys, { kind: "operator", subject: keys.getPublicKey(), more });
    });
    const trust = Trust.open({ ...defaultOperatorMode, operators }, context);
    const faultsAt = (seconds: number): readonly unknown[] =>
      [operator.getPublicKey(), signer.getPublicKey(), null].map(
        (issuer) => trust.ok && trust.value.expiryError(nowSeconds + seconds, issuer),
      );
    const first = `trusted operator "${operator.getPublicKey()}" JWT expired at 2023-11-14T22:13:30Z`;
    const second = `trusted operator "${signer.getPublicKey()}" JWT expired at 2023-11-14T22:13:40Z`;
    expect(faultsAt(9)).toEqual([null, null, null]);
    expect(faultsAt(10)).toEqual([first, null, null]);
    expect(faultsAt(20)).toEqual([first, second, second]);
  });

  test.each([
    [{ signing_keys: [signer.getPublicKey(), createOperator().getPublicKey()] }, /^renewed$/],
    [{ signing_keys: [] }, /a signing key was removed/],
    [{ strict_signing_key_usage: true }, /strict_signing_key_usage changed/],
    [{ system_account: account.getPublicKey() }, /system_account changed/],
    [{ account_server_url: "http://h" }, /account_server_url changed/],
    [{ assert_server_version: "3.0.0" }, /expected version/],
  ] as const)(
    "can be renewed only if the settings that accounts rely on are unchanged: %#",
    (change, outcome) => {
      const nats = { signing_keys: [signer.getPublicKey()] };
      const trust = opened(nats);
      if (!(trust instanceof Trust)) {
        throw new Error(trust);
      }
      const parts = { kind: "operator", subject: operator.getPublicKey() };
      const token = signToken(operator, { ...parts, nats: { ...nats, ...change } });
      const renewed = trust.renewed([token], context);
      expect(renewed.ok ? "renewed" : renewed.refusal).toMatch(outcome);
    },
  );

  test("names its account server and its system account", () => {
    const system = account.getPublicKey();
    const url = "https://example.com/jwt/v1";
    const trust = opened({ system_account: system, account_server_url: url });
    expect(trust).toMatchObject({
      systemAccounts: [system],
      accountServerUrl: `${url}/accounts`,
    });
    expect(opened({ account_server_url: "nats://h" })).toMatchObject({ accountServerUrl: null });
  });

  test.each([
    [{ assert_server_version: "2.14.0" }, null],
    [{ assert_server_version: "1.99.99" }, null],
    [{ assert_server_version: "2.14.1" }, /expected version/],
    [{ assert_server_version: "3.0.0" }, /expected version/],
    [{ assert_server_version: "2.x" }, /must be of the form/],
    [{ signing_keys: [account.getPublicKey()] }, /not an operator public key/],
    [{ system_account: operator.getPublicKey() }, /not an account public key/],
  ] as const)("with the claims %j is validated", (nats, refusal) => {
    const trust = opened(nats);
    if (refusal === null) {
      expect(trust).toBeInstanceOf(Trust);
    } else {
      expect(trust).toMatch(refusal);
    }
  });

  test("is not trusted after its JWT expires", () => {
    expect(opened({}, { exp: 1_600_000_000 })).toMatch(/expired/);
  });
});
