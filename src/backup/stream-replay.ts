// Publishes the messages that a point has and a live stream lacks. A first pass over the point
// selects and checks them, so that a refusal or a damaged file changes nothing.

import { plural } from "../base/plural.ts";
import { SequenceSet } from "../base/sequence-set.ts";
import { messageOrRethrow } from "../base/server-error.ts";
import { textOfBytes } from "../base/text.ts";
import type { Publication } from "../client/client-connection.ts";
import type { ArchiveEntry } from "../formats/archive-reader.ts";
import { matches } from "../subjects/overlap.ts";
import { isValidSubject } from "../subjects/subject.ts";
import type { BackupApi } from "./backup-api.ts";
import { backupError } from "./backup-deps.ts";
import type { BackupDirectory, Point } from "./backup-directory.ts";
import { inexactText } from "./inexact-streams.ts";
import { readLiveSet, without } from "./live-sets.ts";
import type { SavedStream } from "./manifest.ts";
import { headerOf, liveMessages } from "./message-blocks.ts";
import { expiryTest } from "./message-expiry.ts";
import { absenceText } from "./point-choice.ts";
import { type Census, takeCensus } from "./replay-census.ts";
import { MappingCheck } from "./replay-mappings.ts";
import { copyHeaders, type Identities, identitiesOf, isRollupOrSchedule } from "./replay-marks.ts";
import { maxRoundMessages, ReplayPublisher } from "./replay-publisher.ts";
import { ReplayRecord } from "./replay-record.ts";
import { kindRefusal, type Receivers, type ReplayTarget, readTarget } from "./replay-target.ts";
import { savedConfigOf } from "./restored-config.ts";

export interface ReplayRequest {
  readonly point: Point;
  readonly stream: string;
  /** The stream's name in the point. */
  readonly savedName: string;
  readonly filter: string;
  readonly isDryRun: boolean;
  /** Called once, before anything is published. */
  readonly onPlan: (plan: ReplayPlan) => void;
}

/** Counts the saved messages that match the filter. */
export interface ReplayCounts {
  missing: number;
  /** The stream has them, or a copy of them. */
  present: number;
  /** An earlier run has replayed them, and a work queue or interest stream has removed the copy. */
  finished: number;
  expired: number;
  /** They are rollups or schedules, or their copies would cancel a schedule on their subject. */
  skipped: number;
}

export interface ReplayPlan {
  readonly counts: Readonly<ReplayCounts>;
  readonly receivers: Receivers;
}

export interface ReplayOutcome extends ReplayPlan {
  readonly replayed: number;
  /** Why the replay has stopped early, or null. */
  readonly error: string | null;
}

/** Rejects with ServerError before any change. */
export async function replayStream(
  directory: BackupDirectory,
  api: BackupApi,
  request: ReplayRequest,
): Promise<ReplayOutcome> {
  if (!isValidSubject(request.filter)) {
    throw backupError("--subject takes a subject filter, such as 'orders.eu.>'");
  }
  if (!/^\$JS\.(?:[^.]+\.)?API$/.test(api.login.prefix)) {
    throw backupError("a replay cannot publish through an imported API: log in to the account");
  }
  const saved = savedStream(directory, request);
  const target = await readTarget(api, request.stream);
  using record = target.removesFinished ? new ReplayRecord(directory, saved, target) : null;
  const census = await takeCensus(api, directory.packs, saved, target.name);
  const replay = new Replay({ directory, api, saved, target, record, census });
  const plan = await replay.plan(request.filter);
  request.onPlan(plan);
  return { ...plan, ...(request.isDryRun ? { replayed: 0, error: null } : await replay.publish()) };
}

function savedStream(directory: BackupDirectory, { point, savedName }: ReplayRequest): SavedStream {
  const { streams } = directory.read(point);
  // The name of a bucket gets the refusal for its stream.
  const [saved] = ["", "KV_", "OBJ_"].flatMap((prefix) =>
    streams.filter(({ name }) => name === prefix + savedName),
  );
  if (saved === undefined) {
    throw backupError(absenceText(directory, point, savedName));
  }
  const refusal = kindRefusal(saved.name, savedConfigOf(saved));
  if (refusal !== null) {
    throw backupError(refusal);
  }
  if (!saved.exact) {
    directory.deps.warn(inexactText(saved));
  }
  return saved;
}

interface ReplayDeps {
  readonly directory: BackupDirectory;
  readonly api: BackupApi;
  readonly saved: SavedStream;
  readonly target: ReplayTarget;
  readonly record: ReplayRecord | null;
  readonly census: Census;
}

type MessageTest = (message: ArchiveEntry) => boolean;

class Replay {
  readonly #deps: ReplayDeps;
  /** Saved sequences. */
  readonly #missing: SequenceSet = new SequenceSet();
  readonly #copied: SequenceSet = new SequenceSet();
  readonly #hasExpired: MessageTest;
  readonly #wouldHaveExpired: MessageTest;

  constructor(deps: ReplayDeps) {
    const nowNanos = deps.api.deps.clock.wallNanos();
    this.#deps = deps;
    this.#hasExpired = expiryTest(deps.target.config, nowNanos);
    this.#wouldHaveExpired = expiryTest(savedConfigOf(deps.saved), nowNanos);
  }

  /** Rejects with ServerError. */
  async plan(filter: string): Promise<ReplayPlan> {
    const { directory, api, saved, target, record } = this.#deps;
    const { packs, deps } = directory;
    const counts = { missing: 0, present: 0, finished: 0, expired: 0, skipped: 0 };
    using mappings = new MappingCheck(api);
    let bytes = 0;
    for (const page of liveMessages(packs, saved, readLiveSet(packs, saved.live))) {
      for (const message of page) {
        bytes += message.name.length + message.content.length;
        if (filter === ">" || matches(filter, textOfBytes(message.name))) {
          counts[this.#classify(message)]++;
        }
      }
      await mappings.requireUnmapped(target.takeNewSubjects());
      deps.progress(`examining ${saved.name}`, bytes);
    }
    target.checkLimits(api.login.client.maxPayload);
    if (counts.finished > 0) {
      deps.warn(
        `an earlier run has replayed ${plural(counts.finished, "message")} that the stream no longer has. To replay them again, delete ${record?.path} and wait for the stream's duplicate window to pass`,
      );
    }
    return { counts, receivers: target.receivers };
  }

  #classify(message: ArchiveEntry): keyof ReplayCounts {
    const { api, target, record, census } = this.#deps;
    const { sequence, name } = message;
    if (census.shared.has(sequence)) {
      return "present";
    }
    const identities = identitiesOf(api.deps, message);
    const found = census.find(identities);
    if (found === "copy") {
      this.#copied.add(sequence);
    }
    if (found !== null) {
      return "present";
    }
    if (record?.earlier.has(sequence)) {
      return "finished";
    }
    if (isRollupOrSchedule(message) || census.hasSchedule(textOfBytes(name))) {
      return "skipped";
    }
    if (target.config["allow_msg_ttl"] !== true && headerOf(message, "Nats-TTL") !== null) {
      throw backupError(
        `stream ${target.name} would reject messages with a TTL: set allow_msg_ttl`,
      );
    }
    if (this.#hasExpired(message)) {
      if (this.#wouldHaveExpired(message)) {
        return "expired";
      }
      throw backupError(
        `max_age of stream ${target.name} is lower than in the point, so messages would be lost: raise it`,
      );
    }
    const { subject, headers, payload } = this.#copyOf(message, identities);
    target.plan(subject, name.length, headers.length, payload.length);
    this.#missing.add(sequence);
    return "missing";
  }

  /**
   * A stream with limits retention lacks an earlier copy only if that was destroyed too. Each
   * removal therefore changes the IDs, or the duplicate window would drop the new copy.
   */
  #copyOf(message: ArchiveEntry, identities: Identities): Required<Publication> {
    const { target, census } = this.#deps;
    return {
      subject: textOfBytes(message.name),
      headers: copyHeaders(message, identities, target.removesFinished ? 0 : census.lastRemoved),
      payload: message.content.subarray(message.headerLength),
    };
  }

  async publish(): Promise<Pick<ReplayOutcome, "replayed" | "error">> {
    const { directory, api, saved, target, record } = this.#deps;
    const { packs, deps } = directory;
    const missing = this.#missing;
    const blocks = saved.blocks.filter(({ first, last }) => missing.countBetween(first, last) > 0);
    // A run that was killed has not recorded its last round.
    record?.add(without(this.#copied, record.earlier));
    using publisher = new ReplayPublisher(api, target);
    let error: string | null = null;
    let bytes = 0;
    try {
      for (const page of liveMessages(packs, { ...saved, blocks }, missing)) {
        for (let at = 0; at < page.length; at += maxRoundMessages) {
          await this.#publishRound(publisher, page.slice(at, at + maxRoundMessages));
        }
        bytes += page.reduce((sum, { name, content }) => sum + name.length + content.length, 0);
        deps.progress(`replaying ${target.name}`, bytes);
      }
    } catch (failure) {
      error = messageOrRethrow(failure);
    }
    if (publisher.reordered > 0) {
      deps.warn(
        `${plural(publisher.reordered, "message")} had to be sent again, and now follow later ones`,
      );
    }
    if (error === null && publisher.stored < missing.size) {
      deps.warn(
        `the stream dropped ${plural(missing.size - publisher.stored, "message")} that another run had replayed within its duplicate window`,
      );
    }
    return { replayed: publisher.stored, error };
  }

  async #publishRound(publisher: ReplayPublisher, round: readonly ArchiveEntry[]): Promise<void> {
    const { api, record } = this.#deps;
    const copies = round.map((message) => this.#copyOf(message, identitiesOf(api.deps, message)));
    const stored = new SequenceSet();
    try {
      await publisher.publish(copies, (at) => stored.add(round[at]?.sequence ?? 0));
    } finally {
      record?.add(stored);
    }
  }
}
