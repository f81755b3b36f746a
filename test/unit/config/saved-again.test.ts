// Tests that a configuration gives the same options and digest however different editors, systems
// and languages encode it.

import { describe, expect, test } from "bun:test";
import type { Options } from "../../../src/config/options/options.ts";
import { decodeText } from "../../../src/formats/decode-text.ts";
import { optionsOf } from "./loading.ts";

const conf = `# A comment
server_name: "b\u00fcro-1"
listen: 127.0.0.1:4222
max_payload: 2MB
server_tags: [one, "two 2", 007]
LIMIT: 100
max_connections: $LIMIT
server_metadata {
  note: (
two lines
of text
)
  "gr\u00f6\u00dfe": 'a "word"'
}
accounts {
  A {
    users = [
      {user: amy, password: 123456},
      {user: bob, password: "p\u00e4ss \\"word\\""}
    ]
    exports: [ {stream: "s.>"}, {service: r, threshold: 2s} ]
  }
}
`;

const json = {
  server_name: "b\u00fcro-1",
  port: 4222,
  max_payload: 2_097_152,
  debug: false,
  server_tags: ["one", "two 2"],
  server_metadata: { "gr\u00f6\u00dfe": 'a "word" \u{1f600}', path: "C:\\dir" },
  authorization: { timeout: 1.5, user: "amy", password: "p\u00e4ss/w\u00f6rd" },
};

function utf16(text: string, isBigEndian: boolean): Uint8Array {
  const view = new DataView(new ArrayBuffer(text.length * 2));
  for (let index = 0; index < text.length; index++) {
    view.setUint16(index * 2, text.charCodeAt(index), !isBigEndian);
  }
  return new Uint8Array(view.buffer);
}

const encodings: Readonly<Record<string, (text: string) => Uint8Array>> = {
  "UTF-8": (text) => new TextEncoder().encode(text),
  "UTF-8 with a byte-order mark": (text) => new TextEncoder().encode(`\ufeff${text}`),
  "UTF-16, little end first": (text) => utf16(`\ufeff${text}`, false),
  "UTF-16, big end first": (text) => utf16(`\ufeff${text}`, true),
  "UTF-16 without a mark": (text) => utf16(text, false),
};

const lineEnds: Readonly<Record<string, string>> = { LF: "\n", CRLF: "\r\n", CR: "\r" };

function loaded(bytes: Uint8Array): Options {
  return optionsOf(decodeText(bytes));
}

describe.each(Object.keys(encodings))("saved in %s", (name) => {
  const encode = encodings[name] ?? encodings["UTF-8"];

  test.each(Object.keys(lineEnds))("with lines that end in %s", (end) => {
    const text = conf.replaceAll("\n", lineEnds[end] ?? "\n");
    expect(loaded(encode?.(text) ?? new Uint8Array())).toEqual(optionsOf(conf));
  });

  test("as JSON", () => {
    const text = JSON.stringify(json, null, "\t").replaceAll("\n", "\r\n");
    expect(loaded(encode?.(text) ?? new Uint8Array())).toEqual(optionsOf(JSON.stringify(json)));
  });
});

/** Escaping styles that the JSON encoders of other languages use. */
const writers: Readonly<Record<string, (text: string) => string>> = {
  "every character beyond ASCII escaped": (text) =>
    text.replace(
      /[^\0-\x7f]/g,
      (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0").toUpperCase()}`,
    ),
  "slashes escaped": (text) => text.replaceAll("/", "\\/"),
  "numbers with a fraction and an exponent": (text) =>
    text.replace("2097152", "2.097152e+06").replace("4222", "4222.0").replace("1.5", "1.5E+00"),
  "a blank behind every sign": (text) => text.replace(/([{[:,])(?=["{[\d])/g, "$1 "),
};

describe("JSON", () => {
  test.each(Object.keys(writers))("with %s", (name) => {
    const text = writers[name]?.(JSON.stringify(json)) ?? "";
    expect(text).not.toBe(JSON.stringify(json));
    expect(optionsOf(text)).toEqual(optionsOf(JSON.stringify(json)));
  });
});
