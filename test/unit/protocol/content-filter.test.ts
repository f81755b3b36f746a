import { expect, test } from "bun:test";
import { utf8Bytes } from "../../../src/base/text.ts";
import { ContentFilter } from "../../../src/protocol/content-filter.ts";

function finds(text: string, body: string): boolean {
  return new ContentFilter("", text).matches({ headers: new Uint8Array(), body: utf8Bytes(body) });
}

test.each([
  ["renée", '{"guest": "REN\\u00C9E"}'],
  ["Ren\\u00e9e", '{"guest":"Renée"}'],
  ["Salt & Pepper", '{"shop":"Salt \\u0026 Pepper"}'],
  ["😀", '["\\ud83d\\ude00"]'],
  ["http://a/b", '"http:\\/\\/a\\/b"'],
  ['say "a b" now', '{"text":"say \\"a b\\" now"}'],
  ["C:\\new", '{"path":"C:\\\\new"}'],
  ['"room": 417', '{"room":417}'],
  ['"room":417', '{\n  "room": 417\n}'],
  ['first name": "Bo Li', '{"first name":"Bo Li"}'],
  ['[     1,     2   ],   "b": "x, y"', '{"a":[1,2],"b":"x, y"}'],
  ["\\u12", '{"cut":"\\u12'],
])("a search for %s finds %s", (text, body) => {
  expect(finds(text, body)).toBeTrue();
});

test.each([
  ["Bo Li", '{"name":"BoLi"}'],
  ["BoLi", '{"name":"Bo Li\\n"}'],
  ['"name": "Bo Li"', '{"name":"BoLi"}'],
  [" ", '{"a":1}'],
  ["é", '{"a":"\\\\u00e9"}'],
  ["é", "not JSON: \\u00e9"],
])("a search for %s does not find %s", (text, body) => {
  expect(finds(text, body)).toBeFalse();
});
