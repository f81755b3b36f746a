// Parses the command line like Go's flag package: one or two dashes, and a value after `=` or in the next argument. It has no
// side effects. The flags are defined in config/flags.ts.

import { nearestWord } from "../base/nearest-word.ts";
import { type FlagDefinition, type Flags, flagDefinitions } from "../config/flags.ts";
import { isPort, portForm } from "../config/options/listen-options.ts";

/** What the command line asks for. */
export type Request =
  | { readonly kind: "version" }
  | { readonly kind: "help" }
  | { readonly kind: "tls-help" }
  /** An unknown flag or an invalid value. */
  | { readonly kind: "misused"; readonly message: string }
  /** An unrecognized command. */
  | { readonly kind: "refused"; readonly message: string }
  | { readonly kind: "signal"; readonly command: string }
  /** `reloadTo` is a configuration file that a server with this configuration should be able to reload. */
  | { readonly kind: "check"; readonly flags: Flags; readonly reloadTo?: string }
  | { readonly kind: "serve"; readonly flags: Flags };

type Value = string | number | boolean;

interface Scan {
  readonly values: Map<FlagDefinition, Value>;
  readonly fields: Record<string, Value>;
  readonly words: readonly string[];
}

/** A command-line usage error. It is thrown and caught within this file. */
class Misuse extends Error {}

const definitions: ReadonlyMap<string, FlagDefinition> = new Map(
  flagDefinitions.flatMap((definition) =>
    definition.names.map((name): [string, FlagDefinition] => [name, definition]),
  ),
);

const trueValues: ReadonlySet<string> = new Set(["1", "t", "T", "TRUE", "true", "True"]);
const falseValues: ReadonlySet<string> = new Set(["0", "f", "F", "FALSE", "false", "False"]);

export function parseArguments(args: readonly string[]): Request {
  try {
    return requestOf(scanArguments(args));
  } catch (failure) {
    if (failure instanceof Misuse) {
      return { kind: "misused", message: failure.message };
    }
    throw failure;
  }
}

function requestOf(scan: Scan): Request {
  const hasFlag = (name: string): boolean => givenValue(scan, name) === true;
  if (hasFlag("v")) {
    return { kind: "version" };
  }
  if (hasFlag("h")) {
    return { kind: "help" };
  }
  if (hasFlag("help_tls")) {
    return { kind: "tls-help" };
  }
  const word = scan.words[0];
  if (word !== undefined) {
    return requestOfWord(word);
  }
  const command = givenValue(scan, "sl");
  if (typeof command === "string" && command !== "") {
    return { kind: "signal", command };
  }
  // The cast is safe: each field was set by a flag whose definition has the matching type.
  const flags = scan.fields as Flags;
  const reloadTo = givenValue(scan, "test_reload");
  if (typeof reloadTo === "string" && reloadTo !== "") {
    return hasFlag("t")
      ? { kind: "check", flags, reloadTo }
      : { kind: "refused", message: "--test_reload can only be used together with -t" };
  }
  return { kind: hasFlag("t") ? "check" : "serve", flags };
}

function requestOfWord(word: string): Request {
  switch (word.toLowerCase()) {
    case "version":
      return { kind: "version" };
    case "help":
      return { kind: "help" };
    default:
      return { kind: "refused", message: `unrecognized command: ${JSON.stringify(word)}` };
  }
}

function givenValue(scan: Scan, name: string): Value | undefined {
  const definition = definitions.get(name);
  return definition === undefined ? undefined : scan.values.get(definition);
}

function scanArguments(args: readonly string[]): Scan {
  const scan = { values: new Map<FlagDefinition, Value>(), fields: {} };
  let index = 0;
  while (index < args.length) {
    const arg = args[index] ?? "";
    if (arg.length < 2 || !arg.startsWith("-")) {
      break;
    }
    index += 1;
    if (arg === "--") {
      break;
    }
    index += takeFlag(scan, arg, args[index]);
  }
  return { ...scan, words: args.slice(index) };
}

/** Parses one flag and returns the number of following arguments that it consumed. */
function takeFlag(scan: Omit<Scan, "words">, arg: string, next: string | undefined): 0 | 1 {
  const text = arg.startsWith("--") ? arg.slice(2) : arg.slice(1);
  if (text === "" || text.startsWith("-") || text.startsWith("=")) {
    throw new Misuse(`bad flag syntax: ${arg}`);
  }
  const separatorAt = text.indexOf("=", 1);
  const name = separatorAt < 0 ? text : text.slice(0, separatorAt);
  const definition = definitions.get(name);
  if (definition === undefined) {
    const nearest = nearestWord(name, [...definitions.keys()]);
    const hint = nearest === null ? "-h lists all flags" : `did you mean -${nearest}?`;
    throw new Misuse(`flag provided but not defined: -${name} (${hint})`);
  }
  const attached = separatorAt < 0 ? undefined : text.slice(separatorAt + 1);
  if (definition.kind === "boolean") {
    const word = attached?.toLowerCase() ?? "";
    record(scan, definition, word === definition.word ? word : booleanOf(name, attached ?? "true"));
    return 0;
  }
  const given = attached ?? next;
  if (given === undefined) {
    throw new Misuse(`flag needs an argument: -${name}`);
  }
  record(scan, definition, valueOfKind(definition.kind, name, given));
  return attached === undefined ? 1 : 0;
}

function record(scan: Omit<Scan, "words">, definition: FlagDefinition, value: Value): void {
  scan.values.set(definition, value);
  for (const field of definition.fields) {
    scan.fields[field] = value;
  }
}

function valueOfKind(kind: FlagDefinition["kind"], name: string, text: string): Value {
  switch (kind) {
    case "integer":
      return integerOf(name, text, "an integer");
    case "port": {
      const port = integerOf(name, text, portForm);
      return isPort(port) ? port : mismatch(name, text, portForm);
    }
    default:
      return text;
  }
}

function mismatch(name: string, text: string, takes: string): never {
  throw new Misuse(`invalid value ${JSON.stringify(text)} for flag -${name}: it takes ${takes}`);
}

function booleanOf(name: string, text: string): boolean {
  if (trueValues.has(text)) {
    return true;
  }
  if (falseValues.has(text)) {
    return false;
  }
  throw new Misuse(
    `invalid boolean value ${JSON.stringify(text)} for -${name}: it takes true or false`,
  );
}

const integerPattern: RegExp =
  /^([+-]?)(0[xX][0-9a-fA-F_]+|0[bB][01_]+|0[oO]?[0-7_]*|[1-9][0-9_]*)$/;

function integerOf(name: string, text: string, takes: string): number {
  const match = integerPattern.exec(text);
  if (match === null) {
    return mismatch(name, text, takes);
  }
  const digits = (match[2] ?? "").replaceAll("_", "");
  const value = Number(/^0[0-7]+$/.test(digits) ? `0o${digits.slice(1)}` : digits);
  if (!Number.isSafeInteger(value)) {
    return mismatch(name, text, takes);
  }
  return match[1] === "-" ? -value : value;
}
