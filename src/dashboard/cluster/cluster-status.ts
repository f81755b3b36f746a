// Merges the reports of all servers into the cluster status that the dashboard and the doctor command show.

import { plural } from "../../base/plural.ts";
import { Fields, type JsonObject } from "../../formats/json-fields.ts";
import type { RosterEntry } from "../../monitor/diagnosis/cluster-roster.ts";
import {
  checkNames,
  type Finding,
  readFindings,
  severities,
} from "../../monitor/diagnosis/diagnostic.ts";
import { serverDown } from "../../monitor/diagnosis/local-diagnosis.ts";
import { inside, objectsIn } from "../../monitor/diagnosis/page-fields.ts";
import { noReport, type Reply } from "./cluster-queries.ts";

const accountInSubject = /account '([^']{1,256})'/;

export interface ServerRow {
  readonly name: string;
  readonly cluster: string;
  readonly state: RosterEntry["state"];
  /** In milliseconds since the Unix epoch; 0 if the server is up or was never seen. */
  readonly last_seen: number;
  /** Missing if the server has sent no report. */
  readonly stats: JsonObject | undefined;
}

export interface ClusterStatusBody {
  readonly servers: readonly ServerRow[];
  readonly findings: readonly Finding[];
}

/** `roster` includes this server. `replies` are keyed by server name, and begin with this server's. */
export function clusterStatus(
  roster: readonly RosterEntry[],
  replies: ReadonlyMap<string, Reply>,
): ClusterStatusBody {
  const reports = [...replies.values()].flatMap((one) => (one.ok ? [new Fields(one.value)] : []));
  const entries = roster.map((entry) => withEarliestContact(entry, reports));
  // A server may have failed while its report was awaited.
  const up = new Set(entries.filter(({ state }) => state === "up").map(({ name }) => name));
  const findings = [
    ...entries.filter(({ state }) => state === "down").map(serverDown),
    ...[...replies].flatMap(([name, reply]) =>
      reply.ok || !up.has(name) ? [] : [unchecked(name, reply.refusal)],
    ),
    ...mergedFindings(reports, new Set(roster.map(({ name }) => `server '${name}'`))),
    ...mixedVersions(replies),
    ...omissions(reports),
  ];
  const servers = entries.map(({ name, cluster, state, lastSeenMillis }) => {
    const reply = replies.get(name);
    const stats = reply?.ok ? (new Fields(reply.value).object("stats") ?? undefined) : undefined;
    return { name, cluster, state, last_seen: lastSeenMillis, stats };
  });
  return {
    servers: servers.sort((one, other) => (one.name < other.name ? -1 : 1)),
    findings: severities.flatMap((level) => findings.filter(({ severity }) => severity === level)),
  };
}

/** A server that has restarted does not know how long another one has been down, but the remaining servers do. */
function withEarliestContact(entry: RosterEntry, reports: readonly Fields[]): RosterEntry {
  const times = reports
    .flatMap((report) => [...objectsIn(report, "others")])
    .filter((other) => other.string("name", "") === entry.name)
    .map((other) => other.number("lastSeenMillis", 0))
    .filter((time) => time > 0);
  return { ...entry, lastSeenMillis: Math.min(entry.lastSeenMillis, ...times) };
}

/** A build may know only a shorter hash of its commit, or none. */
function abbreviates(version: string, other: string): boolean {
  return other !== version && other.startsWith(version.includes("+") ? version : `${version}+`);
}

function* mixedVersions(replies: ReadonlyMap<string, Reply>): Iterable<Finding> {
  const servers = [...replies].flatMap(([name, reply]) =>
    reply.ok
      ? [{ name, version: inside(new Fields(reply.value), "stats").string("version", "") }]
      : [],
  );
  const byVersion = Map.groupBy(servers, ({ version }) => version);
  const versions = [...byVersion.keys()].sort();
  if (
    versions.filter((one) => one !== "" && !versions.some((other) => abbreviates(one, other)))
      .length > 1
  ) {
    const namesOf = (version: string): string =>
      (byVersion.get(version) ?? [])
        .map(({ name }) => name)
        .sort()
        .join(", ");
    yield {
      check: "mixed_versions",
      severity: "warning",
      subject: "cluster",
      problem: `its servers run different versions: ${versions.map((one) => `${one} on ${namesOf(one)}`).join("; ")}`,
      advice: "finish the upgrade, and use new features only after that",
    };
  }
}

function unchecked(server: string, reason: string): Finding {
  const isFailure = reason !== noReport.unsupported && reason !== noReport.guarded;
  return {
    check: "server_unchecked",
    severity: isFailure ? "warning" : "note",
    subject: `server '${server}'`,
    problem: `it was not checked, because ${reason}`,
    advice: isFailure
      ? "check its CPU, its network and its log"
      : "run the doctor command with that server's monitoring URL",
  };
}

/**
 * Several servers may report the same problem, such as a stream without a leader. The first report counts. For the servers in
 * `listed`, this server's roster decides whether they are down.
 */
function* mergedFindings(
  reports: readonly Fields[],
  listed: ReadonlySet<string>,
): Iterable<Finding> {
  const keyOf = ({ check, subject }: Finding): string => `${check} ${subject}`;
  const seen = new Set([...listed].map((subject) => `server_down ${subject}`));
  for (const report of reports) {
    const findings = readFindings(report).filter((finding) => !seen.has(keyOf(finding)));
    for (const finding of findings) {
      seen.add(keyOf(finding));
      yield withoutQuotedKeys(finding);
    }
  }
}

/** Servers of earlier releases quote ordering keys, which are user data, before the totals of these findings. */
function withoutQuotedKeys(finding: Finding): Finding {
  const { check, problem } = finding;
  const start = check === "keys_blocked" || check === "key_stuck" ? problem.indexOf(': "') : -1;
  return start < 0
    ? finding
    : { ...finding, problem: problem.slice(0, start) + problem.slice(problem.lastIndexOf(";")) };
}

/** Whether a user of the account is shown the finding: it is about that account, or about no account in particular. */
export function concerns(account: string, { asset, subject }: Finding): boolean {
  const owner = asset?.[0] ?? accountInSubject.exec(subject)?.[1];
  return owner === undefined || owner === account;
}

/** The counts are lower bounds, because the findings that different servers have omitted may be the same ones. */
function* omissions(reports: readonly Fields[]): Iterable<Finding> {
  const all = reports.map((report) => ({
    counts: inside(report, "counts"),
    findings: readFindings(report),
  }));
  for (const check of checkNames) {
    const omitted = all.map(
      ({ counts, findings }) =>
        counts.integer(check, 0) - findings.filter((finding) => finding.check === check).length,
    );
    const count = Math.max(0, ...omitted);
    if (count > 0) {
      yield {
        check,
        severity: "note",
        subject: check,
        problem: `at least ${plural(count, "more finding of this check is", "more findings of this check are")} not listed`,
        advice: "",
      };
    }
  }
}
