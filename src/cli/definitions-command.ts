// Implements the `definitions` command, which prints an account's streams and consumers as a file
// for `apply`. It is a client, and works with nats-server too.

import { exportDefinitions } from "../definitions/export-definitions.ts";
import { isAssetName } from "../definitions/read-definitions.ts";
import { withJetStreamAdvice } from "./apply-command.ts";
import { logIn } from "./client-login.ts";
import { type Command, type CommandDeps, type CommandLine, printable } from "./command.ts";
import { UsageError } from "./flag-scanner.ts";
import { loginFlags } from "./login-settings.ts";

export const definitionsCommand: Command = {
  name: "definitions",
  summary: "print the streams, consumers and buckets of an account as a definitions file",
  forms: ["[STREAM...]"],
  description:
    "Prints the named streams, or else all of them, with their durable consumers. Defaults are omitted.",
  flags: loginFlags,
  run,
};

async function run({ words: streams, flags }: CommandLine, deps: CommandDeps): Promise<number> {
  const invalid = streams.find((name) => !isAssetName(name));
  if (invalid !== undefined) {
    throw new UsageError(`${JSON.stringify(invalid)} is not the name of a stream`);
  }
  using login = await logIn(deps.host, flags);
  const query = { prefix: login.prefix, streams, consumer: "" };
  const exported = await exportDefinitions(login.client, query);
  if (!exported.ok) {
    deps.fail(printable(withJetStreamAdvice(exported.refusal)));
    return 1;
  }
  const { text, omissions } = exported.value;
  deps.print(text);
  for (const omission of omissions) {
    deps.fail(printable(`the output lacks ${omission}`));
  }
  return omissions.length === 0 ? 0 : 1;
}
