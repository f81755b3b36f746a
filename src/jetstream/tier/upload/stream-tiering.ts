// Connects one tiered stream to the server's bucket. Every replica limits its local copy of the
// uploaded messages, and the leader runs the uploader. A stream without tiered storage has no
// instance.

import type { JobQueue } from "../../../base/scheduler.ts";
import { microsPerMilli } from "../../../base/time-units.ts";
import { SealError } from "../../../storage/crypto/sealing.ts";
import type { RemoteBudget } from "../../remote-usage.ts";
import type { StoreTier } from "../../store/store-tier.ts";
import type { TierConfig } from "../../stream/config/tier-config.ts";
import type { Ingest } from "../../stream/publish/ingest.ts";
import type { StreamCore } from "../../stream/stream-core.ts";
import type { TieredStorage } from "../tiered-storage.ts";
import { ConsumerSaver } from "./consumer-saver.ts";
import { CopyWatch } from "./copy-watch.ts";
import { EvictionGuard } from "./eviction-guard.ts";
import type { UploadRange } from "./object-upload.ts";
import type { TierStatus, UploadCounts } from "./tier-status.ts";
import { backlogOf, noBacklog } from "./upload-plan.ts";
import { Uploader } from "./uploader.ts";

/**
 * A request to erase a message waits this long for the bucket, which is less than the timeout of
 * the usual clients.
 */
const maxErasureWaitMillis = 3000;
/**
 * A follower that is stopping waits this long for the leader's upload. A leader of an earlier
 * release ignores its request.
 */
const maxFollowerWaitMillis = 3000;
/**
 * Whatever its settings say, a stream keeps local copies in at most this share of the space that
 * the storage limits leave to it.
 */
const maxLocalShare = 3 / 4;
/**
 * The space left to a stream is measured at this interval, because other streams change it too.
 * Smaller changes than `minSpaceChange` are ignored.
 */
const spaceCheckMillis = 1000;
const minSpaceChange = 1 / 16;

export interface TieringDeps {
  readonly stream: StreamCore & { readonly ingest: Pick<Ingest, "listenTo"> };
  readonly tier: StoreTier;
  /** Null on a server without `tiered_storage`. It keeps what it has, and uploads nothing. */
  readonly storage: TieredStorage | null;
  /** See `StreamDeps.tierObstacle`. */
  readonly obstacle: (() => string | null) | undefined;
  readonly longWork: JobQueue;
  readonly budget: RemoteBudget | undefined;
  /** The bytes that the stream may still store within the storage limits and on the disk. */
  readonly room: () => number;
  /** Called when the bytes on the local disk may have changed without an entry. */
  readonly onLocalBytes: () => void;
}

interface AwaitedErasure {
  readonly sequence: number;
  /** The upload that was in progress at the time of the erasure, and may contain the message. */
  readonly attempt: UploadRange | null;
  readonly conclude: (isErased: boolean) => void;
  isFlushing: boolean;
}

export class StreamTiering implements Disposable {
  readonly #deps: TieringDeps;
  readonly #counts: UploadCounts = { uploads: 0, uploadedBytes: 0, rewrites: 0, failures: 0 };
  readonly #erasures: Set<AwaitedErasure> = new Set();
  readonly #spaceCheck: Disposable;
  readonly #guard: EvictionGuard | null;
  /** Called after each change of the tier while a follower waits for the leader's upload. */
  #onFollowed: (() => void) | null = null;
  /** Null after an update has disabled tiered storage. */
  #config: TierConfig | null = null;
  /** The settings in force. They are lower than the configured ones while space is short. */
  #limits: TierConfig | null = null;
  #uploader: Uploader | null = null;
  /** `#consumers` and `#copies` run as long as the uploader. */
  #consumers: ConsumerSaver | null = null;
  #copies: CopyWatch | null = null;

  constructor(deps: TieringDeps) {
    const { tier, stream, storage } = deps;
    this.#deps = deps;
    this.#guard =
      storage && new EvictionGuard({ stream, tier, storage, uploader: () => this.#uploader });
    this.#spaceCheck = stream.timers.every(spaceCheckMillis, () => {
      this.#checkSpace();
      this.#consumers?.tick();
      this.#copies?.tick();
      // The uploader replaces the objects that readers have found damaged.
      if (this.#uploader !== null && tier.reads.damaged.length > 0) {
        this.#uploader.checkSoon();
      }
    });
    deps.budget?.setStored(tier.remoteBytes);
    tier.onChanged = stream.guarded(() => {
      deps.budget?.setStored(tier.remoteBytes);
      deps.onLocalBytes();
      this.#uploader?.tierChanged();
      this.#checkErasures();
      this.#onFollowed?.();
    });
    tier.onErased = (sequence): void => this.#uploader?.keeper?.erased(sequence);
    tier.beforeEviction = (below, proceed): void => this.#beforeEviction(below, proceed);
  }

  /**
   * False if tiered storage is disabled and the bucket has no message. An upload may overtake the
   * update that disables it, and the leader keeps unused objects for `deletion_delay`.
   */
  get isInUse(): boolean {
    const isUploading = (this.#uploader?.attempt ?? null) !== null;
    const objects = this.#deps.tier.objects.length + (this.#uploader?.keeper?.retiredObjects ?? 0);
    return this.#config !== null || objects > 0 || isUploading;
  }

  /** Whether this server uploads for the stream, and the bucket may be why its attempts fail. */
  get isFailing(): boolean {
    const uploader = this.#uploader;
    return Boolean(uploader?.keeper && uploader.problem !== null && !uploader.isAtLimit);
  }

  configure(config: TierConfig | null): void {
    this.#config = config;
    this.#setLimits(config && { ...config, maxLocalBytes: this.#maxLocalBytes(config) });
  }

  /** Starts uploading, unless this server already does. */
  start(isDiverged = false): void {
    const { stream, storage, longWork } = this.#deps;
    const support = this.#uploader === null ? stream.events.onUploading?.() : undefined;
    if (storage !== null && support !== undefined) {
      const { consumers, archives } = support;
      this.#copies = new CopyWatch(stream, archives);
      this.#consumers = new ConsumerSaver({
        stream,
        storage,
        longWork,
        consumers,
        published: () => this.#uploader?.keeper?.published ?? null,
      });
    }
    if (storage !== null) {
      this.#uploader ??= new Uploader({
        ...this.#deps,
        storage,
        config: () => this.#limits,
        counts: this.#counts,
        isDiverged,
        onProgress: () => this.#checkErasures(),
        onPublished: () => this.#guard?.wake(),
        onUnused: () => this.stop(),
        onDiverged: (reason) => {
          stream.log.warn(
            `JetStream stream '${stream.account} > ${stream.name}': ${reason}, so it continues as a new copy`,
          );
          this.stop();
          this.start(true);
        },
      });
    }
  }

  stop(): void {
    if (this.#deps.stream.isReplicated) {
      void this.#uploader?.keeper?.announceStop();
    }
    for (const part of [this.#uploader, this.#consumers, this.#copies]) {
      part?.[Symbol.dispose]();
    }
    [this.#uploader, this.#consumers, this.#copies] = [null, null, null];
    for (const { conclude } of this.#erasures) {
      conclude(false);
    }
  }

  [Symbol.dispose](): void {
    this.#spaceCheck[Symbol.dispose]();
    this.#guard?.[Symbol.dispose]();
  }

  /** Called on the leader when a follower is about to stop. */
  uploadNow(): void {
    this.#uploader?.uploadNow();
  }

  /**
   * Brings the bucket up to date with the leader's present messages and consumers. Resolves to
   * null, or to the reason for a failure.
   */
  async flush(): Promise<string | null> {
    const { store } = this.#deps.stream;
    const { lastSequence } = store.state;
    const uploader = this.#uploader;
    await uploader?.finish();
    await this.#consumers?.flush();
    const root = uploader === this.#uploader ? uploader?.keeper?.published : null;
    const isComplete = root && store.nextPresent(root.summary.lastSequence + 1) > lastSequence;
    return this.status.problem ?? (isComplete ? null : "the upload was interrupted; try again");
  }

  /**
   * Called before the server stops. Resolves when the backlog is uploaded or cannot be. Returns
   * null if there is nothing to wait for.
   */
  finishUploads(): Promise<void> | null {
    const { stream, tier, storage } = this.#deps;
    if (this.#uploader !== null) {
      // The next leader of a replicated stream uploads what arrives from now on.
      if (!stream.isReplicated) {
        stream.ingest.listenTo(stream.accountClient, []);
      }
      const uploaded = this.#uploader.finish()?.then(() => this.#consumers?.flush());
      return uploaded?.then(() => this.#uploader?.keeper?.announceStop()) ?? null;
    }
    const { lastSequence } = stream.store.state;
    const isUploaded = (): boolean =>
      stream.store.nextPresent(tier.uploadedSequence + 1) > lastSequence;
    const isTiered = storage !== null && this.#config !== null && tier.archive !== null;
    if (!isTiered || isUploaded() || tier.peers?.requestUpload() !== true) {
      return null;
    }
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = stream.timers.after(maxFollowerWaitMillis, resolve);
    this.#onFollowed = (): void => (isUploaded() ? resolve() : undefined);
    return promise.then(() => timer[Symbol.dispose]());
  }

  /** Called on the leader in every turn in which changes became durable. */
  changed(): void {
    this.#uploader?.checkSoon();
  }

  get status(): TierStatus {
    const { stream, tier, storage } = this.#deps;
    const { messages, bytes, firstTimeMicros } =
      this.#config === null ? noBacklog : backlogOf(stream.store, tier);
    const ageMillis = stream.clock.wallMillis() - firstTimeMicros / microsPerMilli;
    const keeper = this.#uploader?.keeper;
    const unconfigured = storage === null ? "this server has no tiered_storage block" : null;
    return {
      ...this.#counts,
      isUploading: this.#uploader !== null,
      localBytes: tier.localBytes,
      indexBytes: tier.indexBytes,
      remoteBytes: tier.remoteBytes,
      objects: tier.objects.length,
      uploadedSequence: tier.uploadedSequence,
      lagMessages: messages,
      lagBytes: bytes,
      lagMillis: firstTimeMicros === 0 ? 0 : Math.max(0, Math.round(ageMillis)),
      pendingErasures: tier.pendingErasures.countBetween(0, tier.uploadedSequence),
      problem: unconfigured ?? this.#uploader?.problem ?? this.#consumers?.problem ?? null,
      isAtLimit: this.#uploader?.isAtLimit ?? false,
      otherCopies: this.#copies?.found ?? [],
      pendingDeletions: keeper?.pendingDeletions ?? 0,
      retiredObjects: keeper?.retiredObjects ?? 0,
      deletionProblem: keeper?.refusal ?? null,
      reads: { ...tier.reads, damaged: this.#uploader?.check.damaged ?? tier.reads.damaged },
    };
  }

  /**
   * Reports whether a message that was just erased is gone from the bucket. After false, the
   * erasure continues in the background.
   */
  whenErased(sequence: number, onDone: (isErased: boolean) => void): void {
    const { stream, tier } = this.#deps;
    const uploader = this.#uploader;
    if (tier.archive === null || (uploader !== null && sequence > uploader.exposedSequence)) {
      onDone(true);
      return;
    }
    const conclude = (isErased: boolean): void => {
      timer[Symbol.dispose]();
      if (this.#erasures.delete(erasure)) {
        onDone(isErased);
      }
    };
    const timer = stream.timers.after(uploader === null ? 0 : maxErasureWaitMillis, () =>
      conclude(false),
    );
    const erasure = { sequence, attempt: uploader?.attempt ?? null, conclude, isFlushing: false };
    this.#erasures.add(erasure);
    uploader?.checkSoon();
    this.#checkErasures();
  }

  #setLimits(limits: TierConfig | null): void {
    const { storage, tier } = this.#deps;
    this.#limits = limits;
    if (storage !== null) {
      tier.retain(limits?.maxLocalBytes ?? 0, limits?.maxLocalAgeMicros ?? 0);
    }
    this.#uploader?.checkSoon();
  }

  /** Returns 0 if there is no limit. */
  #maxLocalBytes({ maxLocalBytes }: TierConfig): number {
    const { tier, room } = this.#deps;
    const allowed = Math.max(1, Math.floor((tier.localBytes + room()) * maxLocalShare));
    return Number.isFinite(allowed) ? Math.min(allowed, maxLocalBytes || allowed) : maxLocalBytes;
  }

  #checkSpace(): void {
    if (this.#config !== null && this.#limits !== null) {
      const former = this.#limits.maxLocalBytes;
      const maxLocalBytes = this.#maxLocalBytes(this.#config);
      const isConfigured = maxLocalBytes === this.#config.maxLocalBytes;
      if (Math.abs(maxLocalBytes - former) > (isConfigured ? 0 : former * minSpaceChange)) {
        this.#setLimits({ ...this.#config, maxLocalBytes });
      }
    }
  }

  #checkErasures(): void {
    const { tier } = this.#deps;
    const uploader = this.#uploader;
    for (const erasure of this.#erasures) {
      const { sequence, attempt } = erasure;
      const isInObject =
        (attempt !== null && attempt === uploader?.attempt) ||
        (sequence <= tier.uploadedSequence && tier.pendingErasures.has(sequence));
      if (!(isInObject || erasure.isFlushing) && uploader?.keeper) {
        erasure.isFlushing = true;
        void uploader.keeper.flush().then(erasure.conclude);
      }
    }
  }

  /**
   * A restart reads message IDs and source positions from the headers of local messages, and from
   * journals for the rest.
   */
  #beforeEviction(below: number, proceed: () => void): void {
    const { stream } = this.#deps;
    if (this.#canOpenObjects()) {
      this.#guard?.whenSafe(below, () =>
        keepUploadedIds(stream, () =>
          stream.origins.whenDurable(() => stream.store.whenSynced(proceed)),
        ),
      );
    }
  }

  /**
   * A replica whose server has another encryption key than the uploader's must keep its own copy.
   */
  #canOpenObjects(): boolean {
    const { stream, tier, storage } = this.#deps;
    try {
      return tier.archive !== null && storage?.sealerOf(tier.archive, "none") !== undefined;
    } catch (failure) {
      if (!(failure instanceof SealError)) {
        throw failure;
      }
      stream.log.error(
        `JetStream stream '${stream.account} > ${stream.name}': uploaded messages stay on the local disk, because this server's key cannot decrypt them; all servers need the same key`,
      );
      return false;
    }
  }
}

/**
 * Saves the IDs of the uploaded messages that are still in the duplicate window, and of the last
 * message if that is uploaded.
 */
export function keepUploadedIds({ store, ids }: StreamCore, onDone: () => void): void {
  const uploaded = store.tier?.uploadedSequence ?? 0;
  const lastId = uploaded === store.state.lastSequence ? ids.lastId.text : "";
  if (ids.gone === null) {
    onDone();
  } else {
    ids.gone.keepUploaded(uploaded, lastId, onDone);
  }
}
