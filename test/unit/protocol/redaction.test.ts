import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { redactedConnect, redactedInput } from "../../../src/protocol/redaction.ts";

test("a CONNECT is shown without its secrets", () => {
  expect(
    redactedConnect(
      '{"user":"a","pass":"s","auth_token":"t","jwt":"j","sig":"g","nkey":"U","name":"n","proxy_sig":"p"}',
    ),
  ).toBe(
    '{"user":"a","pass":"[REDACTED]","auth_token":"[REDACTED]","jwt":"[REDACTED]","sig":"[REDACTED]",' +
      '"nkey":"[REDACTED]","name":"n","proxy_sig":"[REDACTED]"}',
  );
});

test.each([
  '{"pass":"s3cret\\"s3cret,s3cret"}',
  '{"PASS":"s3cret"}',
  '{"p\\u0061ss":"s3cret"}',
  '{"pass":{"a":"s3cret"}}',
  '{"Auth_Token" : ["s3cret"]}',
  '{"password":"s3cret"}',
  '{"pass":"s3cret',
  "pass: s3cret",
])("a secret is hidden however it is written: %p", (json) => {
  expect(redactedConnect(json)).not.toContain("s3cret");
});

test("everything else is shown as the client sent it", async () => {
  expect(redactedConnect('{ "verbose" : false, "lang":"go" }')).toBe(
    '{"verbose":false,"lang":"go"}',
  );
  expect(redactedConnect("null")).toBe("null");
  await fc.assert(
    fc.property(fc.string(), (text) => {
      redactedConnect(text);
    }),
  );
});

test.each([
  ['CONNECT{"pass":"s3cret"}', '"CONNECT"'],
  ["xconnect s3cret", '"xconnect"'],
  ['CONECT {"pass":"s3cret"}', '"CONECT {"'],
  ['"pass":"s3cret"', String.raw`"\""`],
  ["bogus\r\nCONNECT s3cret", String.raw`"bogus\r"`],
  ["\x10\x20\x00\x04MQTT ann s3cret", String.raw`"\x10"`],
  ["PUB a b c d", '"PUB a b c d"'],
])(
  "input that the parser rejects is logged only up to possible credentials: %j",
  (input, shown) => {
    expect(redactedInput(new TextEncoder().encode(input))).toBe(shown);
  },
);
