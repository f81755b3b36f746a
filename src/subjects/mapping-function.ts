// Parses one token of a subject mapping destination, such as `$1` or `{{partition(3,1)}}`, with the
// error messages of nats-server. Checks against the source subject are in transform.ts.

import { accepted, type Result, refused } from "../base/result.ts";
import { trim } from "../base/trim.ts";

export type CutName =
  "splitFromLeft" | "splitFromRight" | "sliceFromLeft" | "sliceFromRight" | "left" | "right";

/** `wildcard` is the 1-based index of a wildcard in the source subject. */
export type MappingFunction =
  | { readonly kind: "literal"; readonly text: string }
  | { readonly kind: "wildcard"; readonly wildcard: number }
  | { readonly kind: "partition"; readonly buckets: number; readonly wildcards: readonly number[] }
  | {
      readonly kind: "cut";
      readonly name: CutName;
      readonly wildcard: number;
      readonly size: number;
    }
  | { readonly kind: "split"; readonly wildcard: number; readonly delimiter: string }
  | { readonly kind: "random"; readonly bound: number };

export const mappingRefusal = {
  invalidTransform: "invalid mapping destination: invalid transform",
  unknownFunction: "invalid mapping destination: unknown function",
  outOfRange: "invalid mapping destination: wildcard index out of range",
  notAllWildcards: "invalid mapping destination: not using all of the token wildcard(s)",
  tooFewArguments: "invalid mapping destination: not enough arguments passed to the function",
  tooManyArguments: "invalid mapping destination: too many arguments passed to the function",
  badArgument: "invalid mapping destination: function argument is invalid or in the wrong format",
  onlyWildcard:
    "invalid mapping destination: the only mapping function allowed for import transforms is {{Wildcard()}}",
} as const;

const callStart = /\{\{\s*([A-Za-z]+)\s*\((.*)/;
const callEnd = /^(.*)\)\s*\}\}/;
const integer = /^[+-]?\d+$/;
const largestInteger = 2n ** 63n - 1n;
const largest32 = 2n ** 31n - 1n;

type Parsed = Result<MappingFunction, string>;
type Reader = (token: string, given: readonly string[]) => Parsed;

/** The first letter of each word in a function name may be upper or lower case. */
const readers: ReadonlyMap<string, Reader> = new Map<string, Reader>([
  ["wildcard", readWildcard],
  ["partition", readPartition],
  ["splitFromLeft", cutReader("splitFromLeft")],
  ["splitFromRight", cutReader("splitFromRight")],
  ["sliceFromLeft", cutReader("sliceFromLeft")],
  ["sliceFromRight", cutReader("sliceFromRight")],
  ["left", cutReader("left")],
  ["right", cutReader("right")],
  ["split", readSplit],
  ["random", readRandom],
]);

const namesByLowerCase: ReadonlyMap<string, string> = new Map(
  [...readers.keys()].map((name) => [name.toLowerCase(), name]),
);

export function parseMappingFunction(token: string): Parsed {
  if (token.length > 1 && token.startsWith("$")) {
    const wildcard = integerOf(token.slice(1));
    return accepted(
      wildcard === null ? { kind: "literal", text: token } : { kind: "wildcard", wildcard },
    );
  }
  if (!looksLikeFunction(token)) {
    return accepted({ kind: "literal", text: token });
  }
  const [, name = "", rest = ""] = callStart.exec(token) ?? [];
  const given = callEnd.exec(rest)?.[1];
  const reader = readers.get(canonicalName(name));
  return reader === undefined || given === undefined
    ? refusal(mappingRefusal.unknownFunction, token)
    : reader(token, given.split(/,[\t\n\f\r ]*/));
}

export function looksLikeFunction(token: string): boolean {
  return token.length > 4 && token.startsWith("{{") && token.endsWith("}}");
}

export function refusal(what: string, token: string): { ok: false; refusal: string } {
  return refused(`${what} in ${token}`);
}

/**
 * Maps "SplitFromleft" to "splitFromLeft". Returns "" for an invalid spelling such as
 * "SPLITFROMLEFT".
 */
function canonicalName(written: string): string {
  const name = namesByLowerCase.get(written.toLowerCase());
  if (name === undefined) {
    return "";
  }
  for (const [at, letter] of [...name].entries()) {
    const isFirstOfWord = at === 0 || letter !== letter.toLowerCase();
    if (!isFirstOfWord && written[at] !== letter) {
      return "";
    }
  }
  return name;
}

function readWildcard(token: string, given: readonly string[]): Parsed {
  const [first = "", ...more] = given;
  if (more.length > 0) {
    return refusal(mappingRefusal.tooManyArguments, token);
  }
  if (first === "") {
    return refusal(mappingRefusal.tooFewArguments, token);
  }
  const wildcard = integerOf(first);
  return wildcard === null
    ? refusal(mappingRefusal.badArgument, token)
    : accepted({ kind: "wildcard", wildcard });
}

function readPartition(token: string, given: readonly string[]): Parsed {
  const [first = "", ...more] = given;
  const buckets = countOf(first);
  const wildcards: number[] = [];
  for (const text of more) {
    const wildcard = integerOf(text);
    if (wildcard === null) {
      return refusal(mappingRefusal.badArgument, token);
    }
    wildcards.push(wildcard);
  }
  return buckets === null
    ? refusal(mappingRefusal.badArgument, token)
    : accepted({ kind: "partition", buckets, wildcards });
}

function readRandom(token: string, given: readonly string[]): Parsed {
  if (given.length !== 1) {
    return refusal(mappingRefusal.tooFewArguments, token);
  }
  const bound = countOf(given[0] ?? "");
  return bound === null
    ? refusal(mappingRefusal.badArgument, token)
    : accepted({ kind: "random", bound });
}

function cutReader(name: CutName): Reader {
  return (token, given) => {
    const wrongCount = wrongCountOfTwo(given);
    if (wrongCount !== null) {
      return refusal(wrongCount, token);
    }
    const wildcard = integerOf(given[0] ?? "");
    const size = integerOf(given[1] ?? "");
    if (wildcard === null || size === null || Math.abs(size) > Number(largest32)) {
      return refusal(mappingRefusal.badArgument, token);
    }
    return accepted({ kind: "cut", name, wildcard, size });
  };
}

function readSplit(token: string, given: readonly string[]): Parsed {
  const wrongCount = wrongCountOfTwo(given);
  if (wrongCount !== null) {
    return refusal(wrongCount, token);
  }
  const wildcard = integerOf(given[0] ?? "");
  const delimiter = given[1] ?? "";
  if (wildcard === null || delimiter.includes(" ") || delimiter.includes(".")) {
    return refusal(mappingRefusal.badArgument, token);
  }
  return accepted({ kind: "split", wildcard, delimiter });
}

function wrongCountOfTwo(given: readonly string[]): string | null {
  if (given.length < 2) {
    return mappingRefusal.tooFewArguments;
  }
  return given.length > 2 ? mappingRefusal.tooManyArguments : null;
}

/** Parses a decimal integer. Returns null unless it fits in a signed 64-bit integer. */
function wholeOf(text: string): bigint | null {
  const digits = trim(text, " ");
  if (!integer.test(digits)) {
    return null;
  }
  const value = BigInt(digits.replace("+", ""));
  return value > largestInteger || value < -largestInteger - 1n ? null : value;
}

function integerOf(text: string): number | null {
  const value = wholeOf(text);
  return value === null ? null : Number(value);
}

/**
 * Parses a bucket count. Values above the int32 maximum yield null; values below the minimum wrap
 * to 32 bits.
 */
function countOf(text: string): number | null {
  const value = wholeOf(text);
  return value === null || value > largest32 ? null : Number(BigInt.asIntN(32, value));
}
