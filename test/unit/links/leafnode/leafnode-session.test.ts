import { expect, test } from "bun:test";
import { withAccountOfLink } from "../../../../src/links/leafnode/leafnode-session.ts";

const info = (json: string): string => `Nats-Request-Info: ${json}\r\n`;
const own = info('{"acc":"A"}');

const cases: readonly (readonly [name: string, told: string, kept: string])[] = [
  ["no such line", "X: y\r\n", "X: y\r\n"],
  [
    "another account",
    `X: y\r\n${info('{"id":1,"acc":"B","alts":["c"]}')}Z: ä\r\n`,
    `X: y\r\n${info('{"id":1,"acc":"A","alts":["c"]}')}Z: ä\r\n`,
  ],
  ["other spellings", info('{"acc":"A","ACC":"B","\\u0061cc":"B"}'), own],
  ["a second line", own + info('{"acc":"B"}'), own],
  ["a line after a bare line feed", `X: y\n${info('{"acc":"B"}')}`, `X: y\n${own}`],
  ["no JSON", info('{"acc":"B"} x'), own],
  ["deep nesting", info(`{"x":${"[".repeat(15_000)}${"]".repeat(15_000)}}`), own],
  ["a huge one", info(`{"x":"${"x".repeat(40_000)}"}`), own],
];

test.each(cases)("the link's account is named: %s", (_name, told, kept) => {
  const block = new TextEncoder().encode(`NATS/1.0\r\n${told}\r\n`);
  expect(new TextDecoder().decode(withAccountOfLink(block, "A"))).toBe(`NATS/1.0\r\n${kept}\r\n`);
});
