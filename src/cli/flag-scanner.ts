// Splits the arguments of the server and of every command into flags and words. The syntax and the
// errors are those of Go's flag package, which nats-server uses: one or two dashes, and a value
// after `=` or in the next argument.

import { parseArgs } from "node:util";
import { nearestWord } from "../base/nearest-word.ts";

export interface Flag {
  readonly names: readonly string[];
  /** Stands for the value in the help, such as FILE. A flag without it is boolean. */
  readonly value?: string;
  /** A word that a boolean flag accepts besides true and false. */
  readonly word?: string;
  readonly help: string;
}

export interface GivenFlag {
  readonly flag: Flag;
  /** The name that was typed. */
  readonly name: string;
  readonly value: string | boolean;
}

export interface Scan {
  /** In the order given. A flag may be repeated. */
  readonly given: readonly GivenFlag[];
  readonly words: readonly string[];
}

export class UsageError extends Error {}

const trueValues: ReadonlySet<string> = new Set(["1", "t", "T", "TRUE", "true", "True"]);
const falseValues: ReadonlySet<string> = new Set(["0", "f", "F", "FALSE", "false", "False"]);

/** Returns a name as the help spells it. */
export function dashed(name: string): string {
  return /^(?:.|js|sd|sl|ms|[A-Z]+)$/.test(name) ? `-${name}` : `--${name}`;
}

/**
 * Throws UsageError. Like nats-server, the server reads no flags after the first word, and its
 * errors spell flags with one dash.
 */
export function scanFlags(
  args: readonly string[],
  flags: readonly Flag[],
  reader: "server" | "command",
): Scan {
  const byName = new Map(flags.flatMap((flag) => flag.names.map((name) => [name, flag] as const)));
  const spell = reader === "server" ? (name: string): string => `-${name}` : dashed;
  const valued = flags.flatMap(({ names, value }) => (value === undefined ? [] : names));
  const { tokens } = parseArgs({
    // With one dash, `-js` would be read as `-j -s`. Values and words are therefore taken from the
    // original arguments.
    args: args.map((arg) => (/^-[^-]/.test(arg) ? `-${arg}` : arg)),
    options: Object.fromEntries(valued.map((name) => [name, { type: "string" } as const])),
    strict: false,
    tokens: true,
  });
  const given: GivenFlag[] = [];
  const words: string[] = [];
  for (const token of tokens) {
    const arg = args[token.index] ?? "";
    if (token.kind === "option") {
      const { name } = token;
      const flag = byName.get(name) ?? rejectFlag(arg, name, [...byName.keys()], spell);
      const text = token.inlineValue === false ? args[token.index + 1] : token.value;
      given.push({ flag, name, value: flagValue(flag, spell(name), text) });
    } else if (token.kind === "positional") {
      if (reader === "server") {
        return { given, words: args.slice(token.index) };
      }
      words.push(arg);
    }
  }
  return { given, words };
}

function rejectFlag(
  arg: string,
  name: string,
  known: readonly string[],
  spell: (name: string) => string,
): never {
  if (/^(?:---|--?=)/.test(arg)) {
    throw new UsageError(`bad flag syntax: ${arg}`);
  }
  const nearest = nearestWord(name, known);
  const hint = nearest === null ? "-h lists all flags" : `did you mean ${spell(nearest)}?`;
  throw new UsageError(`flag provided but not defined: ${spell(name)} (${hint})`);
}

function flagValue(flag: Flag, spelled: string, text: string | undefined): string | boolean {
  if (flag.value !== undefined) {
    if (text === undefined) {
      throw new UsageError(`flag needs an argument: ${spelled}`);
    }
    return text;
  }
  if (text === undefined || trueValues.has(text)) {
    return true;
  }
  if (falseValues.has(text)) {
    return false;
  }
  if (text.toLowerCase() === flag.word) {
    return flag.word;
  }
  throw new UsageError(
    `invalid boolean value ${JSON.stringify(text)} for ${spelled}: it takes true or false`,
  );
}
