// Implements the `apply` command, which makes an account's streams and consumers match a
// definitions file. It is a client, and works with nats-server too.

import { plural } from "../base/plural.ts";
import { ServerError } from "../base/server-error.ts";
import type { ApiFailure } from "../client/api-request.ts";
import { noRespondersError } from "../client/client-connection.ts";
import { type Change, isChange } from "../definitions/comparison.ts";
import type { Outcome } from "../definitions/outcome.ts";
import { readDefinitionsFile } from "../definitions/read-definitions.ts";
import { Reconciler, type Requester } from "../definitions/reconciler.ts";
import { movesIn, type SubjectMove } from "../definitions/subject-moves.ts";
import { type Login, logIn } from "./client-login.ts";
import {
  type Command,
  type CommandDeps,
  type CommandLine,
  operands,
  printable,
} from "./command.ts";
import { loginFlags } from "./login-settings.ts";

/** The exit code of `--dry-run` if anything differs. */
const differsExitCode = 3;

export const applyCommand: Command = {
  name: "apply",
  summary: "create and update the streams, consumers and buckets of a definitions file",
  forms: ["FILE [--dry-run] [--force]"],
  description:
    "FILE is in JSON or the configuration syntax. Fields that it does not set are left alone, and nothing is deleted.",
  flags: [
    { names: ["dry-run"], help: "only print the differences; the exit code is 3 if there are any" },
    { names: ["force"], help: "allow unsafe updates, such as those that can discard messages" },
    ...loginFlags,
  ],
  run,
};

async function run(line: CommandLine, deps: CommandDeps): Promise<number> {
  const [path = ""] = operands(line, "FILE");
  const { account, assets } = readDefinitionsFile(path, deps.ports);
  using login = await logIn(deps.host, line.flags);
  checkAccount(account, login);
  const client: Requester = {
    request: (request) => login.client.request(request),
    pause: (millis) => new Promise<void>((resolve) => deps.host.timers.after(millis, resolve)),
    retries: { host: deps.host, onSilence: "resend" },
  };
  const reconciler = new Reconciler(client, login.prefix, false);
  const comparisons = await reconciler.compare(assets);
  const failed = comparisons.find((comparison) => comparison.kind === "failed");
  if (failed !== undefined) {
    deps.fail(printable(`cannot look up ${failed.definition.label}: ${causeOf(failed.failure)}`));
    return 1;
  }
  const changes = comparisons.filter(isChange);
  const unchanged = `${assets.length - changes.length} unchanged`;
  deps.print(
    changes
      .flatMap(linesOf)
      .map((text) => `${printable(text)}\n`)
      .join(""),
  );
  for (const move of movesIn(changes)) {
    deps.fail(printable(warningOf(move)));
  }
  if (line.flags.has("dry-run")) {
    deps.print(`${tally(changes, "to create", "to update")}, ${unchanged}\n`);
    return changes.length === 0 ? 0 : differsExitCode;
  }
  const risky = changes.filter(
    (change) => change.kind === "different" && change.differences.some(({ risk }) => risk !== null),
  );
  if (risky.length > 0 && !line.flags.has("force")) {
    deps.fail(
      `nothing was changed, because of ${plural(risky.length, "unsafe update")}: check the reasons above, and repeat the command with --force to proceed`,
    );
    return 1;
  }
  const warn = (text: string): void => void deps.fail(printable(`warning: ${text}`));
  for (const warning of await reconciler.checkPermissions(changes, assets)) {
    warn(warning);
  }
  const outcomes = await reconciler.perform(changes, assets, warn);
  const errors = [
    ...outcomes.flatMap(errorsOf),
    ...outcomes.flatMap(({ returned }) => returned ?? []),
  ];
  for (const error of errors) {
    deps.fail(printable(error));
  }
  const done = outcomes.filter(({ failure }) => failure === null).map(({ change }) => change);
  const failures = done.length < changes.length ? `, ${changes.length - done.length} failed` : "";
  deps.print(`${tally(done, "created", "updated")}, ${unchanged}${failures}\n`);
  return errors.length === 0 ? 0 : 1;
}

/** With another prefix, the API may be imported from the account that the file names. */
function checkAccount(defined: string | null, { account, prefix }: Login): void {
  if (defined !== null && account !== "" && defined !== account && prefix.startsWith("$JS.")) {
    const names = `the account ${JSON.stringify(defined)}, but the user belongs to ${JSON.stringify(account)}`;
    throw new ServerError(
      "login",
      printable(
        `the file is for ${names}: log in as a user of that account, or remove "account" from the file`,
      ),
    );
  }
}

function linesOf(change: Change): readonly string[] {
  const { label } = change.definition;
  if (change.kind === "missing") {
    return [`create ${label}`];
  }
  const lines = change.differences.map(
    ({ field, current, defined, risk }) =>
      `  ${field}: ${current} -> ${defined}${risk === null ? "" : ` (${risk})`}`,
  );
  return [`update ${label}`, ...lines];
}

function warningOf({ subject, from, to }: SubjectMove): string {
  return `warning: subject ${subject} moves from ${from.definition.label} to ${to.definition.label}, and no stream stores its messages between the two steps`;
}

function errorsOf({ change, failure, overridden }: Outcome): readonly string[] {
  const { label } = change.definition;
  return failure === null
    ? overridden.map(
        ({ field, current, defined }) =>
          `${label}: the server has set ${field} to ${current} instead of ${defined}, because of other settings`,
      )
    : [`cannot ${change.kind === "missing" ? "create" : "update"} ${label}: ${causeOf(failure)}`];
}

function causeOf({ description }: ApiFailure): string {
  return withJetStreamAdvice(description);
}

export function withJetStreamAdvice(error: string): string {
  return error.replace(
    noRespondersError,
    "JetStream is not available: start the server with -js, or check --js-domain",
  );
}

function tally(changes: readonly Change[], created: string, updated: string): string {
  const missing = changes.filter(({ kind }) => kind === "missing").length;
  return `${missing} ${created}, ${changes.length - missing} ${updated}`;
}
