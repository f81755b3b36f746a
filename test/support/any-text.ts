// Generates text for the properties of codecs. Each script also occurs alone, because a conversion
// may treat Latin-1 differently when other characters are beside it.

import * as fc from "fast-check";
import { textOfBytes, utf8Bytes } from "../../src/base/text.ts";

const validScripts: readonly (readonly string[])[] = [
  ["a", "Z", "7"],
  ["a", "ü", "°", "ÿ"],
  // The Latin-1 bytes of these are also valid UTF-8.
  ["Ã¼", "ß°"],
  ["上", "Ю", "Ċ", "😾", "\ufffd"],
];
const invalidBytes: readonly string[] = ["a", "\udcfc", "\udcc3", "\udc80"];

function textOf(scripts: readonly (readonly string[])[]): fc.Arbitrary<string> {
  const words = [...scripts, scripts.flat()].map((units) =>
    fc.string({ unit: fc.constantFrom(...units), minLength: 1, maxLength: 5 }),
  );
  // Encoders take other paths for long strings. Two invalid bytes may form a valid character.
  return fc
    .tuple(fc.oneof(...words), fc.constantFrom(1, 1, 1, 60))
    .map(([word, times]) => textOfBytes(utf8Bytes(word.repeat(times))));
}

/** A token for a field that comes from JSON or the configuration, and so is valid Unicode. */
export const validText: fc.Arbitrary<string> = textOf(validScripts);
/** A token that may also contain bytes that are not valid UTF-8. */
export const anyText: fc.Arbitrary<string> = textOf([...validScripts, invalidBytes]);
