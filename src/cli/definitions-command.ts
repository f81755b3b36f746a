// Implements the `definitions` command, which prints an account's streams and consumers as a file
// for `apply`. It is a client, and works with nats-server too.

import { exportDefinitions } from "../definitions/export-definitions.ts";
import { assetNameForm } from "../formats/asset-name.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import { withJetStreamAdvice } from "./apply-command.ts";
import { logIn } from "./client-login.ts";
import { type Command, type CommandDeps, type CommandLine, printable } from "./command.ts";
import { UsageError } from "./flag-scanner.ts";
import { loginFlags } from "./login-settings.ts";

const maxListedNames = 3;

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
  const invalid = streams.find((name) => !assetNameForm.test(name));
  if (invalid !== undefined) {
    throw new UsageError(`${JSON.stringify(invalid)} is not the name of a stream`);
  }
  using login = await logIn(deps.host, flags);
  const query = { prefix: login.prefix, streams, consumer: "" };
  const retries = { host: deps.host, onSilence: "resend" } as const;
  const exported = await exportDefinitions(login.client, query, retries);
  if (!exported.ok) {
    deps.fail(printable(withJetStreamAdvice(exported.refusal)));
    return 1;
  }
  const { text, omissions } = exported.value;
  deps.print(text);
  for (const omission of omissions) {
    deps.fail(printable(`the output lacks ${omission}`));
  }
  const unreplicated = unreplicatedIn(text);
  if (unreplicated.length > 0) {
    deps.fail(printable(oneReplicaNote(unreplicated)));
  }
  return omissions.length === 0 ? 0 : 1;
}

/** The names of the file's entries that omit their number of replicas, because it is 1. */
function unreplicatedIn(text: string): readonly string[] {
  const lists: Readonly<Record<string, readonly JsonObject[]>> = JSON.parse(text);
  return Object.values(lists)
    .flat()
    .filter((entry) => !("num_replicas" in entry || "replicas" in entry))
    .map((entry) => String(entry["name"]));
}

function oneReplicaNote(names: readonly string[]): string {
  const listed = names.slice(0, maxListedNames).join(", ");
  const others = names.length > maxListedNames ? ` and ${names.length - maxListedNames} more` : "";
  const verb = names.length === 1 ? "has" : "have";
  return `note: ${listed}${others} ${verb} one replica. Before you apply the file to a cluster, add "replicas": 3 to each entry that must survive the loss of a server.`;
}
