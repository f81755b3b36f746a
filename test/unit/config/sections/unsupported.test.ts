import { describe, expect, test } from "bun:test";
import { createAccount } from "@nats-io/nkeys";
import { validateOptions } from "../../../../src/config/validate.ts";
import { MlDsaKeys, xWingBoxOf } from "../../../support/ml-dsa-keys.ts";
import { errorOf, optionsOf } from "../loading.ts";

describe("keys of unsupported features", () => {
  const off: readonly string[] = [
    "cluster {}",
    "gateway {}",
    "leafnodes {}",
    "websocket {}",
    "mqtt {}",
    "proxies {}",
    "https_port: 0",
    "ocsp: false",
    "ocsp { mode: never }",
    'ocsp { mode: Never, url: "http://h" }',
    "allow_non_tls: false",
    "trusted_keys: []",
    "authorization { user: a, proxy_required: false }",
  ];
  test.each(off)("%j is accepted because it disables the feature", (text) => {
    expect(errorOf(text)).toBe("");
  });

  const inside: readonly (readonly [string, string])[] = [
    ["jetstream { tpm { keys_file: x } }", '1:12: "tpm"'],
  ];
  test.each(inside)("%j is rejected inside its block", (text, what) => {
    expect(errorOf(text)).toBe(`t.conf:${what} is not supported yet`);
  });

  test("misspelled keys are distinguished from known ones", () => {
    expect(errorOf("mqtt { lisen: 1883 }")).toBe(
      't.conf:1:7: unknown field "lisen" (did you mean "listen"?)',
    );
  });
});

describe("Object.prototype names as keys", () => {
  const blocks: readonly string[] = ["", "jetstream", "websocket", "cluster", "leaf", "ws"];
  const names: readonly string[] = ["__proto__", "constructor", "toString", "hasOwnProperty"];
  for (const block of blocks) {
    for (const name of names) {
      test(`${block === "" ? name : `${block} { ${name} }`} is an unknown field`, () => {
        const text = block === "" ? `${name}: {}` : `${block} { ${name}: {} }`;
        expect(errorOf(text)).toContain(`unknown field "${name}"`);
      });
    }
  }
});

test("an X-Wing xkey needs ML-DSA and must be a full key", () => {
  const config = (key: string): string =>
    `authorization { users: [{ user: a, password: b }], auth_callout { issuer: ${createAccount().getPublicKey()}, auth_users: [a], xkey: ${key} } }`;
  const { publicKey } = xWingBoxOf(2);
  expect(errorOf(config(publicKey))).toBe("");
  expect(errorOf(config(publicKey.slice(0, 60)))).toContain("a public xkey");
  expect(() =>
    validateOptions(optionsOf(`${config(publicKey)}\nallowed_algorithms: [ed25519]`)),
  ).toThrow("must include an ML-DSA algorithm");
});

test("a trusted proxy and an account's nkey take a full ML-DSA key, but not its ID", () => {
  const [proxy, account] = [new MlDsaKeys("user", 1), new MlDsaKeys("account", 1)];
  expect(errorOf(`proxies { trusted: [{ key: ${proxy.key} }] }`)).toBe("");
  expect(errorOf(`proxies { trusted: [{ key: ${proxy.id} }] }`)).toContain("a public nkey");
  expect(errorOf(`accounts { A { nkey: ${account.key} } }`)).toBe("");
  expect(errorOf(`accounts { A { nkey: ${account.id} } }`)).toContain("an account public key");
});
