// Implements the `backup` command, which saves an account's streams as points in a directory, and
// restores them. It is a client, and works with nats-server too.

import { BackupApi } from "../backup/backup-api.ts";
import { type BackupDeps, DamagedFileError } from "../backup/backup-deps.ts";
import { BackupDirectory, type Point, timeText } from "../backup/backup-directory.ts";
import { type KeyOutcome, rollBackBucket } from "../backup/bucket-rollback.ts";
import type { Manifest } from "../backup/manifest.ts";
import { choosePoint } from "../backup/point-choice.ts";
import { createPoint } from "../backup/point-creation.ts";
import { prunePoints } from "../backup/point-pruning.ts";
import { type RestoreOutcome, restorePoint } from "../backup/point-restore.ts";
import { verifyPoints } from "../backup/point-verification.ts";
import { plural } from "../base/plural.ts";
import { friendlyBytes } from "../config/syntax/quantity.ts";
import { parseAgeMillis, parseTimeMillis } from "../formats/age.ts";
import { logIn } from "./client-login.ts";
import {
  type Command,
  type CommandDeps,
  type CommandLine,
  integerFlag,
  jsonFlag,
  operands,
  printable,
  requireUsage,
} from "./command.ts";
import type { Flag } from "./flag-scanner.ts";
import { loginFlags } from "./login-settings.ts";

const progressMillis = 2000;
const maxReplicas = 5;
const streamNameForm = /^[^\s\p{Cc}.*>/\\]+$/u;

const atFlag: Flag = {
  names: ["at"],
  value: "TIME",
  help: "use the last point up to this time: 2027-01-05T09:30:00Z, or 2h for two hours ago",
};
const streamsFlag: Flag = {
  names: ["streams"],
  value: "NAMES",
  help: "save only these streams, separated by commas",
};

export const backupCommand: Command = {
  name: "backup",
  summary: "back up an account incrementally, and return it to an earlier time",
  forms: [
    "create DIR [--streams NAMES]",
    "list|verify DIR",
    "prune DIR --keep AGE",
    "restore DIR [STREAM...] [--at TIME] [--as NAME]",
    "rollback DIR BUCKET --at TIME [--dry-run]",
  ],
  description: `create adds a point with every stream and its consumers to DIR, and transfers only what is new.
restore creates streams from a point, and never replaces one. rollback writes a point's values to a live key-value bucket.
list, verify and prune need no server.`,
  flags: [jsonFlag, ...loginFlags],
  actions: {
    create: [streamsFlag],
    list: [],
    verify: [],
    prune: [
      {
        names: ["keep"],
        value: "AGE",
        help: "keep the points of this period, such as 4w or 1d12h",
      },
    ],
    restore: [
      atFlag,
      {
        names: ["as"],
        value: "NAME",
        help: "restore a passive copy of one stream under this name",
      },
      { names: ["replicas"], value: "N", help: "restore with this number of replicas" },
      { names: ["keep-expired"], help: "restore without max_age and message TTLs" },
      { names: ["no-schedules"], help: "restore without running the stored schedules" },
      { names: ["no-placement"], help: "restore without the placement's cluster and tags" },
    ],
    rollback: [atFlag, { names: ["dry-run"], help: "only print the keys that would change" }],
  },
  run,
};

/** Prints either lines of text, or one JSON object at the end. Warnings and errors go to stderr. */
class Output {
  readonly backupDeps: BackupDeps;
  readonly #deps: CommandDeps;
  readonly #isJson: boolean;
  readonly #warnings: string[] = [];
  #hasFailed = false;
  #shownMillis: number;

  constructor(deps: CommandDeps, isJson: boolean) {
    const { clock, timers, random, disk, compression, newSha256, xxh64 } = deps.host;
    this.#deps = deps;
    this.#isJson = isJson;
    this.#shownMillis = clock.monotonicMillis();
    this.backupDeps = {
      clock,
      timers,
      random,
      disk,
      compression,
      newSha256,
      xxh64,
      warn: (text): void => this.warn(text),
      progress: (activity, bytes): void => this.#progress(activity, bytes),
    };
  }

  line(text: string): void {
    if (!this.#isJson) {
      this.#deps.print(`${printable(text)}\n`);
    }
  }

  warn(text: string): void {
    this.#warnings.push(text);
    this.#deps.fail(printable(`warning: ${text}`));
  }

  error(text: string): void {
    this.#hasFailed = true;
    this.#deps.fail(printable(text));
  }

  /** Returns the exit code. */
  finish(json: object): number {
    if (this.#isJson) {
      this.#deps.print(`${JSON.stringify({ ...json, warnings: this.#warnings })}\n`);
    }
    return this.#hasFailed ? 1 : 0;
  }

  #progress(activity: string, bytes: number): void {
    const now = this.#deps.host.clock.monotonicMillis();
    if (now - this.#shownMillis >= progressMillis) {
      const text = `${activity}: ${friendlyBytes(bytes)}`;
      this.#shownMillis = now;
      this.line(text);
      if (this.#isJson) {
        this.#deps.fail(printable(text));
      }
    }
  }
}

/** Returns the result for `--json`. */
type Action = (line: CommandLine, out: Output, deps: CommandDeps) => object | Promise<object>;

async function run(line: CommandLine, deps: CommandDeps): Promise<number> {
  const actions: Readonly<Record<string, Action>> = { create, verify, prune, restore, rollback };
  const out = new Output(deps, line.flags.has("json"));
  return out.finish(await (actions[line.action] ?? list)(line, out, deps));
}

async function create(line: CommandLine, out: Output, { host }: CommandDeps): Promise<object> {
  const lists = line.given
    .filter(({ flag }) => flag === streamsFlag)
    .map(({ value }) => `${value}`);
  const [root, further] = lists.length > 0 ? withNames(line) : [operands(line, "DIR")[0] ?? "", []];
  const selection = streamNames([...lists.flatMap((names) => names.split(",")), ...further]);
  using login = await logIn(host, line.flags);
  using directory = new BackupDirectory(out.backupDeps, root, "create");
  const api = new BackupApi(out.backupDeps, login);
  const { point, manifest, storedBytes, failures } = await createPoint(directory, api, selection);
  for (const [name, reason] of failures) {
    out.error(`cannot save stream ${name}: ${reason}`);
  }
  for (const { name } of manifest.streams.filter(({ exact }) => !exact)) {
    out.warn(`stream ${name} is inexact: messages were removed faster than it could be copied`);
  }
  if (manifest.streams.some(({ incremental }) => !incremental)) {
    out.warn(
      "nats-server and Midge 1.x support only full transfers, and cannot keep jobs that move between streams during a backup",
    );
  } else if (!manifest.consistent && failures.size === 0) {
    out.warn(
      "the point may lack jobs that were moving between streams: a queue was nearly full, changed its leader or took too long to copy",
    );
  }
  out.line(`created ${pointText(point, manifest)}; ${friendlyBytes(storedBytes)} added`);
  const errors = [...failures].map(([stream, error]) => ({ stream, error }));
  return { ...pointJson(point, manifest), stored_bytes: storedBytes, errors };
}

function list(line: CommandLine, out: Output): object {
  using directory = new BackupDirectory(out.backupDeps, operands(line, "DIR")[0] ?? "", "read");
  const points = directory.points().map((point) => {
    const manifest = directory.tryRead(point);
    if (manifest instanceof DamagedFileError) {
      out.error(`the point from ${timeText(point)} is unusable: ${manifest.message}`);
      return { time: timeText(point), error: manifest.message };
    }
    out.line(pointText(point, manifest));
    return pointJson(point, manifest);
  });
  return { points };
}

function verify(line: CommandLine, out: Output): object {
  using directory = new BackupDirectory(out.backupDeps, operands(line, "DIR")[0] ?? "", "read");
  const { points, bytes, damage } = verifyPoints(directory);
  const damaged = [...damage].map(([file, found]) => ({
    file,
    reason: found.reason,
    points: [...new Set([...found.points].map(timeText))],
    streams: [...found.streams],
  }));
  for (const { file, reason, points: times, streams } of damaged) {
    const what = streams.length === 0 ? "the points" : `${streams.join(", ")} in the points`;
    const effect = times.length === 0 ? "no point" : `${what} from ${times.join(", ")}`;
    out.error(`${file} is damaged (${reason}), which affects ${effect}`);
  }
  const result = damaged.length === 0 ? "no damage" : plural(damaged.length, "damaged file");
  out.line(`checked ${plural(points, "point")} in ${friendlyBytes(bytes)}: ${result}`);
  return { points, bytes, damaged };
}

function prune(line: CommandLine, out: Output, { host }: CommandDeps): object {
  const [root = ""] = operands(line, "DIR");
  const keptMillis = parseAgeMillis(line.flags.get("keep") ?? "");
  requireUsage(keptMillis !== null, "prune needs --keep with an age, such as 14d or 36h");
  using directory = new BackupDirectory(out.backupDeps, root, "update");
  const { removed, kept, freedBytes } = prunePoints(
    directory,
    host.clock.wallMillis() - keptMillis,
  );
  out.line(
    `removed ${plural(removed.length, "point")}, kept ${kept.length}; ${friendlyBytes(freedBytes)} freed`,
  );
  return { removed: removed.map(timeText), kept: kept.map(timeText), freed_bytes: freedBytes };
}

async function restore(line: CommandLine, out: Output, deps: CommandDeps): Promise<object> {
  const { flags } = line;
  const [root, names] = withNames(line);
  const [copyName = null] = streamNames(flags.has("as") ? [flags.get("as") ?? ""] : []);
  const options = {
    names: streamNames(names),
    copyName,
    replicas: integerFlag(flags, "replicas", 1, maxReplicas),
    keepsExpired: flags.has("keep-expired"),
    dropsSchedules: flags.has("no-schedules"),
    dropsPlacement: flags.has("no-placement"),
  };
  const timeMillis = timeMillisOf(line, deps);
  using directory = new BackupDirectory(out.backupDeps, root, "read");
  const point = choosePoint(directory, timeMillis);
  using login = await logIn(deps.host, flags);
  const streams: RestoreOutcome[] = [];
  const onOutcome = (outcome: RestoreOutcome): void => {
    streams.push(outcome);
    if ("error" in outcome) {
      out.error(`cannot restore stream ${outcome.stream}: ${outcome.error}`);
    } else {
      const { stream, messages, consumers } = outcome;
      out.line(
        `restored ${stream}: ${plural(messages, "message")}, ${plural(consumers, "consumer")}`,
      );
    }
  };
  out.line(`using the point from ${timeText(point)}`);
  const api = new BackupApi(out.backupDeps, login);
  await restorePoint(directory, api, { ...options, point, onOutcome });
  return { time: timeText(point), streams };
}

async function rollback(line: CommandLine, out: Output, deps: CommandDeps): Promise<object> {
  const [root = "", ...names] = operands(line, "DIR", "BUCKET");
  const [bucket = ""] = streamNames(names);
  const timeMillis = timeMillisOf(line, deps);
  requireUsage(timeMillis !== null, "rollback needs --at");
  const isDryRun = line.flags.has("dry-run");
  using directory = new BackupDirectory(out.backupDeps, root, "read");
  const point = choosePoint(directory, timeMillis);
  using login = await logIn(deps.host, line.flags);
  const keys: KeyOutcome[] = [];
  const onKey = (outcome: KeyOutcome): void => {
    const { key, action, error } = outcome;
    keys.push(outcome);
    if (error === null) {
      out.line(`${action} ${key}`);
    } else {
      out.error(`cannot ${action} key ${key}: ${error}`);
    }
  };
  out.line(`using the point from ${timeText(point)}`);
  const api = new BackupApi(out.backupDeps, login);
  const unchanged = await rollBackBucket(directory, api, { point, bucket, isDryRun, onKey });
  const done = keys.filter(({ error }) => error === null).length;
  const failed = done < keys.length ? `, ${keys.length - done} failed` : "";
  out.line(
    `${plural(done, "key")} ${isDryRun ? "to roll back" : "rolled back"}, ${unchanged} unchanged${failed}`,
  );
  return { time: timeText(point), dry_run: isDryRun, keys, unchanged };
}

/** Returns the directory and the words after it. */
function withNames(line: CommandLine): readonly [string, readonly string[]] {
  const [root = ""] = operands({ ...line, words: line.words.slice(0, 1) }, "DIR");
  return [root, line.words.slice(1)];
}

function streamNames(names: readonly string[]): readonly string[] {
  requireUsage(
    names.every((name) => streamNameForm.test(name)),
    "a name cannot be empty, or contain a space or any of . * > / \\",
  );
  return names;
}

/** Returns null without `--at`. */
function timeMillisOf({ flags }: CommandLine, { host }: CommandDeps): number | null {
  const text = flags.get("at");
  if (text === undefined) {
    return null;
  }
  const millis = parseTimeMillis(text, host.clock.wallMillis());
  requireUsage(
    millis !== null,
    "--at takes a time with its zone, such as 2027-01-05T09:30:00Z, or an age, such as 2h",
  );
  return millis;
}

function pointText(point: Point, { streams, selected, consistent, missing }: Manifest): string {
  const total = (key: "messages" | "bytes"): number =>
    streams.reduce((sum, { state }) => sum + state[key], 0);
  const inexact = streams.filter(({ exact }) => !exact).map(({ name }) => name);
  const notes = [
    plural(streams.length, selected ? "selected stream" : "stream"),
    plural(total("messages"), "message"),
    friendlyBytes(total("bytes")),
    ...(inexact.length === 0 ? [] : [`inexact: ${inexact.join(" ")}`]),
    ...(missing.length === 0 ? [] : [`missing: ${missing.join(" ")}`]),
    ...(consistent ? [] : ["not consistent across streams"]),
  ];
  return `${timeText(point)}  ${notes.join(", ")}`;
}

function pointJson(point: Point, { streams, ...manifest }: Manifest): object {
  return {
    time: timeText(point),
    ...manifest,
    streams: streams.map(({ name, state: { messages, bytes, last_seq }, exact, incremental }) => ({
      name,
      messages,
      bytes,
      last_seq,
      exact,
      incremental,
    })),
  };
}
