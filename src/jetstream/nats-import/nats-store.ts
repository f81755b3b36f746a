// Lists the streams of a nats-server store, and opens each with its consumers. Everything that
// cannot be read, or that nats-server is not known to write, is reported.

import { failureOf } from "../../base/server-error.ts";
import type { ConsumerDescription } from "../consumer/config/consumer-config-json.ts";
import type { ConsumerBackup } from "../consumer/state/consumer-backup.ts";
import type { StreamDescription } from "../stream/config/stream-config-json.ts";
import type { ImportProblem, Report } from "./import-problem.ts";
import {
  readConsumerDescription,
  readSourcePositions,
  readState,
  readStreamDescription,
} from "./nats-assets.ts";
import { brokenLinksIn, NatsFiles, type NatsStoreDeps, namesIn } from "./nats-files.ts";
import { NatsMessages } from "./nats-messages.ts";

/** The directory of the system account that contains the Raft groups of a cluster. */
export const groupsDirectory = "_js_";
const streamEntry =
  /^(?:meta\.(?:inf|sum|key)|sources\.db|msgs|obs|batches|__msgs__|__new_msgs__|\.snap-staging)$|\.tmp$/;
/** nats-server's staging area for restores, which contains no data. */
const stagingDirectory = ".snap-staging";

/** Names are as in the file system. */
export interface NatsStreamName {
  readonly account: string;
  readonly name: string;
}

export interface NatsConsumer {
  readonly description: ConsumerDescription;
  readonly state: ConsumerBackup | null;
}

export interface NatsStream extends NatsStreamName {
  readonly description: StreamDescription;
  readonly messages: NatsMessages;
  readonly consumers: readonly NatsConsumer[];
  readonly sourcePositions: readonly unknown[] | null;
  /** nats-server stopped while it had atomic batches that were not completely stored. */
  readonly hasOpenBatches: boolean;
}

export type OnProblem = (problem: ImportProblem) => void;

export function streamLabel({ account, name }: NatsStreamName): string {
  return `stream '${account} > ${name}'`;
}

export function reportOn(subject: string, onProblem: OnProblem): Report {
  return (severity, text) => onProblem({ severity, subject, text });
}

export class NatsStore {
  readonly deps: NatsStoreDeps;
  /** `<store_dir>/jetstream` */
  readonly directory: string;

  constructor(deps: NatsStoreDeps, directory: string) {
    this.deps = deps;
    this.directory = directory;
  }

  /** Throws DiskError. */
  list(onProblem: OnProblem): readonly NatsStreamName[] {
    const { disk } = this.deps;
    const unknown = (path: string): void =>
      disk.exists(path)
        ? reportOn(path, onProblem)("warning", "this is not a stream, and is not imported")
        : reportOn(path, onProblem)("error", "this is a broken symbolic link");
    const found: NatsStreamName[] = [];
    for (const account of namesIn(disk, this.directory).filter(
      (name) => name !== stagingDirectory,
    )) {
      const path = `${this.directory}/${account}`;
      const entries = disk.isDirectory(path) ? namesIn(disk, path) : [""];
      for (const entry of entries.filter(
        (name) => !["streams", groupsDirectory, stagingDirectory].includes(name),
      )) {
        unknown(entry === "" ? path : `${path}/${entry}`);
      }
      if (entries.includes("streams") && !disk.isDirectory(`${path}/streams`)) {
        unknown(`${path}/streams`);
      }
      for (const name of namesIn(disk, `${path}/streams`)) {
        if (namesIn(disk, `${path}/streams/${name}`).length > 0) {
          found.push({ account, name });
        } else {
          unknown(`${path}/streams/${name}`);
        }
      }
    }
    return found;
  }

  /** Returns null after reporting why the stream cannot be imported. */
  open(stream: NatsStreamName, onProblem: OnProblem): NatsStream | null {
    const { account, name } = stream;
    const report = reportOn(streamLabel(stream), onProblem);
    const files = new NatsFiles(
      this.deps,
      `${this.directory}/${account}/streams/${name}`,
      account + name,
    );
    const leaveOut: Report = (severity, reason) =>
      report(severity, `${reason}; its ${blockBytesIn(files)} bytes of messages are not imported`);
    return attempt(leaveOut, "error", () => {
      if (name.startsWith(".")) {
        leaveOut("warning", "nats-server was deleting it");
        return null;
      }
      const [broken] = brokenLinksIn(this.deps.disk, files.directory);
      if (broken !== undefined) {
        report("error", `${broken} is a broken symbolic link`);
        return null;
      }
      if (files.list("messages").length > 0) {
        report(
          "error",
          `it was written by Midge, not by nats-server, so its ${bytesIn(files, ["messages"], "")} bytes are not imported: move it to another store_dir`,
        );
        return null;
      }
      if (!files.hasContent("meta.inf") || !files.hasContent("meta.sum")) {
        leaveOut(
          blockBytesIn(files) === 0 ? "warning" : "error",
          "meta.inf or meta.sum is missing or empty, so nats-server skips it too",
        );
        return null;
      }
      const description = readStreamDescription(files, name);
      const messages = new NatsMessages(files, name);
      for (const unknown of [
        ...files.list("").filter((one) => !streamEntry.test(one)),
        ...messages.unknownFiles,
      ]) {
        report("warning", `the unknown file ${JSON.stringify(unknown)} is not imported`);
      }
      return {
        account,
        name,
        description,
        messages,
        consumers: files
          .list("obs")
          .flatMap((consumer) => this.#consumer(stream, files, consumer, onProblem) ?? []),
        sourcePositions: attempt(report, "warning", () => readSourcePositions(files)),
        hasOpenBatches: files.list("batches").length > 0,
      };
    });
  }

  #consumer(
    { account, name: stream }: NatsStreamName,
    parent: NatsFiles,
    name: string,
    onProblem: OnProblem,
  ): NatsConsumer | null {
    const report = reportOn(`consumer '${account} > ${stream} > ${name}'`, onProblem);
    const files = new NatsFiles(
      this.deps,
      `${parent.directory}/obs/${name}`,
      `${account}${stream}.${name}`,
    );
    return attempt(report, "error", () => {
      if (!files.hasContent("meta.inf")) {
        report("warning", "it has no configuration, so it is skipped, as by nats-server");
        return null;
      }
      const description = readConsumerDescription(files, name, `${stream}/${name}`, report);
      // Mirrors and sources create their direct consumers again.
      return description.config.direct
        ? null
        : { description, state: attempt(report, "error", () => readState(files)) };
    });
  }
}

function blockBytesIn(files: NatsFiles): number {
  return bytesIn(files, ["msgs", "__new_msgs__"], ".blk");
}

/** The size of the files with this suffix, or NaN if it cannot be determined. */
function bytesIn(files: NatsFiles, directories: readonly string[], suffix: string): number {
  let bytes = Number.NaN;
  failureOf(() => {
    bytes = directories
      .flatMap((directory) => files.list(directory).map((name) => `${directory}/${name}`))
      .reduce((sum, path) => sum + (path.endsWith(suffix) ? files.size(path) : 0), 0);
  });
  return bytes;
}

/** Returns null after reporting the ServerError that `read` throws. */
export function attempt<T>(
  report: Report,
  severity: ImportProblem["severity"],
  read: () => T,
): T | null {
  let result: T | null = null;
  const failure = failureOf(() => {
    result = read();
  });
  if (failure !== null) {
    report(severity, failure.message);
  }
  return result;
}
