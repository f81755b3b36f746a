// Implements the `verify` command, which records the streams of a running server, or compares a
// running server with a record.

import { plural } from "../base/plural.ts";
import { messageOf, ServerError } from "../base/server-error.ts";
import { AccountSurvey, type SurveyedCluster } from "../client/account-survey.ts";
import {
  RecordComparison,
  type RecordDeps,
  RecordReader,
  type RecordTotals,
  type SurveyedAccount,
  writeRecord,
} from "../client/stream-record.ts";
import { guardName } from "../migrate/subject-guard.ts";
import type { Host } from "../ports/host.ts";
import { logIn } from "./client-login.ts";
import {
  type Command,
  type CommandDeps,
  type CommandLine,
  type FlagValues,
  flagValues,
  operands,
  printable,
} from "./command.ts";
import { loginFlags } from "./login-settings.ts";

export const verifyCommand: Command = {
  name: "verify",
  summary: "record the streams of a running server, or compare them with a record",
  forms: ["record|compare FILE [flags]"],
  description: `record notes every stream, message and consumer of a running server. compare reports how a server differs from the record.
Both only read, and work with nats-server and Midge. Stop the clients first. The exit code is 1 if there is a difference.

Give one login for each account by repeating a flag, such as --context or --creds. A flag that is given once applies to
every login. With a login of the system account, the command also lists the servers and finds accounts without a login.`,
  flags: loginFlags,
  actions: { record: [], compare: [] },
  run,
};

/** Names an account by the position of its login, if the server does not report the name. */
const unnamedPrefix = "login #";

type Logins = readonly FlagValues[];

interface Reached {
  readonly accounts: SurveyedAccount[];
  cluster: SurveyedCluster | null;
}

/** Returns the exit code. Rejects with ServerError if the server or the file cannot be read. */
async function run(line: CommandLine, { host, print }: CommandDeps): Promise<number> {
  const { action } = line;
  const [path = ""] = operands(line, "FILE");
  const problem = action === "record" ? "error" : "difference";
  const counts = { info: 0, expected: 0, problem: 0 };
  const report: RecordDeps["report"] = (kind, text) => {
    counts[kind]++;
    print(
      `${{ info: "", expected: "expected: ", problem: `${problem}: ` }[kind]}${printable(text)}\n`,
    );
  };
  const deps = { disk: host.disk, crypto: host.crypto, clock: host.clock, report };
  using resources = new DisposableStack();
  const record = action === "compare" ? resources.use(new RecordReader(deps, path)) : null;
  if (record === null && host.disk.exists(path)) {
    throw new ServerError("verify", `${path} exists already: delete it to record again`);
  }
  const reached = await reach(host, loginsOf(line), record?.accounts ?? [], resources);
  reportUnreached(reached, report);
  let totals: RecordTotals;
  if (record === null) {
    reportServers(reached.cluster, report);
    totals = await writeRecord(deps, path, reached.accounts);
  } else {
    const comparison = new RecordComparison(deps, record);
    await comparison.run(reached.accounts);
    totals = comparison.totals;
  }
  const { streams, messages, consumers } = totals;
  print(
    `${record === null ? "recorded" : "compared"} ${plural(streams, "stream")} with ${plural(messages, "message")} and ${plural(consumers, "consumer")} in ${plural(reached.accounts.length, "account")}: ${plural(counts.problem, problem)}, ${plural(counts.expected, "expected change")}\n`,
  );
  return counts.problem > 0 ? 1 : 0;
}

/** The nth login has the nth value of each repeated flag. */
function loginsOf(line: CommandLine): Logins {
  const groups = [...Map.groupBy(line.given, ({ flag }) => flag.names.at(-1))];
  const count = groups.reduce((most, [, given]) => Math.max(most, given.length), 1);
  for (const [name, { length }] of groups) {
    if (length !== 1 && length !== count) {
      throw new ServerError(
        "verify",
        `give --${name} once, or once for each of the ${count} logins`,
      );
    }
  }
  return Array.from({ length: count }, (_, at) =>
    flagValues(groups.flatMap(([, given]) => given.slice(at % given.length).slice(0, 1))),
  );
}

async function reach(
  host: Host,
  logins: Logins,
  recorded: readonly string[],
  resources: DisposableStack,
): Promise<Reached> {
  const reached: Reached = { accounts: [], cluster: null };
  const found: (SurveyedAccount & { domain: string; isNamedByDomain: boolean })[] = [];
  for (const [at, flags] of logins.entries()) {
    const unnamed = `${unnamedPrefix}${at + 1}`;
    const { client, account, prefix } = await logIn(host, flags).catch((failure: unknown) => {
      throw new ServerError("verify", `${unnamed}: ${messageOf(failure)}`, failure);
    });
    resources.defer(() => client.close());
    const survey = new AccountSurvey(host, client, prefix);
    const listed = await survey.streamNames();
    if (listed === null) {
      reached.cluster ??= await survey.cluster();
      continue;
    }
    const own = recorded.includes(unnamed) ? unnamed : account || (await survey.accountName());
    const name = own || unnamed;
    const isNamedByDomain = name !== unnamed && flags.has("js-domain");
    const streams = listed.streams.filter((stream) => stream !== guardName);
    found.push({ ...listed, streams, name, survey, isNamedByDomain });
  }
  for (const { domain, isNamedByDomain, ...one } of found) {
    // One account has separate streams in each domain.
    const hasSeveral = found.some((other) => other.name === one.name && other.domain !== domain);
    const suffix = domain !== "" && (isNamedByDomain || hasSeveral) ? ` in domain ${domain}` : "";
    const account = { ...one, name: one.name + suffix };
    const earlier = reached.accounts.find(({ name }) => name === account.name);
    if (earlier === undefined) {
      reached.accounts.push(account);
    } else if ((await identityOf(earlier)) !== (await identityOf(account))) {
      throw new ServerError(
        "verify",
        `two logins of the account ${account.name} reach different streams: use a separate record for each server or cluster`,
      );
    }
  }
  if (reached.accounts.length === 0) {
    throw new ServerError("verify", "no login reaches an account with JetStream");
  }
  return reached;
}

/** Distinguishes accounts of the same name on unrelated servers. */
async function identityOf({ survey, streams }: SurveyedAccount): Promise<string> {
  const first = streams[0] === undefined ? null : await survey.stream(streams[0]);
  return [first?.values["created"], ...streams].join(" ");
}

function reportUnreached({ accounts, cluster }: Reached, report: RecordDeps["report"]): void {
  if (cluster === null) {
    report(
      "info",
      "no login is of the system account, so the servers are not listed, and accounts without a login go unnoticed",
    );
    return;
  }
  const names = accounts.map(({ name }) => name.split(" in domain ")[0] ?? "");
  const unnamed = accounts.filter(
    ({ name, streams }) => name.startsWith(unnamedPrefix) && streams.length > 0,
  );
  const unreached = cluster.accountsWithStreams.filter((name) => !names.includes(name));
  if (unreached.length > unnamed.length) {
    const which = unnamed.length === 0 ? "none" : `only ${unnamed.length}`;
    report(
      "problem",
      `the accounts ${unreached.join(", ")} have streams, and ${which} of them has a login`,
    );
  }
}

function reportServers(cluster: SurveyedCluster | null, report: RecordDeps["report"]): void {
  const servers = cluster?.servers ?? [];
  if (servers.length > 0) {
    const each = servers.map(({ name, peer }) => (peer === "" ? name : `${name} (${peer})`));
    report(
      "info",
      `the import will wait for ${plural(each.length, "server")}: ${each.sort().join(", ")}`,
    );
  }
  for (const { name, peer } of servers.filter(({ isOnline }) => !isOnline)) {
    report(
      "problem",
      `server ${name} is offline: start it, or remove it with "nats server cluster peer-remove ${peer}"`,
    );
  }
}
