import { describe, expect, test } from "bun:test";
import { checkConfig } from "../../../../src/config/report/check.ts";
import { diagnosticText } from "../../../../src/config/report/diagnostic.ts";
import { fileName, memoryPorts } from "../loading.ts";

function diagnosticsFor(
  text: string,
  files: Readonly<Record<string, string>> = {},
): readonly string[] {
  const ports = memoryPorts({ ...files, [fileName]: text });
  return checkConfig({ config: fileName }, ports).remarks.map(diagnosticText);
}

/** A prefix that prevents unrelated warnings about the text after it. */
const quiet = "listen: 127.0.0.1:4222\n";

describe("errors", () => {
  test("are all reported at once, with their locations and suggestions", () => {
    const text = `${quiet}max_payload: 100MB
prot: 4333
write_timeout: clos
accounts { A { users: [{ user: a, pasword: x }] }
  B { imports: [{ stream: { account: AA, subject: x } }] } }`;
    expect(diagnosticsFor(text).toSorted()).toEqual([
      "t.conf:2:1: error: max_payload (104857600) cannot be higher than max_pending (67108864)",
      "t.conf:2:1: warning: messages larger than 8 MB delay all other traffic: use an object store for large payloads",
      't.conf:3:1: error: unknown field "prot" (did you mean "port"?)',
      't.conf:4:1: error: "write_timeout" takes default, close or retry, got "clos" (did you mean "close"?)',
      't.conf:5:1: error: "AA" account not defined for stream import (did you mean "A"?)',
      't.conf:5:35: error: unknown field "pasword" (did you mean "password"?)',
    ]);
  });

  test("do not repeat a very long key or subject", () => {
    const long = "k".repeat(3_000_000);
    for (const text of [`${long}: 1`, `port: $${long}`, `mappings { "a..${long}": b }`]) {
      const [error = ""] = diagnosticsFor(quiet + text);
      expect(error).toMatch(/^t\.conf:2.*characters omitted/);
      expect(error.length).toBeLessThan(1000);
    }
  });

  test("do not cascade: a rule is skipped if its input could not be read", () => {
    const text = `${quiet}no_auth_user: a\naccounts { A { users: [{ user: [a] }] } }`;
    expect(diagnosticsFor(text)).toEqual(['t.conf:3:26: error: "user" takes a string, got a list']);
  });

  test("in the syntax are reported by line, and those in an included file by its name", () => {
    expect(diagnosticsFor("port: 1\nlisten: [\n")).toEqual([
      expect.stringMatching(/^t\.conf:3: error: Parse error on line 3: /),
    ]);
    expect(diagnosticsFor(`${quiet}include b.conf`, { "b.conf": "x: 1" })).toEqual([
      'b.conf:1:1: error: unknown field "x"',
    ]);
    expect(diagnosticsFor("include b.conf")).toEqual([
      "t.conf: error: error parsing include file 'b.conf', open b.conf: no such file or directory",
    ]);
  });
});

describe("warnings about likely mistakes", () => {
  const doubts: readonly (readonly [text: string, doubt: string])[] = [
    [`${quiet}http: "0.0.0.0:8222"`, "the monitoring port is exposed without authentication"],
    [`${quiet}http: 127.0.0.1:4222`, "port 4222 is already used by another listener"],
    [
      `${quiet}authorization { users: [{ user: a }] }, no_auth_user: a, http_gateway {}`,
      'callers of the HTTP gateway become the no_auth_user "a"',
    ],
    [`${quiet}ping_max: 2\nping_max: 3`, '"ping_max" is defined twice'],
    [`${quiet}accounts { A {} }`, 'account "A" cannot be used'],
    ...["ACK", "FC", "SNAPSHOT", "EVENT"].map(
      (name) =>
        [
          `${quiet}jetstream { store_dir: "/js", domain: ${name} }`,
          `the domain "${name}" is reserved`,
        ] as const,
    ),
    [`${quiet}max_payload: 9MB`, "messages larger than 8 MB"],
    [`${quiet}authorization { user: a, password: b }`, 'plaintext password of "a"'],
    [
      `${quiet}accounts { A { users: [{ nkey: UDXU4RCSJNZOIQHZNWXHXORDPRTGNJAHAHFRGZNEEJCPQTT2M7NLCNF4 }] } }
       authorization { users: [{ nkey: UC6NLCN7AS34YOJVCYD4PJ3QB7QGLYG5B5IMBT25VW5K4TNUJODM7BOX }] }`,
      "belong to no configured account",
    ],
    [
      `${quiet}authorization { users: [{ user: a, password: "", permissions: { confined: true, publish: { allow: a.b, deny: a.> } } }] }`,
      'publish: allowing "a.b" has no effect: "a.>" is denied',
    ],
    [
      `${quiet}authorization { users: [{ user: a, password: "", permissions: { subscribe: "a*" } }] }`,
      'subscribe: "a*" is matched literally',
    ],
  ];
  for (const [text, doubt] of doubts) {
    test(doubt, () => {
      const found = diagnosticsFor(text).filter(
        (diagnostic) => !diagnostic.includes(" is empty: "),
      );
      expect(found).toEqual([expect.stringContaining(doubt)]);
      expect(found[0]).toMatch(/^t\.conf:\d+:\d+: warning: /);
    });
  }

  test("are not given for a sound configuration", () => {
    const text = `${quiet}http: localhost:8222
jetstream { store_dir: "/var/lib/midge" }
accounts { A { users: [{ user: a, password: $2a$04$abcdefghijklmnopqrstuuuuuuuuuuuuuuuuuuuuuuuuuuuuuuuuu
  permissions: { publish: "a.>", subscribe: ["a.*", "b.> queue"], confined: true } }] } }`;
    expect(diagnosticsFor(text)).toEqual([]);
  });
});
