// Proves that every regular expression in src/ matches in linear time, so that no input can freeze
// the event loop with one. recheck's automaton analysis is exact and uses no clock. It has a native
// build, and falls back to JavaScript elsewhere.

import { expect, test } from "bun:test";
import { type Token, tokenizer } from "acorn";
import { check } from "recheck";
import { filesBelow, type SourceFile } from "./source-files.ts";

interface Literal {
  readonly pattern: string;
  readonly flags: string;
}

const transpiler = new Bun.Transpiler({ loader: "ts", deadCodeElimination: false });
const sources = [...filesBelow("src", ".ts"), ...filesBelow("src", ".cjs")];
/** These methods compile a string argument to a regular expression. */
const compilingMethods: ReadonlySet<unknown> = new Set(["match", "matchAll"]);

function scan({ text }: SourceFile): { literals: Literal[]; isCompiling: boolean } {
  const options = { ecmaVersion: "latest", sourceType: "module" } as const;
  const tokens: (Token & { value?: unknown })[] = [
    ...tokenizer(transpiler.transformSync(text), options),
  ];
  return {
    literals: tokens
      .filter(({ type }) => type.label === "regexp")
      .map(({ value }) => value as Literal),
    isCompiling: tokens.some(
      ({ type, value }, at) =>
        type.label === "name" &&
        (value === "RegExp" ||
          (compilingMethods.has(value) &&
            tokens[at + 1]?.type.label === "(" &&
            ["string", "`"].includes(tokens[at + 2]?.type.label ?? ""))),
    ),
  };
}

/**
 * Null if it is linear. Lookarounds and backreferences cannot be analysed, and count as problems.
 */
async function problemWith({ pattern, flags }: Literal): Promise<string | null> {
  const result = await check(pattern, flags, {
    checker: "automaton",
    timeout: null,
    // A negative value skips the timed trial of the attack string.
    recallTimeout: -1,
  });
  if (result.status === "safe") {
    return null;
  }
  return result.status === "vulnerable" ? result.complexity.summary : JSON.stringify(result.error);
}

async function problemsIn(files: readonly SourceFile[]): Promise<readonly string[]> {
  const problems: string[] = [];
  for (const file of files) {
    const { literals, isCompiling } = scan(file);
    if (isCompiling) {
      problems.push(`${file.path}: builds a regular expression at run time; write a literal`);
    }
    for (const literal of literals) {
      const problem = await problemWith(literal);
      if (problem !== null) {
        problems.push(`${file.path}: /${literal.pattern}/${literal.flags}: ${problem}`);
      }
    }
  }
  return problems;
}

test("the check finds slow expressions, and those that are not literals", async () => {
  const problemsOf = (text: string) => problemsIn([{ path: "a.ts", text }]);
  expect(await problemsOf("export const a: RegExp = /^ +/, b = 4 / 2 / 1; // / +$/")).toEqual([]);
  expect(await problemsOf("f(/ +$/)")).toEqual(["a.ts: / +$/: 2nd degree polynomial"]);
  expect(await problemsOf("f(/^(a|a)*$/)")).toEqual(["a.ts: /^(a|a)*$/: exponential"]);
  for (const text of ["f(/a+(?=b)/)", "f(new RegExp(a))", 'a.match(" +$")']) {
    expect(await problemsOf(text)).toHaveLength(1);
  }
}, 120_000);

test("every regular expression in src/ matches in linear time", async () => {
  expect(await problemsIn(sources)).toEqual([]);
}, 300_000);
