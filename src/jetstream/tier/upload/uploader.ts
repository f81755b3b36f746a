// Uploads a tiered stream's messages while this server is its leader, one object at a time. It also
// rewrites objects that are damaged, contain erased messages or waste space. Publishers never wait
// for it: after a failure it retries, and the messages stay on the local disk.

import { backoffMillis } from "../../../base/backoff.ts";
import { microsPerMilli } from "../../../base/time-units.ts";
import { Timer } from "../../../base/timer.ts";
import { SealError } from "../../../storage/crypto/sealing.ts";
import type { RemoteBudget } from "../../remote-usage.ts";
import type { RemoteObject, StoreTier } from "../../store/store-tier.ts";
import { UnreadableError } from "../../store/unreadable.ts";
import { encodeStreamDescription } from "../../stream/config/stream-config-json.ts";
import type { TierConfig } from "../../stream/config/tier-config.ts";
import { ArchiveKeeper } from "../archive/archive-keeper.ts";
import { uploaderOf } from "../archive/archive-sweeper.ts";
import { maxObjectBytes } from "../format/object-format.ts";
import { ObjectCheck } from "./object-check.ts";
import { type UploadDeps, type UploadRange, uploadObject } from "./object-upload.ts";
import { hasLocalCopy } from "./peer-messages.ts";
import type { UploadCounts } from "./tier-status.ts";
import {
  type Backlog,
  backlogOf,
  findWasteful,
  mayEndAnywhere,
  objectFrom,
  uploadDelayMillis,
} from "./upload-plan.ts";
import { UploadTerm } from "./upload-term.ts";
import { VerifiedWrites } from "./verified-writes.ts";

/** Changes of the stream are looked at no more often than this. */
const checkMillis = 100;
const firstRetryMillis = 250;
const maxRetryMillis = 10_000;
const problemLogMillis = 60_000;
/**
 * A wait for the other servers is logged only after this time, because a short one is normal after
 * a start.
 */
const quietStartMillis = 10_000;
/** The pause between two searches for wasteful objects: a minimum, and a share for each object. */
const minSearchPauseMillis = 30_000;
const searchPauseMillisPerObject = 10;
/**
 * Small objects are merged when their messages have this age, and this server has been the uploader
 * for as long.
 */
const mergeAfterMillis: number = 60 * 60 * 1000;
/** A record takes a few bytes more than its message is accounted for. */
const recordOverheadBytes = 32;
/**
 * Near a limit on remote bytes, objects are cut to the remaining space, but not below this size.
 */
const minCutBytes = 16 * 1024;
/**
 * A new object has room for twice the backlog and this much more, because messages arrive while it
 * is built.
 */
const growthBytes: number = 1024 * 1024;
/**
 * An erasure waits for the upload of a backlog up to this size, so that the manifest stays a state
 * that the stream had.
 */
const maxAwaitedBacklogBytes: number = 128 * 1024 * 1024;
/** The pause before the replicas are asked again for the damaged objects that none of them had. */
const repairPauseMillis = 10_000;
/** A server that is stopping gives up its backlog after this many failed attempts. */
const maxFinalFailures = 4;

export interface UploaderDeps extends Pick<UploadDeps, "stream" | "storage" | "longWork"> {
  readonly tier: StoreTier;
  /** Returns null after an update has disabled tiered storage. */
  readonly config: () => TierConfig | null;
  /** See `StreamDeps.tierObstacle`. */
  readonly obstacle: (() => string | null) | undefined;
  readonly counts: UploadCounts;
  readonly budget: RemoteBudget | undefined;
  /** Called when the epoch has begun, and after each attempt. */
  readonly onProgress: () => void;
  /** Called after each root of the manifest. */
  readonly onPublished: () => void;
  /** Called when tiered storage is disabled and the stream's last object is deleted. */
  readonly onUnused: () => void;
  /** The bucket shows that another copy of this stream writes as the same owner. */
  readonly onDiverged: (reason: string) => void;
  /** Whether the first epoch takes a new owner ID, after `onDiverged`. */
  readonly isDiverged: boolean;
}

/**
 * One kind of work. Each has its own backoff, so that a damaged object does not delay the uploads.
 */
interface Lane {
  /** Does the next piece of work and returns 0, or returns the milliseconds until there is one. */
  readonly work: (upload: UploadDeps) => Promise<number | string> | number;
  notBeforeMillis: number;
  failures: number;
  problem: string | null;
}

const never: number = Number.POSITIVE_INFINITY;

export class Uploader implements Disposable {
  /** The range of the attempt in progress. */
  attempt: UploadRange | null = null;
  keeper: ArchiveKeeper | null = null;
  /** Whether a limit on remote bytes keeps the backlog from being uploaded. */
  isAtLimit = false;
  readonly check: ObjectCheck;
  readonly #deps: UploaderDeps;
  readonly #term: UploadTerm;
  readonly #lanes: readonly Lane[];
  readonly #startMillis: number;
  #startProblem: string | null = null;
  #attempts = 0;
  #loggedMillis = Number.NEGATIVE_INFINITY;
  readonly #checkTimer = new Timer();
  #wake: (() => void) | null = null;
  /** The wall time from which the backlog's delay counts, or null while there is none. */
  #backlogSinceMillis: number | null = null;
  /** The wall time at which the last upload began that took the whole backlog. */
  #caughtUpMillis = 0;
  /** The sequences from which the next erasure and the next wasteful object are searched for. */
  #erasuresFrom = 0;
  #wasteFrom = 0;
  #searchMillis: number;
  #exposedSequence: number;
  /** The messages up to this sequence are uploaded without a delay. */
  #urgentSequence = 0;
  /**
   * The replicas have been asked for the damaged objects from this sequence on, and are asked for
   * the next one at this time.
   */
  #repairBelow = never;
  #repairMillis = 0;
  /** Set while a caller of `finish` waits. `failures` is the count at the start. */
  #finishing: (PromiseWithResolvers<void> & { readonly failures: number }) | null = null;
  #hasFinished = false;

  constructor(deps: UploaderDeps) {
    const { stream } = deps;
    this.#deps = deps;
    this.#term = new UploadTerm(stream);
    // An earlier uploader may have left an object that was never committed.
    this.#exposedSequence = deps.tier.archive === null ? 0 : stream.store.state.lastSequence;
    this.#startMillis = stream.clock.monotonicMillis();
    this.#searchMillis = this.#startMillis + minSearchPauseMillis;
    const works: readonly Lane["work"][] = [
      (upload) => this.#erase(upload),
      (upload) => this.#uploadBacklog(upload),
      (upload) => this.#repair(upload),
      (upload) => (this.#finishing === null ? this.#compact(upload) : never),
    ];
    this.check = new ObjectCheck({ ...deps, onDamaged: () => this.checkSoon() });
    const idle = { notBeforeMillis: 0, failures: 0, problem: null };
    this.#lanes = works.map((work) => ({ work, ...idle }));
    this.#run().catch((error: unknown) => {
      if (!this.#term.isOver) {
        stream.halt(error);
      }
    });
  }

  /** Why the last attempt failed; null once one has succeeded. */
  get problem(): string | null {
    const lane = this.#lanes.find(({ problem }) => problem !== null);
    return this.#startProblem ?? lane?.problem ?? this.keeper?.problem ?? null;
  }

  /** No object, committed or not, contains a later message. */
  get exposedSequence(): number {
    const isCopying = this.attempt?.isRewrite === false;
    return isCopying ? this.#deps.stream.store.state.lastSequence : this.#exposedSequence;
  }

  /** Uploads the present backlog without waiting for more messages. */
  uploadNow(): void {
    this.#urgentSequence = this.#deps.stream.store.state.lastSequence;
    this.#wake?.();
  }

  /**
   * Resolves when the backlog and the manifest are in the bucket, or cannot be written. Returns
   * null if that is known already.
   */
  finish(): Promise<void> | null {
    const isStuck = this.#startProblem !== null || (this.#wake === null && this.problem !== null);
    if (isStuck || this.#term.isOver) {
      return null;
    }
    if (this.#finishing !== null && this.#hasFinished) {
      // The manifest that is being written does not cover the latest messages.
      return this.#finishing.promise.then(() => this.finish() ?? undefined);
    }
    this.#finishing ??= { ...Promise.withResolvers<void>(), failures: this.#deps.counts.failures };
    for (const lane of this.#lanes) {
      lane.notBeforeMillis = 0;
      lane.failures = 0;
    }
    this.uploadNow();
    // A later call waits for what has arrived since.
    return this.#finishing.promise.then(() => {
      [this.#finishing, this.#hasFinished] = [null, false];
    });
  }

  /** Called in every turn in which the stream has changed. */
  checkSoon(): void {
    this.#checkTimer.ensure(this.#deps.stream.timers, checkMillis, () => {
      this.keeper?.changed();
      this.#wake?.();
    });
  }

  /** An object was added or dropped, or an uploaded message was removed. */
  tierChanged(): void {
    const { stream, tier } = this.#deps;
    const pause = Math.max(minSearchPauseMillis, tier.objects.length * searchPauseMillisPerObject);
    this.#searchMillis = Math.min(this.#searchMillis, stream.clock.monotonicMillis() + pause);
    this.checkSoon();
  }

  [Symbol.dispose](): void {
    this.#term.end();
    this.#checkTimer.close();
    this.keeper?.[Symbol.dispose]();
    this.check[Symbol.dispose]();
    this.#finishing?.resolve();
  }

  async #run(): Promise<void> {
    const term = this.#term;
    const upload = await this.#beginEpoch();
    for (;;) {
      let waitMillis = never;
      this.#wake = (): void => {
        waitMillis = 0;
      };
      for (const lane of this.#lanes) {
        const laneMillis = await this.#serve(lane, upload);
        waitMillis = Math.min(waitMillis, laneMillis);
      }
      this.#checkCondemned(upload);
      this.#checkFinished(upload);
      if (waitMillis > 0) {
        await term.until((done) => {
          this.#wake = done;
          const { timers } = this.#deps.stream;
          return waitMillis === never ? undefined : timers.after(Math.ceil(waitMillis), done);
        });
      }
    }
  }

  get #isUrgent(): boolean {
    const { stream, tier } = this.#deps;
    return stream.store.nextPresent(tier.uploadedSequence + 1) <= this.#urgentSequence;
  }

  /** Neither an erasure nor the first root waits for a backlog that cannot be uploaded soon. */
  #checkCondemned({ keeper }: UploadDeps): void {
    const { stream, tier } = this.#deps;
    const isStalled =
      this.isAtLimit ||
      tier.pendingBytes > maxAwaitedBacklogBytes ||
      (stream.store.integrity?.awaited.size ?? 0) > 0;
    if (isStalled && (keeper.hasCondemned || !keeper.hasState)) {
      keeper.skipBacklog();
    }
  }

  #checkFinished({ keeper }: UploadDeps): void {
    const { stream, tier, counts, config } = this.#deps;
    const finishing = this.#finishing;
    if (finishing === null || this.#hasFinished) {
      return;
    }
    const hasBacklog = config() !== null && backlogOf(stream.store, tier).messages > 0;
    if (this.isAtLimit || counts.failures - finishing.failures >= maxFinalFailures) {
      finishing.resolve();
    } else if (!(hasBacklog && (this.#isUrgent || keeper.needsBacklog))) {
      this.#hasFinished = true;
      void keeper.flush().then(() => finishing.resolve());
    }
  }

  /** Commits a new epoch, after which no object of an earlier uploader can be committed. */
  async #beginEpoch(): Promise<UploadDeps> {
    const { stream, storage, tier, longWork, isDiverged, onDiverged } = this.#deps;
    const term = this.#term;
    // The stream is still starting.
    await term.pause(0);
    await this.#untilSupported();
    let next: UploadDeps["archive"];
    try {
      next = storage.nextArchive({ account: stream.account, stream: stream.name }, tier.archive);
    } catch (failure) {
      if (failure instanceof SealError) {
        this.#startProblem = `the stream's objects are encrypted with a key that this server lacks: ${failure.message}`;
        this.#report(this.#startProblem);
        term.end();
      }
      throw failure;
    }
    const archive = isDiverged ? { ...next, owner: storage.forkedOwner(next.owner) } : next;
    await term.commit({ kind: "tier", change: "epoch", archive });
    await term.after((done) => stream.store.whenSynced(done));
    term.check();
    this.#startProblem = null;
    const { store, timers, clock, log } = stream;
    const [takeOver, firstRoot] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const keeper = new ArchiveKeeper({
      tieredStorage: storage,
      store,
      tier,
      archive,
      description: () => encodeStreamDescription(stream),
      origins: () => stream.origins.encoded(),
      mayEndAnywhere: (isHeadRemoved) => mayEndAnywhere(stream.config, isHeadRemoved),
      hasNewestObject: async () => {
        const newest = tier.objects.at(-1);
        return newest === undefined || (await hasLocalCopy(stream, tier, newest));
      },
      confirmLeadership: () => term.confirm(),
      timers,
      clock,
      log,
      name: `${stream.account} > ${stream.name}`,
      onDiverged,
      onTakenOver: takeOver.resolve,
      onPublished: () => {
        firstRoot.resolve();
        this.#deps.onPublished();
        this.#wake?.();
      },
      onUnlisted: (objects) => this.check.suspect(objects),
      onBroken: (error) => stream.halt(error),
    });
    this.keeper = keeper;
    this.#deps.onProgress();
    // A new archive cannot be in the wrong bucket, or in use by another server.
    if (archive.epoch > 1) {
      await term.after((done) => void takeOver.promise.then(done));
    }
    // The other owners of the archive delete the objects of an owner that has no manifest.
    const inherited = tier.objects.at(-1);
    const isShared =
      isDiverged || (inherited && uploaderOf(inherited.name)?.owner !== archive.owner);
    if (isShared) {
      if (!keeper.hasState) {
        keeper.skipBacklog();
      }
      await term.after((done) => void firstRoot.promise.then(done));
    }
    return {
      stream,
      tier,
      storage,
      longWork,
      term,
      archive,
      keeper,
      writes: new VerifiedWrites(storage.bucket),
    };
  }

  /**
   * Until its first epoch, the stream is an ordinary local one that every server can host.
   * Likewise, its archive gets a key only when every server has one.
   */
  async #untilSupported(): Promise<void> {
    const { stream, storage, tier, obstacle, config, onUnused } = this.#deps;
    const getsKey = (): boolean =>
      tier.archive?.wrappedKey.length === 0 && storage.keyIds[0] !== "none";
    while (tier.archive === null || getsKey()) {
      if (tier.archive === null && config() === null) {
        onUnused();
        this.#term.check();
      }
      this.#startProblem = obstacle?.() ?? null;
      if (this.#startProblem === null) {
        return;
      }
      if (stream.clock.monotonicMillis() - this.#startMillis >= quietStartMillis) {
        this.#report(this.#startProblem);
      }
      await this.#term.pause(firstRetryMillis);
    }
  }

  /** Returns the milliseconds until the lane has more to do. */
  async #serve(lane: Lane, upload: UploadDeps): Promise<number> {
    const { stream, counts } = this.#deps;
    this.#term.check();
    const early = lane.notBeforeMillis - stream.clock.monotonicMillis();
    if (early > 0) {
      return early;
    }
    let result: number | string;
    try {
      result = await lane.work(upload);
    } catch (failure) {
      if (!(failure instanceof UnreadableError || failure instanceof SealError)) {
        throw failure;
      }
      result = failure.message;
    }
    this.#term.check();
    if (typeof result === "number") {
      lane.problem = null;
      lane.failures = 0;
      return result;
    }
    counts.failures++;
    lane.problem = result;
    this.#report(result);
    const retryMillis = backoffMillis(firstRetryMillis, maxRetryMillis, lane.failures++);
    const waitMillis = (retryMillis + stream.random.below(retryMillis)) / 2;
    lane.notBeforeMillis = stream.clock.monotonicMillis() + waitMillis;
    return waitMillis;
  }

  #report(problem: string): void {
    const { stream, storage } = this.#deps;
    const now = stream.clock.monotonicMillis();
    if (now - this.#loggedMillis >= problemLogMillis) {
      this.#loggedMillis = now;
      stream.log.warn(
        `JetStream stream '${stream.account} > ${stream.name}': cannot upload to ${storage.url}: ${problem}`,
      );
    }
  }

  #uploadBacklog(upload: UploadDeps): Promise<number | string> | number {
    const { stream, storage, tier } = this.#deps;
    const config = this.#deps.config();
    const { keeper } = upload;
    const backlog = backlogOf(stream.store, tier);
    this.isAtLimit = false;
    keeper.ignoresBacklog = config === null;
    if (config === null) {
      return tier.objects.length + keeper.retiredObjects > 0 ? never : this.#leaveBucket(upload);
    }
    if (backlog.messages === 0) {
      this.#backlogSinceMillis = null;
      return never;
    }
    // A mirror's messages have their origin's times, which may be long ago or ahead of this
    // server's clock.
    const now = stream.clock.wallMillis();
    const oldest = Math.max(backlog.firstTimeMicros / microsPerMilli, this.#caughtUpMillis);
    this.#backlogSinceMillis = Math.min(this.#backlogSinceMillis ?? oldest, now);
    const delay = uploadDelayMillis(backlog, config, storage.settings.maxUploadDelayMillis);
    if (this.#backlogSinceMillis + delay > now && !this.#isUrgent && !keeper.needsBacklog) {
      return this.#backlogSinceMillis + delay - now;
    }
    return this.#uploadOldest(upload, backlog, now);
  }

  async #leaveBucket({ keeper }: UploadDeps): Promise<0 | string> {
    const isDone = await keeper.flush();
    this.#term.check();
    if (isDone && this.#deps.config() === null && keeper.retiredObjects === 0) {
      this.#deps.onUnused();
    }
    return isDone ? 0 : (keeper.problem ?? keeper.refusal ?? "the manifest was not updated");
  }

  async #uploadOldest(
    upload: UploadDeps,
    backlog: Backlog,
    nowMillis: number,
  ): Promise<0 | string> {
    const { stream, storage, tier, budget } = this.#deps;
    const { store } = stream;
    const from = tier.uploadedSequence + 1;
    const oldest = store.nextPresent(from);
    const awaited = store.integrity?.awaited.nextPresent(from) ?? -1;
    const last = awaited < 0 ? store.state.lastSequence : awaited - 1;
    if (oldest > last) {
      return `message ${awaited} is damaged and is being fetched from other replicas`;
    }
    const first = Math.max(from, store.state.firstSequence);
    const wanted = Math.min(maxObjectBytes, backlog.bytes + backlog.messages * recordOverheadBytes);
    const room = budget?.room(storage.settings.maxRemoteBytes) ?? { bytes: never, limit: "" };
    if (room.bytes < Math.min(wanted, minCutBytes)) {
      this.isAtLimit = true;
      return `uploads are paused at ${room.limit}`;
    }
    const bytes = Math.min(maxObjectBytes, 2 * wanted + growthBytes, room.bytes);
    using _reservation = budget?.reserve(Math.min(wanted, room.bytes));
    const range = { first, last: awaited < 0 ? never : last, bytes, isRewrite: false };
    const result = await this.#upload(upload, range);
    budget?.setStored(tier.remoteBytes);
    const remaining = store.nextPresent(tier.uploadedSequence + 1);
    if (result !== 0 || remaining === oldest) {
      return result || "the stream did not accept the uploaded object";
    }
    if (remaining > last) {
      this.#backlogSinceMillis = null;
      this.#caughtUpMillis = nowMillis;
    }
    return 0;
  }

  /** Takes the objects in rotation, because one of them may be unreadable. */
  #erase(upload: UploadDeps): Promise<number | string> | number {
    const { pendingErasures, objects } = this.#deps.tier;
    for (let from = this.#erasuresFrom, hasWrapped = from === 0; ;) {
      const sequence = pendingErasures.nextPresent(from);
      const object = sequence < 0 ? undefined : objectFrom(objects, sequence);
      if (object === undefined && hasWrapped) {
        return never;
      }
      if (object !== undefined && object.firstSequence <= sequence) {
        this.#erasuresFrom = object.lastSequence + 1;
        return this.#rewrite(upload, [object]);
      }
      hasWrapped ||= object === undefined;
      from = object?.firstSequence ?? 0;
    }
  }

  /**
   * Takes the objects with a local copy first, and then asks the other replicas for one object
   * after the other.
   */
  #repair(upload: UploadDeps): Promise<number | string> | number {
    const { stream, tier } = this.#deps;
    const damaged = this.check.damaged.map(({ object }) => object);
    const local = damaged.find(
      ({ firstSequence }) => stream.store.nextPresent(firstSequence) >= tier.firstLocalSequence,
    );
    if (local !== undefined) {
      return this.#replace(upload, local);
    }
    const waitMillis = this.#repairMillis - stream.clock.monotonicMillis();
    if (damaged.length === 0 || tier.peers === null || waitMillis > 0) {
      return damaged.length === 0 || tier.peers === null ? never : waitMillis;
    }
    const newest = damaged
      .filter(({ firstSequence }) => firstSequence < this.#repairBelow)
      .reduce<RemoteObject | null>(
        (found, one) => (one.firstSequence > (found?.firstSequence ?? 0) ? one : found),
        null,
      );
    this.#repairBelow = newest?.firstSequence ?? never;
    return newest === null ? this.#pauseRepairs(repairPauseMillis) : this.#replace(upload, newest);
  }

  #pauseRepairs(millis: number): number {
    this.#repairMillis = this.#deps.stream.clock.monotonicMillis() + millis;
    return millis;
  }

  async #replace(upload: UploadDeps, damaged: RemoteObject): Promise<number | string> {
    const { stream, tier } = this.#deps;
    const startMillis = stream.clock.monotonicMillis();
    const hasCopy = await hasLocalCopy(stream, tier, damaged);
    this.#term.check();
    if (!hasCopy) {
      // Waiting for a replica that is down must not take most of the uploader's time.
      return this.#pauseRepairs(checkMillis + 2 * (stream.clock.monotonicMillis() - startMillis));
    }
    upload.keeper.condemn(damaged);
    const result = await this.#rewrite(upload, [damaged], damaged);
    if (result === 0) {
      stream.log.notice(
        `JetStream stream '${stream.account} > ${stream.name}': the messages of the damaged object ${damaged.name} were uploaded again`,
      );
    }
    return result;
  }

  #compact(upload: UploadDeps): Promise<number | string> | number {
    const waitMillis = this.#searchMillis - this.#deps.stream.clock.monotonicMillis();
    return waitMillis > 0 && this.#wasteFrom === 0 ? waitMillis : this.#compactNext(upload);
  }

  async #compactNext(upload: UploadDeps): Promise<number | string> {
    const { stream, longWork } = this.#deps;
    const { store, config, clock } = stream;
    const from = this.#wasteFrom;
    this.#searchMillis = from === 0 ? never : this.#searchMillis;
    this.#wasteFrom = 0;
    const mayMerge = clock.monotonicMillis() - this.#startMillis >= mergeAfterMillis;
    const mergeBefore = mayMerge ? (clock.wallMillis() - mergeAfterMillis) * microsPerMilli : 0;
    const found = await longWork.resultOf("upload", findWasteful(store, config, from, mergeBefore));
    this.#term.check();
    const last = found.at(-1);
    this.#wasteFrom = last === undefined ? 0 : last.lastSequence + 1;
    return last === undefined ? 0 : this.#rewrite(upload, found);
  }

  async #rewrite(
    upload: UploadDeps,
    objects: readonly RemoteObject[],
    damaged?: RemoteObject,
  ): Promise<number | string> {
    const first = objects[0]?.firstSequence ?? 0;
    const last = objects.at(-1)?.lastSequence ?? 0;
    const bytes = objects.reduce(
      (sum, one) => sum + one.messageBytes + one.messages * recordOverheadBytes,
      0,
    );
    const result = await this.#upload(upload, {
      first,
      last,
      bytes,
      isRewrite: true,
      ...(damaged && { damaged }),
    });
    const kept = objectFrom(this.#deps.tier.objects, first);
    const isKept = result === 0 && objects.some(({ name }) => name === kept?.name);
    return isKept ? `object ${kept?.name} was not replaced` : result;
  }

  async #upload(upload: UploadDeps, range: UploadRange): Promise<0 | string> {
    const { counts, onProgress } = this.#deps;
    this.attempt = range;
    try {
      const result = await uploadObject(upload, range, ++this.#attempts);
      if (typeof result === "string") {
        return result;
      }
      if (result > 0) {
        counts.uploads++;
        counts.uploadedBytes += result;
        counts.rewrites += range.isRewrite ? 1 : 0;
      }
      return 0;
    } finally {
      this.#exposedSequence = this.exposedSequence;
      this.attempt = null;
      if (!this.#term.isOver) {
        onProgress();
      }
    }
  }
}
