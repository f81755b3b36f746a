// Implements the `dead-letters` command, which lists, resends or discards the dead letters in a
// stream.

import { type DeadLetter, DeadLetterStream } from "../client/dead-letter-stream.ts";
import { assetNameForm } from "../formats/asset-name.ts";
import { logIn } from "./client-login.ts";
import {
  type Command,
  type CommandDeps,
  type CommandLine,
  type CommandOutput,
  type FlagValues,
  jsonFlag,
  operands,
  printable,
  requireUsage,
} from "./command.ts";
import { loginFlags } from "./login-settings.ts";

export const deadLettersCommand: Command = {
  name: "dead-letters",
  summary: "list, resend or discard the dead letters in a stream",
  forms: [
    "list STREAM [--subject SUBJECT] [--json]",
    "resend|discard STREAM SEQUENCE...",
    "resend|discard STREAM --all [--subject SUBJECT]",
  ],
  description:
    "STREAM is the stream that stores the dead letters. resend publishes each to its original subject, then deletes it.",
  flags: [
    { names: ["all"], help: "select every dead letter" },
    { names: ["subject"], value: "SUBJECT", help: "only those that are stored under this subject" },
    jsonFlag,
    ...loginFlags,
  ],
  actions: { list: [], resend: [], discard: [] },
  run,
};

interface Selection {
  readonly action: "list" | "resend" | "discard";
  readonly stream: string;
  readonly sequences: readonly number[];
  readonly flags: FlagValues;
}

async function run(line: CommandLine, deps: CommandDeps): Promise<number> {
  const selection = selectionOf(line);
  using login = await logIn(deps.host, line.flags);
  const retries = { host: deps.host, onSilence: "resend" } as const;
  const letters = new DeadLetterStream(login.client, selection.stream, login.prefix, retries);
  return (await applyTo(selection, letters, deps)) ? 0 : 1;
}

async function applyTo(
  { action, stream, sequences, flags }: Selection,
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

function selectionOf(line: CommandLine): Selection {
  const { flags } = line;
  const action = line.action === "resend" || line.action === "discard" ? line.action : "list";
  const isForAll = action === "list" || flags.has("all");
  const [stream = "", ...numbers] = isForAll ? operands(line, "STREAM") : line.words;
  requireUsage(assetNameForm.test(stream), "STREAM must be the name of a stream");
  requireUsage(isForAll || numbers.length > 0, `${action} needs sequences or --all`);
  requireUsage(isForAll || !flags.has("subject"), "--subject needs --all");
  for (const text of numbers) {
    requireUsage(/^[1-9]\d{0,14}$/.test(text), `invalid sequence ${JSON.stringify(text)}`);
  }
  return { action, stream, sequences: numbers.map(Number), flags };
}
