// Defines what a command declares, and checks a command line against that declaration. The help and
// the shell completion are derived from the same declaration.

import { nearestWord } from "../base/nearest-word.ts";
import type { ConfigPorts } from "../config/load.ts";
import type { Host } from "../ports/host.ts";
import { dashed, type Flag, type GivenFlag, type Scan, UsageError } from "./flag-scanner.ts";

export interface CommandOutput {
  readonly program: string;
  print(text: string): void;
  /** Prints an error message. */
  fail(message: string): void;
}

export interface Terminal {
  /** Its current height. */
  readonly rows: number;
}

export interface CommandDeps extends CommandOutput {
  /** Set if standard output is a terminal. */
  readonly terminal?: Terminal | undefined;
  readonly host: Host;
  readonly ports: ConfigPorts;
  /** Reads standard input. */
  inputLines(): AsyncIterable<string>;
  /** Resolves at the next SIGINT, SIGTERM or SIGHUP, which then does not end the process. */
  interrupted(): Promise<void>;
}

export interface Command {
  readonly name: string;
  readonly summary: string;
  /** The lines of the synopsis, after the command's name. */
  readonly forms: readonly string[];
  readonly description: string;
  /** The flags that every action accepts. */
  readonly flags: readonly Flag[];
  /** The first words of which the command needs one, each with its further flags. */
  readonly actions?: Readonly<Record<string, readonly Flag[]>>;
  /** Returns the exit code. Throws UsageError or ServerError. */
  run(line: CommandLine, deps: CommandDeps): number | Promise<number>;
}

export interface CommandLine extends Scan {
  /** "" if the command has no actions. It is not among the words. */
  readonly action: string;
  readonly flags: FlagValues;
}

/**
 * The last value of each flag, by the last of its names. A boolean flag is present only if it is
 * true.
 */
export type FlagValues = ReadonlyMap<string, string>;

export const helpFlag: Flag = { names: ["h", "help"], help: "show this help" };
export const jsonFlag: Flag = { names: ["json"], help: "print JSON" };

export function allFlagsOf({ flags, actions = {} }: Command): readonly Flag[] {
  return [...new Set([...Object.values(actions).flat(), ...flags, helpFlag])];
}

export function flagValues(given: readonly GivenFlag[]): FlagValues {
  const last = new Map(given.map(({ flag, value }) => [flag.names.at(-1) ?? "", value]));
  return new Map(
    [...last].flatMap(([name, value]) => (value === false ? [] : [[name, `${value}`]])),
  );
}

/** Throws UsageError. */
export function commandLineOf(
  { name, actions, flags }: Command,
  { given, words }: Scan,
): CommandLine {
  const line = { action: "", words, given, flags: flagValues(given) };
  if (actions === undefined) {
    return line;
  }
  const [action = "", ...rest] = words;
  const known = Object.keys(actions);
  if (!known.includes(action)) {
    const nearest = nearestWord(action, known);
    const hint = nearest === null ? "" : ` (did you mean ${nearest}?)`;
    throw new UsageError(`${name} needs one of: ${known.join(", ")}${hint}`);
  }
  const allowed = [helpFlag, ...flags, ...(actions[action] ?? [])];
  const misplaced = given.find(({ flag }) => !allowed.includes(flag));
  if (misplaced !== undefined) {
    throw new UsageError(`${dashed(misplaced.name)} does not apply to ${name} ${action}`);
  }
  return { ...line, action, words: rest };
}

export function requireUsage(isValid: boolean, message: string): asserts isValid {
  if (!isValid) {
    throw new UsageError(message);
  }
}

/**
 * Returns the words if they match `names`, where "[NAME]" is optional. The error repeats no word,
 * because it may be a secret.
 */
export function operands({ words }: Scan, ...names: readonly string[]): readonly string[] {
  const missing = names.find((name, at) => !name.startsWith("[") && !words[at]);
  requireUsage(missing === undefined, `missing argument ${missing}`);
  requireUsage(
    words.length <= names.length,
    `too many arguments: expected ${names.join(" ") || "only flags"}`,
  );
  return words;
}

export function requireAtMostOne(flags: FlagValues, ...names: readonly string[]): void {
  const given = names.filter((name) => flags.has(name)).map(dashed);
  requireUsage(given.length <= 1, `${given.join(" and ")} cannot be combined`);
}

/** Returns null if the flag is absent. */
export function integerFlag(
  flags: FlagValues,
  name: string,
  min: number,
  max: number,
): number | null {
  const text = flags.get(name);
  if (text === undefined) {
    return null;
  }
  const value = Number(text);
  requireUsage(
    text !== "" && Number.isInteger(value) && value >= min && value <= max,
    `invalid value ${JSON.stringify(text)} for flag ${dashed(name)}: it takes an integer from ${min} to ${max}`,
  );
  return value;
}

/** Names and headers come from clients, and must not control the terminal. */
export function printable(text: string): string {
  return text.replace(/\p{Cc}/gu, "?");
}
