// Writes a record of the streams of a running server to a file, and compares a running server with
// such a record. The file has one JSON object per line and is processed line by line, so memory
// does not grow with the number of messages.

import { concatBytes, utf8Text } from "../base/bytes.ts";
import { plural } from "../base/plural.ts";
import { ServerError } from "../base/server-error.ts";
import { utf8Bytes } from "../base/text.ts";
import type { AppendFile } from "../ports/disk.ts";
import type { Host } from "../ports/host.ts";
import type {
  AccountSurvey,
  SurveyedConsumer,
  SurveyedMessage,
  SurveyedStream,
  Values,
} from "./account-survey.ts";

const firstLine = '{"kind":"midge verify","version":1}';
const readBytes: number = 256 * 1024;
const maxLineBytes: number = 32 * 1024 * 1024;
const lineFeed = 0x0a;
/** Further ranges of sequences with the same kind of difference are only counted. */
const maxListedRanges = 20;

/**
 * An account is followed by its streams, and each stream by its messages and then its consumers.
 */
type Line =
  | { readonly kind: "account"; readonly name: string }
  | ({ readonly kind: "stream" } & SurveyedStream)
  | { readonly kind: "messages"; readonly messages: readonly SurveyedMessage[] }
  | ({ readonly kind: "consumer" } & SurveyedConsumer)
  | { readonly kind: "end"; readonly checksum: string };

export interface RecordDeps extends Pick<Host, "disk" | "crypto" | "clock"> {
  /**
   * An "expected" change also happens when nats-server restarts. A "problem" makes the command
   * fail.
   */
  readonly report: (kind: "info" | "expected" | "problem", text: string) => void;
}

export interface SurveyedAccount {
  readonly name: string;
  readonly survey: AccountSurvey;
  readonly streams: readonly string[];
}

export interface RecordTotals {
  streams: number;
  messages: number;
  consumers: number;
}

/** The file appears only when it is complete. Rejects with ServerError. */
export async function writeRecord(
  deps: RecordDeps,
  path: string,
  accounts: readonly SurveyedAccount[],
): Promise<RecordTotals> {
  const { disk } = deps;
  const temporary = `${path}.tmp`;
  disk.writeText(temporary, `${firstLine}\n`, 0o600);
  using file = disk.append(temporary);
  const recorder = new Recorder(deps, file);
  try {
    for (const account of accounts) {
      await recorder.account(account);
    }
    recorder.end();
  } catch (failure) {
    disk.remove(temporary);
    throw failure;
  }
  disk.rename(temporary, path);
  return recorder.totals;
}

class Recorder {
  readonly totals: RecordTotals = { streams: 0, messages: 0, consumers: 0 };
  readonly #deps: RecordDeps;
  readonly #file: AppendFile;
  #checksum: string;

  constructor(deps: RecordDeps, file: AppendFile) {
    this.#deps = deps;
    this.#file = file;
    this.#checksum = chained(deps, "", firstLine);
  }

  async account({ name, survey, streams }: SurveyedAccount): Promise<void> {
    this.#write({ kind: "account", name });
    for (const stream of streams) {
      await this.#stream(`stream '${name} > ${stream}'`, survey, await survey.stream(stream));
    }
  }

  end(): void {
    this.#write({ kind: "end", checksum: this.#checksum });
  }

  async #stream(label: string, survey: AccountSurvey, stream: SurveyedStream): Promise<void> {
    const { report } = this.#deps;
    let messages = 0;
    let expiring = 0;
    let consumers = 0;
    this.#write({ kind: "stream", ...stream });
    for await (const batch of survey.messages(stream)) {
      messages += batch.length;
      expiring += batch.filter(([, , expiresMillis]) => expiresMillis > 0).length;
      this.#write({ kind: "messages", messages: batch });
    }
    for (const name of await survey.consumerNames(stream.name)) {
      const consumer = await survey.consumer(stream.name, name);
      if (consumer !== null) {
        consumers++;
        this.#write({ kind: "consumer", ...consumer });
      }
    }
    const after = await survey.stream(stream.name);
    const where = stream.servers.length === 0 ? "" : `, on ${stream.servers.join(", ")}`;
    report(
      "info",
      `${label}: ${plural(messages, "message")}, ${plural(consumers, "consumer")}${where}`,
    );
    const isComplete = after.messages <= messages && messages - expiring <= after.messages;
    if (after.lastSequence !== stream.lastSequence || !isComplete) {
      report(
        "problem",
        `${label}: ${plural(messages, "message was", "messages were")} read up to sequence ${stream.lastSequence}, but it now reports ${after.messages} up to ${after.lastSequence}: stop its clients, then record again`,
      );
    }
    if (after.lagging.length > 0) {
      report("problem", `${label}: replicas are not current on ${after.lagging.join(", ")}`);
    }
    if (stream.isInMemory && messages > 0) {
      report("expected", `${label}: it is in memory, so a restart loses its messages`);
    }
    this.totals.streams++;
    this.totals.messages += messages;
    this.totals.consumers += consumers;
  }

  #write(line: Line): void {
    const text = JSON.stringify(line);
    this.#checksum = chained(this.#deps, this.#checksum, text);
    this.#file.write(`${text}\n`);
  }
}

function chained({ crypto }: RecordDeps, checksum: string, line: string): string {
  return crypto.sha256(utf8Bytes(checksum + line)).toHex();
}

/** Stops at a line that is too long or unfinished. */
function* linesOf({ disk }: RecordDeps, path: string): Generator<string, void> {
  using file = disk.openFile(path, "read");
  const chunk = new Uint8Array(readBytes);
  let rest: Uint8Array = new Uint8Array(0);
  for (let position = 0; position < file.size() && rest.length < maxLineBytes;) {
    rest = concatBytes([rest, chunk.subarray(0, file.read(chunk, 0, readBytes, position))]);
    position += readBytes;
    for (let end = rest.indexOf(lineFeed); end >= 0; end = rest.indexOf(lineFeed)) {
      yield utf8Text(rest.subarray(0, end)).trimEnd();
      rest = rest.subarray(end + 1);
    }
  }
}

/** Reads a record. It throws ServerError. */
export class RecordReader implements Disposable {
  /** In the order of the file. */
  readonly accounts: string[] = [];
  readonly #lines: Generator<string, void>;
  #next: Line | null = null;

  /**
   * Checks the whole file, so that a damaged record is never mistaken for a difference or for a
   * shorter one.
   */
  constructor(deps: RecordDeps, path: string) {
    let checksum = "";
    let isComplete = false;
    const accountLines: string[] = [];
    for (const line of linesOf(deps, path)) {
      if (checksum === "" && line !== firstLine) {
        break;
      }
      isComplete = line === JSON.stringify({ kind: "end", checksum });
      checksum = chained(deps, checksum, line);
      if (line.startsWith('{"kind":"account"')) {
        accountLines.push(line);
      }
    }
    if (!isComplete) {
      throw new ServerError("verify", `${path} is damaged, or is not a record of this version`);
    }
    this.accounts = accountLines.map((line) => JSON.parse(line).name);
    this.#lines = linesOf(deps, path);
    this.#lines.next();
  }

  /** Yields the next lines for as long as they are of this kind. */
  *each<Kind extends Line["kind"]>(kind: Kind): Generator<Extract<Line, { kind: Kind }>, void> {
    for (;;) {
      // The casts are safe, because the checksum shows that `Recorder` wrote the file.
      this.#next ??= JSON.parse(this.#lines.next().value ?? "null") as Line | null;
      const line = this.#next;
      if (line?.kind !== kind) {
        return;
      }
      this.#next = null;
      yield line as Extract<Line, { kind: Kind }>;
    }
  }

  skip(kind: Line["kind"]): void {
    this.each(kind).find(() => false);
  }

  [Symbol.dispose](): void {
    this.#lines.return();
  }
}

/** Reports every difference between a record and the running server. */
export class RecordComparison {
  readonly totals: RecordTotals = { streams: 0, messages: 0, consumers: 0 };
  readonly #deps: RecordDeps;
  readonly #record: RecordReader;

  constructor(deps: RecordDeps, record: RecordReader) {
    this.#deps = deps;
    this.#record = record;
  }

  /** Rejects with ServerError. */
  async run(accounts: readonly SurveyedAccount[]): Promise<void> {
    const { report } = this.#deps;
    for (const { name } of this.#record.each("account")) {
      const account = accounts.find((one) => one.name === name);
      const unseen = new Set(account?.streams);
      for (const stream of this.#record.each("stream")) {
        const label = `${name} > ${stream.name}`;
        if (account === undefined) {
          report("problem", `stream '${label}': no login reaches its account with JetStream`);
        } else if (unseen.delete(stream.name)) {
          await this.#stream(label, account.survey, stream).catch((failure: unknown) =>
            this.#reportUnreadable(label, failure),
          );
        } else if (stream.isInMemory && stream.servers.length === 0) {
          report("expected", `stream '${label}': it was in the memory of a standalone server`);
        } else {
          report(
            "problem",
            `stream '${label}': it is missing (${plural(stream.messages, "message")})`,
          );
        }
        this.#record.skip("messages");
        this.#record.skip("consumer");
      }
      for (const stream of unseen) {
        report("problem", `stream '${name} > ${stream}': it is not in the record`);
      }
    }
    for (const { name } of accounts.filter((one) => !this.#record.accounts.includes(one.name))) {
      report("problem", `account '${name}': it is not in the record`);
    }
  }

  #reportUnreadable(label: string, failure: unknown): void {
    if (!(failure instanceof ServerError)) {
      throw failure;
    }
    this.#deps.report("problem", `stream '${label}': it cannot be read: ${failure.message}`);
  }

  async #stream(label: string, survey: AccountSurvey, was: SurveyedStream): Promise<void> {
    const { report } = this.#deps;
    const differs = (text: string): void => report("problem", `stream '${label}': ${text}`);
    const now = await survey.stream(was.name);
    const isRestarted = was.isInMemory && now.values["created"] !== was.values["created"];
    changesOf(was.values, now.values, (path) => !isRestarted || path !== "created").forEach(
      differs,
    );
    if (was.servers.some((server) => !now.servers.includes(server))) {
      differs(
        `it was on ${was.servers.join(", ")}, and is on ${now.servers.join(", ") || "a standalone server"}`,
      );
    }
    if (now.lagging.length > 0) {
      differs(`replicas are not current on ${now.lagging.join(", ")}`);
    }
    let expired = 0;
    if (isRestarted) {
      this.#record.skip("messages");
      report(
        "expected",
        `stream '${label}': it is in memory, and restarted without its ${plural(was.messages, "message")}`,
      );
    } else {
      if (now.lastSequence !== was.lastSequence) {
        differs(`the last sequence was ${was.lastSequence}, and is ${now.lastSequence}`);
      }
      expired = await this.#messages(survey.messages(now), differs);
    }
    if (expired > 0) {
      report(
        "expected",
        `stream '${label}': ${plural(expired, "message has", "messages have")} expired`,
      );
    }
    await this.#consumers(label, survey, was.name, { isRestarted, hasExpired: expired > 0 });
    this.totals.streams++;
  }

  /**
   * Merges the two ordered lists. Returns the number of messages that have expired since the
   * record.
   */
  async #messages(
    batches: AsyncIterable<readonly SurveyedMessage[]>,
    differs: (text: string) => void,
  ): Promise<number> {
    const recorded = this.#record.each("messages").flatMap(({ messages }) => messages);
    const [missing, changed, added] = [new Sequences(), new Sequences(), new Sequences()];
    let expired = 0;
    let was = recorded.next().value;
    const skipTo = (sequence: number): void => {
      for (; was !== undefined && was[0] < sequence; was = recorded.next().value) {
        if (was[2] > 0 && was[2] <= this.#deps.clock.wallMillis()) {
          expired++;
        } else {
          missing.add(was[0]);
        }
      }
    };
    const compare = ([sequence, digest]: SurveyedMessage): void => {
      skipTo(sequence);
      if (was?.[0] !== sequence) {
        added.add(sequence);
        return;
      }
      if (was[1] !== digest) {
        changed.add(sequence);
      }
      this.totals.messages++;
      was = recorded.next().value;
    };
    for await (const batch of batches) {
      batch.forEach(compare);
    }
    skipTo(Number.POSITIVE_INFINITY);
    missing.describe("is", "are", "missing").forEach(differs);
    changed.describe("has", "have", "another subject, time, header or payload").forEach(differs);
    added.describe("is", "are", "not in the record").forEach(differs);
    return expired;
  }

  async #consumers(
    label: string,
    survey: AccountSurvey,
    stream: string,
    { isRestarted, hasExpired }: { isRestarted: boolean; hasExpired: boolean },
  ): Promise<void> {
    const { report } = this.#deps;
    const unseen = new Set(await survey.consumerNames(stream));
    for (const was of this.#record.each("consumer")) {
      const subject = `consumer '${label} > ${was.name}'`;
      const now = unseen.delete(was.name) ? await survey.consumer(stream, was.name) : null;
      if (now === null) {
        report(was.isTemporary ? "expected" : "problem", `${subject}: it is missing`);
        continue;
      }
      const isExplained = (path: string): boolean =>
        !path.startsWith("config.") &&
        (isRestarted || was.isInMemory || (hasExpired && path !== "deliveries"));
      for (const text of changesOf(was.values, now.values, isExplained)) {
        report("expected", `${subject}: ${text}`);
      }
      for (const text of changesOf(was.values, now.values, (path) => !isExplained(path))) {
        report("problem", `${subject}: ${text}`);
      }
      this.totals.consumers++;
    }
    for (const name of unseen) {
      const isTemporary = (await survey.consumer(stream, name))?.isTemporary ?? true;
      report(
        isTemporary ? "expected" : "problem",
        `consumer '${label} > ${name}': it is not in the record`,
      );
    }
  }
}

function changesOf(was: Values, now: Values, isWanted: (path: string) => boolean): string[] {
  return Object.keys({ ...was, ...now })
    .filter((path) => was[path] !== now[path] && isWanted(path))
    .map((path) => `${path} was ${was[path] ?? "none"}, and is ${now[path] ?? "none"}`);
}

/** Collects ascending sequences as ranges. */
class Sequences {
  readonly #ranges: [first: number, last: number][] = [];
  #count = 0;
  #isCut = false;

  add(sequence: number): void {
    const range = this.#ranges.at(-1);
    this.#count++;
    if (range?.[1] === sequence - 1) {
      range[1] = sequence;
    } else if (this.#ranges.length < maxListedRanges) {
      this.#ranges.push([sequence, sequence]);
    } else {
      this.#isCut = true;
    }
  }

  /** Returns one sentence, or none if there are no sequences. */
  describe(one: string, many: string, predicate: string): readonly string[] {
    const ranges = this.#ranges.map(([first, last]) => (first < last ? `${first}-${last}` : first));
    const listed = `${ranges.join(", ")}${this.#isCut ? ", ..." : ""}`;
    const subject = plural(this.#count, `message ${one}`, `messages ${many}`);
    const label = this.#count === 1 ? "sequence" : "sequences";
    return this.#count === 0 ? [] : [`${subject} ${predicate}: ${label} ${listed}`];
  }
}
