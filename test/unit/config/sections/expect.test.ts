// Tests that the type of a value is determined by its key, not by how the value is written.

import { describe, expect, test } from "bun:test";
import { errorOf, load, optionsOf } from "../loading.ts";

const secrets: readonly string[] = [
  ..."1!2go 123456 007 0x1F 1.5 1.50 1.5x 3.14abc 1.2.3-rc1 2024-01-02 2024-01-02T03:04:05Z".split(
    " ",
  ),
  ..."-5 -5x -x .5 10.0.0.1x 30s 2m 8MB 1e5 yes OFF true 99999999999999999999 1#2".split(" "),
];

describe("a key that takes text", () => {
  test.each(secrets)("takes %s as it was written", (secret) => {
    const unquoted = load(`authorization { user: ${secret}, password: ${secret} }`).options;
    expect(unquoted.authorization).toMatchObject({ user: secret, password: secret });
    const quoted = load(`authorization { user: "${secret}", password: "${secret}" }`).options;
    expect(unquoted.configDigest).toBe(quoted.configDigest);
  });

  test.each(secrets)("takes %s from the environment", (secret) => {
    const { options } = load("authorization { token: $SECRET }", { SECRET: secret });
    expect(options.authorization.token).toBe(secret);
  });

  test("takes it in lists and blocks, and where a variable is a number elsewhere", () => {
    const text =
      "n: 0042\nserver_tags: [1, 007, 1.50]\nserver_metadata { a: 010, b: $n }\nmax_connections: $n";
    expect(optionsOf(text)).toMatchObject({
      serverTags: ["1", "007", "1.50"],
      serverMetadata: { a: "010", b: "0042" },
      maxConnections: 42,
    });
  });

  test("requires quotes if a comment may have truncated the text", () => {
    expect(errorOf("authorization { token: 1.5#x\n}")).toBe(
      't.conf:1:16: "token" takes a string (quote it if it contains a comment marker), got a number',
    );
  });
});

describe("a key that takes a duration", () => {
  test("reads 2m as minutes, although it is a size elsewhere", () => {
    const { options, warnings } = load("ping_interval: 2m\nmax_payload: 2m");
    expect(warnings).toEqual([]);
    expect(options).toMatchObject({ pingIntervalMillis: 120_000, maxPayload: 2_000_000 });
  });
});

describe("a key that takes a number", () => {
  test("accepts an integer in every form that programs write to JSON", () => {
    for (const text of ["2097152", "2097152.0", "2.097152e+06", "2.097152E6", "2097152e0"]) {
      expect(optionsOf(`{"max_payload": ${text}}`).maxPayload, text).toBe(2_097_152);
    }
    expect(errorOf("max_payload: 1.5e0")).toContain("got 1.5e0");
  });
});

describe("null", () => {
  test("is a string only when quoted", () => {
    expect(errorOf("authorization { token: null }")).toBe(
      't.conf:1:16: "token" takes a string, got null',
    );
    expect(optionsOf('server_name: "null"').serverName).toBe("null");
  });

  test("disables an unsupported feature", () => {
    expect(errorOf('{"tls": null, "mqtt": null}')).toBe("");
  });
});

describe("a value that its key does not take", () => {
  test("is shown as it was written, with a hint if the quotes are the problem", () => {
    expect(errorOf('max_connections: "100"')).toBe(
      't.conf:1:0: "max_connections" takes an integer, got "100" in quotes: remove the quotes',
    );
    expect(errorOf('debug: "true"')).toContain('got "true" in quotes: remove the quotes');
    expect(errorOf("max_connections: 1.50")).toContain("got 1.50");
    expect(errorOf(`max_connections: ${"x".repeat(100)}`)).toContain(`got "${"x".repeat(60)}"...`);
  });

  test("is not shown where it may be a secret", () => {
    expect(errorOf("authorization: hidden")).toBe(
      't.conf:1:0: "authorization" takes a block with user and password, token, or users, got a string',
    );
    expect(errorOf("accounts { A { nkey: hidden } }")).not.toContain("hidden");
  });
});
