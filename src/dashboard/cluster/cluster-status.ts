// Merges the reports of all servers into the cluster status that the dashboard and the doctor
// command show.

import { plural } from "../../base/plural.ts";
import { Fields, type JsonObject } from "../../formats/json-fields.ts";
import { checkNames } from "../../monitor/diagnosis/checks.ts";
import { partition, serverDown } from "../../monitor/diagnosis/cluster-checks.ts";
import type { RosterEntry } from "../../monitor/diagnosis/cluster-roster.ts";
import { type Finding, readFindings, severities } from "../../monitor/diagnosis/diagnostic.ts";
import { accountOf } from "../../monitor/diagnosis/finding-accounts.ts";
import { inside, objectsIn } from "../../monitor/diagnosis/page-fields.ts";
import { noReport, type Reply } from "./cluster-queries.ts";

/** Servers notice a crash at different times, so only a longer disagreement shows a partition. */
const partitionMillis = 3000;
/** The checks whose findings explain other findings, and are therefore listed first. */
const causes: readonly Finding["check"][] = [
  "disk_space",
  "disk_slow",
  "duplicate_peer",
  "wrong_store",
  "meta_no_quorum",
];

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

/**
 * `roster` includes this server. `replies` are keyed by server name, and begin with this server's.
 * Unless `account` is "", only the findings of that account are listed.
 */
export function clusterStatus(
  roster: readonly RosterEntry[],
  replies: ReadonlyMap<string, Reply>,
  account = "",
): ClusterStatusBody {
  const named = [...replies].flatMap(([name, one]) =>
    one.ok ? [[name, new Fields(one.value)] as const] : [],
  );
  const reports = named.map(([, report]) => report);
  const contacts = new Contacts(named);
  const entries = roster.map((entry) => withEarliestContact(contacts.corrected(entry), reports));
  // A server may have failed while its report was awaited.
  const up = new Set(entries.filter(({ state }) => state === "up").map(({ name }) => name));
  const isShown = (finding: Finding): boolean => account === "" || accountOf(finding) === account;
  const isAsRequested = (report: Fields): boolean => report.string("account", "") === account;
  const ofServers = [
    ...entries.filter(({ state }) => state === "down").map(serverDown),
    ...[...replies].flatMap(([name, reply]) =>
      reply.ok || !up.has(name) ? [] : [unchecked(name, reply.refusal)],
    ),
    ...contacts.partitions.values(),
  ];
  const findings = [
    ...ofServers.filter(isShown),
    ...mergedFindings(
      named.map(([name, report]) => contacts.credible(name, readFindings(report).filter(isShown))),
      new Set(roster.map(({ name }) => `server '${name}'`)),
    ),
    ...[...mixedVersions(replies)].filter(isShown),
    ...omissions(reports.filter(isAsRequested)),
  ].sort((one, other) => Number(causes.includes(other.check)) - Number(causes.includes(one.check)));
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

/**
 * Compares the rosters of all servers, to tell a server that is down from one that only some
 * servers cannot reach.
 */
class Contacts {
  /** By subject. */
  readonly partitions: Map<string, Finding> = new Map();
  readonly #running: Set<string>;
  readonly #withoutJetStream: Set<string> = new Set();
  /** The servers that have reported, and that reach every running server. */
  readonly #fullyConnected: Set<string>;

  constructor(reports: readonly (readonly [string, Fields])[]) {
    this.#running = new Set(reports.map(([name]) => name));
    this.#fullyConnected = new Set(this.#running);
    const views = reports.flatMap(([viewer, report]) =>
      Array.from(objectsIn(report, "others"), (other) => ({
        viewer,
        other,
        name: other.string("name", ""),
        state: other.string("state", ""),
      })),
    );
    for (const { name, other } of views.filter(({ state }) => state === "up")) {
      this.#running.add(name);
      if (other.boolean("isJetStreamStopped", false)) {
        this.#withoutJetStream.add(name);
      }
    }
    for (const { viewer, name, state, other } of views) {
      if (state !== "up" && this.#running.has(name) && !this.#withoutJetStream.has(name)) {
        this.#fullyConnected.delete(viewer);
        // A server reports an "unreachable" one itself.
        if (state === "down" && other.number("silentMillis", partitionMillis) >= partitionMillis) {
          const finding = partition(viewer, name);
          this.partitions.set(finding.subject, finding);
        }
      }
    }
  }

  corrected(entry: RosterEntry): RosterEntry {
    const { name, state, silentMillis = 0 } = entry;
    const isRunning =
      state === "down" && silentMillis >= partitionMillis && this.#running.has(name);
    return isRunning ? { ...entry, state: "unreachable" } : entry;
  }

  /**
   * A server that is partly cut off cannot tell whether a stream has a leader, so the others
   * decide.
   */
  credible(viewer: string, findings: readonly Finding[]): readonly Finding[] {
    const isCredible = this.#fullyConnected.has(viewer) || this.#fullyConnected.size === 0;
    return findings.filter(({ check }) => isCredible || check !== "stream_no_quorum");
  }
}

/**
 * A server that has restarted does not know how long another one has been down, but the remaining
 * servers do.
 */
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
 * Several servers may report the same problem, such as a stream without a leader. The first report
 * counts. For the servers in `listed`, this server's roster decides whether they are down.
 */
function* mergedFindings(
  reports: readonly (readonly Finding[])[],
  listed: ReadonlySet<string>,
): Iterable<Finding> {
  const keyOf = ({ check, subject }: Finding): string => `${check} ${subject}`;
  const seen = new Set([...listed].map((subject) => `server_down ${subject}`));
  for (const report of reports) {
    const findings = report.filter((finding) => !seen.has(keyOf(finding)));
    for (const finding of findings) {
      seen.add(keyOf(finding));
      yield finding;
    }
  }
}

/**
 * The counts are lower bounds, because the findings that different servers have omitted may be the
 * same ones.
 */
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
