import { describe, expect, test } from "bun:test";
import { errorOf } from "../loading.ts";

describe("keys of features that are not built", () => {
  const refused: readonly string[] = [
    "mqtt { port: 1883 }",
    "prof_port: 1",
    "prof_block_rate: 1",
    "max_connect_line: 65536",
    "allowed_algorithms: [ed25519]",
  ];
  test.each(refused)("%j is refused by name and place", (text) => {
    const key = text.split(/[: ]/)[0];
    expect(errorOf(text)).toBe(`t.conf:1:0: "${key}" is not supported yet`);
  });

  const off: readonly string[] = [
    "cluster {}",
    "gateway {}",
    "leafnodes {}",
    "websocket {}",
    "mqtt {}",
    "proxies {}",
    "https_port: 0",
    "prof_port: 0",
    "ocsp: false",
    "ocsp_cache: false",
    "allow_non_tls: false",
    "trusted_keys: []",
    "authorization { user: a, proxy_required: false }",
  ];
  test.each(off)("%j is taken, for it switches the feature off", (text) => {
    expect(errorOf(text)).toBe("");
  });

  const inside: readonly (readonly [string, string])[] = [
    ["jetstream { tpm { keys_file: x } }", '1:12: "tpm"'],
  ];
  test.each(inside)("%j is refused where it stands", (text, what) => {
    expect(errorOf(text)).toBe(`t.conf:${what} is not supported yet`);
  });

  test("their misspelt keys are told from known ones", () => {
    expect(errorOf("mqtt { lisen: 1883 }")).toBe(
      't.conf:1:7: unknown field "lisen"\nt.conf:1:0: "mqtt" is not supported yet',
    );
  });
});

describe("keys that every object has", () => {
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
