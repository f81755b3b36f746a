import { expect, test } from "bun:test";
import { changesBetween } from "../../../../src/config/diff/changes.ts";
import { optionsOf } from "../loading.ts";

const files = "cert_file: a, key_file: b";

function told(before: string, after: string): readonly (string | null)[] {
  const { changes, unsupported } = changesBetween(optionsOf(before), optionsOf(after));
  expect(unsupported).toEqual([]);
  return changes.map(({ text }) => text);
}

test("every reload reads the certificates again and reports that", () => {
  expect(told(`tls { ${files} }`, `tls { ${files} }`)).toEqual(["Reloaded: tls = enabled"]);
  expect(told("", "")).toEqual([]);
});

test("the settings of a tls block can be reloaded", () => {
  const key = "a".repeat(64);
  const block = `${files}, timeout: 4, pinned_certs: ["${key}"], handshake_first: "200ms"`;
  expect(told("", `tls { ${block} }\nallow_non_tls: true`)).toEqual([
    "Reloaded: authorization timeout = 5",
    "Reloaded: tls timeout = 4",
    "Reloaded: tls = enabled",
    "Reloaded: 1 pinned_certs",
    "Reloaded: Client TLS handshake first: true",
    "Reloaded: Client TLS handshake first fallback delay: 200ms",
    "Reloaded: allow_non_tls = true",
  ]);
  expect(told(`tls { ${files} }`, "")).toEqual([
    "Reloaded: authorization timeout = 2",
    "Reloaded: tls = disabled",
  ]);
});

test("certificate-authenticated clients are authenticated again, on every listener", () => {
  const websocket = (more: string): string => `websocket { port: 1, tls { ${files}, ${more} } }`;
  const text = "Reloaded: authorization by certificate";
  expect(told(`tls { ${files} }`, `tls { ${files}, verify_and_map: true }`)).toContain(text);
  expect(told(websocket(""), websocket("verify_and_map: true"))).toEqual([text]);
});
