import { describe, expect, test } from "bun:test";
import { createAccount, createOperator } from "@nats-io/nkeys";
import { loadOptionsFromText } from "../../../../src/config/load.ts";
import type { OperatorModeOptions } from "../../../../src/config/options/operator-mode-options.ts";
import { errorOf, fileName, load, memoryPorts, optionsOf } from "../loading.ts";

function modeOf(text: string): OperatorModeOptions | null {
  return optionsOf(text).operatorMode;
}

const framed =
  "-----BEGIN NATS OPERATOR JWT-----\neyJhY.x-1.y_2\n------END NATS OPERATOR JWT------\n";

describe("an operator", () => {
  test("is given inline or in a separate file", () => {
    const files = {
      [fileName]: "operators: [ eyJhZ.b.c, op.jwt ]\nresolver: MEM\n",
      "op.jwt": framed,
    };
    const { operatorMode } = loadOptionsFromText(
      files[fileName],
      fileName,
      memoryPorts(files),
    ).options;
    expect(operatorMode?.operators).toEqual(["eyJhZ.b.c", "eyJhY.x-1.y_2"]);
    expect(errorOf("operator: none.jwt")).toMatch(/error parsing operator JWT: open none.jwt/);
  });

  test("is required for a resolver, which otherwise causes a warning that does not fail -t", () => {
    const { options, warnings, notes } = load("resolver: MEMORY\nport: 4222\n");
    expect(options.operatorMode).toBeNull();
    expect(warnings).toEqual([]);
    expect(notes).toEqual([expect.stringMatching(/no effect without operators/)]);
  });
});

describe("a resolver", () => {
  const operator = "operator: eyJ\n";
  test.each([
    ["MEMORY", { kind: "memory" }],
    ["{ type: mem }", { kind: "memory" }],
    ['URL("https://h/accounts/")', { kind: "url", url: "https://h/accounts/" }],
    [
      '{ type: full, dir: "./jwt/", allow_delete: true, interval: "2m", timeout: "1.9s" }',
      {
        kind: "full",
        directory: "./jwt",
        deletion: "renames",
        limit: 0,
        intervalMillis: 120_000,
        timeoutMillis: 1900,
      },
    ],
    [
      "{ type: cache, dir: jwt, limit: 5, ttl: 1h }",
      { kind: "cache", directory: "jwt", limit: 5, ttlMillis: 3_600_000, timeoutMillis: 2000 },
    ],
  ])("%s", (text, resolver) => {
    expect(modeOf(`${operator}resolver: ${text}\n`)?.resolver).toEqual(resolver as never);
  });

  test.each([
    ["URL(nats://h)", "must begin with http"],
    ["SOMETHING", "MEMORY, URL"],
    ["{ type: full }", "dir has no value"],
    ["{ type: full, dir: x, ttl: 1h }", "FULL does not accept ttl"],
    ["{ type: full, dir: x, hard_delete: true }", "hard_delete has no effect"],
    ["{ type: cache, dir: x, interval: 1m }", "CACHE does not accept sync"],
    ["{ type: cache, dir: x, allow_delete: true }", "CACHE does not accept allow_delete"],
    ["{ type: full, dir: x, other: 1 }", 'unknown field "other"'],
  ])("%s is refused", (text, reason) => {
    expect(errorOf(`${operator}resolver: ${text}\n`)).toContain(reason);
  });
});

describe("the TLS of requests to an account server", () => {
  const before = "operator: eyJ\nresolver: URL(https://h/)\nresolver_tls ";
  test.each([
    ["{}", {}],
    ["{ ca_file: ca.pem }", { authorityFile: "ca.pem" }],
    ["{ insecure: true }", { isInsecure: true }],
    ["{ cert_file: a, key_file: b }", { certificates: [{ certificate: "a", key: "b" }] }],
  ])("%s", (text, change) => {
    const plain = { certificates: [], authorityFile: null, isInsecure: false };
    expect(modeOf(`${before}${text}\n`)?.resolverTls).toMatchObject({ ...plain, ...change });
  });

  test("needs both a certificate and its key", () => {
    expect(errorOf(`${before}{ cert_file: a }\n`)).toContain("missing 'key_file'");
  });
});

test("trusted keys and pinned accounts are read unchanged", () => {
  const key = createOperator().getPublicKey();
  const account = createAccount().getPublicKey();
  const text = `trusted_keys: ${key}\nresolver: MEMORY\nresolver_pinned_accounts: [ ${account} ]\n`;
  expect(modeOf(text)).toMatchObject({ trustedKeys: [key], pinnedAccounts: [account] });
});
