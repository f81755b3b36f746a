// Presents a file store's tier to the stream. Most stores never get one, so its parts are created
// only with the first change.

import { SequenceSet } from "../../../base/sequence-set.ts";
import { failureOf } from "../../../base/server-error.ts";
import type { SequenceView } from "../../store/store-integrity.ts";
import type {
  Archive,
  RemoteObject,
  RemoteReadStatus,
  StoreTier,
  TierChange,
  TierPeers,
} from "../../store/store-tier.ts";
import { UnreadableError } from "../../store/unreadable.ts";
import { FileTier, type FileTierDeps } from "./file-tier.ts";
import { newTier, type OpenedTier } from "./tier-recovery.ts";

const noObjects: readonly RemoteObject[] = [];
const noSequences: SequenceView = new SequenceSet();
const noReads: RemoteReadStatus = {
  downloads: 0,
  downloadedBytes: 0,
  failedDownloads: 0,
  error: null,
  damaged: [],
};

function ignore(): void {
  // The stream has not set a listener.
}

function proceedAtOnce(_below: number, proceed: () => void): void {
  proceed();
}

function alwaysCurrent(): boolean {
  return true;
}

export class LazyTier implements StoreTier {
  onChanged: () => void = ignore;
  onErased: (sequence: number) => void = ignore;
  peers: TierPeers | null = null;
  beforeEviction: (below: number, proceed: () => void) => void = proceedAtOnce;
  isCurrentAt: (millis: number) => boolean = alwaysCurrent;
  readonly pendingErasures: SequenceSet;
  /** Null while the store has no tier. */
  active: FileTier | null;
  readonly #deps: FileTierDeps;
  #maxLocalBytes = 0;
  #maxLocalAgeMicros = 0;

  constructor(deps: FileTierDeps, opened: OpenedTier | null) {
    this.#deps = deps;
    this.pendingErasures = opened?.saved?.pendingErasures ?? new SequenceSet();
    this.active = opened && new FileTier(deps, opened, this);
  }

  get archive(): Archive | null {
    return this.active?.remote.archive ?? null;
  }

  get keyProblem(): string | null {
    return this.active?.keyProblem ?? null;
  }

  get objects(): readonly RemoteObject[] {
    return this.active?.objects ?? noObjects;
  }

  get uploadedSequence(): number {
    return this.active === null ? 0 : this.active.remote.uploadedSequence;
  }

  get firstLocalSequence(): number {
    return this.active === null ? 0 : this.active.remote.firstLocalSequence;
  }

  get firstStoredSequence(): number {
    return this.#deps.log.list.segments[0]?.firstSequence ?? this.firstLocalSequence;
  }

  get localBytes(): number {
    return this.active?.localBytes ?? this.#deps.index.state.bytes;
  }

  get indexBytes(): number {
    return this.active === null ? 0 : this.active.remote.indexes.directory.bytes;
  }

  get pendingBytes(): number {
    return this.active?.pendingBytes ?? this.#deps.index.state.bytes;
  }

  get remoteBytes(): number {
    return this.active?.remoteBytes ?? 0;
  }

  get lastErasedSequence(): number {
    return this.active?.lastErasedSequence ?? 0;
  }

  get reads(): RemoteReadStatus {
    return this.active?.reader.status ?? noReads;
  }

  apply(change: TierChange): void {
    if (change.change === "epoch") {
      this.#forChange()?.setArchive(change.archive);
    } else if (change.epoch === this.archive?.epoch) {
      this.#forChange()?.add(change.object, change.index, noSequences);
    }
  }

  adopt(object: RemoteObject, index: Uint8Array, removed: SequenceView): void {
    this.#forChange()?.adopt(object, index, removed);
  }

  assumeErased(sequence: number): void {
    this.active?.assumeErased(sequence);
  }

  indexOf(object: RemoteObject): Uint8Array {
    const remote = this.active?.remote;
    if (remote?.objectFrom(object.firstSequence)?.name !== object.name) {
      throw new UnreadableError(`object ${object.name} is no longer part of the stream`);
    }
    return remote.indexes.get(object).bytes;
  }

  retain(maxLocalBytes: number, maxLocalAgeMicros: number): void {
    this.#maxLocalBytes = maxLocalBytes;
    this.#maxLocalAgeMicros = maxLocalAgeMicros;
    this.active?.retention.setLimits(maxLocalBytes, maxLocalAgeMicros);
  }

  /** Returns null if the store has failed. */
  #forChange(): FileTier | null {
    const { log, context } = this.#deps;
    if (this.active === null && log.failure === null) {
      const failure = failureOf(() => {
        this.active = new FileTier(this.#deps, newTier(context), this);
        this.active.start(0, false);
        this.retain(this.#maxLocalBytes, this.#maxLocalAgeMicros);
      });
      if (failure !== null) {
        log.fail(failure.message);
      }
    }
    return log.failure === null ? this.active : null;
  }
}
