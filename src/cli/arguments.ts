// Interprets the server's command line. It has no side effects. The flags are defined in
// config/flags.ts.

import { nearestWord } from "../base/nearest-word.ts";
import { type Flags, flagDefinitions } from "../config/flags.ts";
import { isPort, portForm } from "../config/options/listen-options.ts";
import { flagValues } from "./command.ts";
import { type GivenFlag, type Scan, scanFlags, UsageError } from "./flag-scanner.ts";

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
  /**
   * `reloadTo` is a configuration file that a server with this configuration should be able to
   * reload.
   */
  | { readonly kind: "check"; readonly flags: Flags; readonly reloadTo?: string }
  | { readonly kind: "serve"; readonly flags: Flags };

type Value = string | number | boolean;

/** `commands` are the names that an error may suggest. */
export function parseArguments(args: readonly string[], commands: readonly string[] = []): Request {
  try {
    return requestOf(scanFlags(args, flagDefinitions, "server"), commands);
  } catch (failure) {
    if (failure instanceof UsageError) {
      return { kind: "misused", message: failure.message };
    }
    throw failure;
  }
}

function requestOf(scan: Scan, commands: readonly string[]): Request {
  const flags = serverFlags(scan.given);
  const values = flagValues(scan.given);
  if (values.has("version")) {
    return { kind: "version" };
  }
  if (values.has("help")) {
    return { kind: "help" };
  }
  if (values.has("help_tls")) {
    return { kind: "tls-help" };
  }
  const word = scan.words[0];
  if (word !== undefined) {
    return requestOfWord(word, commands);
  }
  const command = values.get("signal");
  if (command) {
    return { kind: "signal", command };
  }
  const reloadTo = values.get("test_reload");
  if (reloadTo) {
    return values.has("t")
      ? { kind: "check", flags, reloadTo }
      : { kind: "refused", message: "--test_reload can only be used together with -t" };
  }
  return { kind: values.has("t") ? "check" : "serve", flags };
}

function requestOfWord(word: string, commands: readonly string[]): Request {
  switch (word.toLowerCase()) {
    case "version":
      return { kind: "version" };
    case "help":
      return { kind: "help" };
    default:
      return {
        kind: "refused",
        message: `unrecognized command: ${JSON.stringify(word)}${hintFor(word, commands)}`,
      };
  }
}

function hintFor(word: string, commands: readonly string[]): string {
  if (commands.includes(word)) {
    return " (a command must come before its flags)";
  }
  const nearest = nearestWord(word, commands);
  return nearest === null ? "" : ` (did you mean ${nearest}?)`;
}

/** Ignores the flags that are not the server's. Throws UsageError. */
export function serverFlags(given: readonly GivenFlag[]): Flags {
  const fields: Record<string, Value> = {};
  for (const one of given) {
    for (const field of flagDefinitions.find((flag) => flag === one.flag)?.fields ?? []) {
      fields[field] = typedValue(one);
    }
  }
  // The cast is safe: each field was set by a flag whose definition has the matching type.
  return fields as Flags;
}

function typedValue({ flag, name, value }: GivenFlag): Value {
  const text = String(value);
  switch (flag.value) {
    case "NUMBER":
      return integerOf(name, text, "an integer");
    case "PORT": {
      const port = integerOf(name, text, portForm);
      return isPort(port) ? port : mismatch(name, text, portForm);
    }
    default:
      return value;
  }
}

function mismatch(name: string, text: string, takes: string): never {
  throw new UsageError(
    `invalid value ${JSON.stringify(text)} for flag -${name}: it takes ${takes}`,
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
