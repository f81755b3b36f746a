// Implements the `dead-letters` command, which lists, resends or discards the dead letters in a stream.

import { messageOf } from "../base/server-error.ts";
import { protocolWord } from "../client/client-connection.ts";
import { type DeadLetter, DeadLetterStream } from "../client/dead-letter-stream.ts";
import type { Host } from "../ports/host.ts";
import {
  type CommandOutput,
  logIn,
  loginUsage,
  parseClientArguments,
  printable,
} from "./client-login.ts";

const usage = `Usage: PROGRAM dead-letters list STREAM [--subject SUBJECT] [--json]
       PROGRAM dead-letters resend|discard STREAM SEQUENCE...
       PROGRAM dead-letters resend|discard STREAM --all [--subject SUBJECT]

STREAM is the stream that stores the dead letters. resend publishes each to its original subject, then deletes it.

${loginUsage}`;

interface Command {
  readonly action: "list" | "resend" | "discard";
  readonly stream: string;
  readonly sequences: readonly number[];
  readonly flags: ReadonlyMap<string, string>;
}

/** Returns the exit code. */
export async function deadLettersCommand(
  args: readonly string[],
  host: Host,
  output: CommandOutput,
): Promise<number> {
  const command = parseCommand(args);
  if (command === null) {
    output.print(usage.replaceAll("PROGRAM", output.program));
    return args.includes("-h") || args.includes("--help") ? 0 : 1;
  }
  const login = await logIn(host, command.flags).catch((failure: unknown) => {
    output.fail(messageOf(failure));
    return null;
  });
  if (login === null) {
    return 1;
  }
  const { client, prefix } = login;
  const letters = new DeadLetterStream(client, host.clock, command.stream, prefix);
  const isComplete = await run(command, letters, output);
  client.close();
  return isComplete ? 0 : 1;
}

async function run(
  { action, stream, sequences, flags }: Command,
  letters: DeadLetterStream,
  { print, fail }: CommandOutput,
): Promise<boolean> {
  let done = 0;
  let failed = 0;
  const apply = async (sequence: number): Promise<void> => {
    const error = action === "list" ? null : await letters[action](sequence);
    if (error === null) {
      done += 1;
    } else {
      failed += 1;
      fail(printable(`dead letter ${sequence}: ${error}`));
    }
  };
  const visit = (letter: DeadLetter): Promise<void> => {
    if (action === "list") {
      print(`${flags.has("json") ? JSON.stringify(letter) : printable(describe(letter))}\n`);
    }
    return apply(letter.seq);
  };
  for (const sequence of sequences) {
    await apply(sequence);
  }
  const error = sequences.length > 0 ? null : await letters.each(flags.get("subject") ?? "", visit);
  if (error !== null) {
    fail(printable(`stream ${stream}: ${error}`));
  } else if (!flags.has("json")) {
    const verb = { list: "found", resend: "resent", discard: "discarded" }[action];
    print(`${done} dead letter${done === 1 ? "" : "s"} ${verb}\n`);
  }
  return error === null && failed === 0;
}

function describe(letter: DeadLetter): string {
  const { seq, time, subject, stream, consumer, reason, description, deliveries } = letter;
  const why = description === "" ? reason : `${reason} (${description})`;
  return `${seq}  ${time}  ${subject}  ${stream} > ${consumer}  deliveries: ${deliveries}  ${why}`;
}

/** Returns null if the arguments are invalid. */
function parseCommand(args: readonly string[]): Command | null {
  const parsed = parseClientArguments(args, ["subject"], ["all", "json"]);
  return parsed && commandOf(parsed.words, new Map(parsed.flags));
}

function commandOf(words: readonly string[], flags: ReadonlyMap<string, string>): Command | null {
  const [action, stream = "", ...numbers] = words;
  if (action !== "list" && action !== "resend" && action !== "discard") {
    return null;
  }
  const isForAll = action === "list" || flags.has("all");
  const isSelectionValid = isForAll
    ? numbers.length === 0
    : numbers.length > 0 && !flags.has("subject");
  const areNumbers = numbers.every((text) => /^[1-9]\d{0,14}$/.test(text));
  return protocolWord.test(stream) && isSelectionValid && areNumbers
    ? { action, stream, sequences: numbers.map(Number), flags }
    : null;
}
