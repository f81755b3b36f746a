// Restarts JetStream when its full disk has space again. JetStream serves what it can until then.
// No failed write or sync is retried: the restart recovers the files as after a crash, and rewrites
// what may be unsynced.

import { failureOf } from "../base/server-error.ts";
import {
  type Engine,
  hasSpaceAfter,
  type KeptStream,
  SpaceWatch,
} from "../jetstream/public/engine.ts";
import type { Disk, DiskSpace } from "../ports/disk.ts";
import type { Host } from "../ports/host.ts";
import type { DiskProgress } from "../storage/file/disk-progress.ts";
import type { StoreVolumes } from "../storage/space/store-volumes.ts";
import type { StoreDirectory } from "./jetstream-directory.ts";

const maxProbeWaitMillis = 100;

export interface FullDiskRestartDeps {
  readonly host: Host;
  readonly directory: StoreDirectory;
  readonly progress: DiskProgress;
  /** Null while JetStream does not run. */
  engine(): Engine | null;
  /** The engine's view of the disk. */
  disk(): Disk;
  volumes(): StoreVolumes | undefined;
  isEnabled(): boolean;
  /** Whether the engine is stopping. */
  isStopping(): boolean;
  /** Whether the server is in lame duck mode or shutting down. */
  isLeaving(): boolean;
  /** Stops the engine, and calls back when its stores are closed. */
  stop(onStopped: () => void): void;
  /** Throws JetStreamError. */
  start(): void;
  /** Releases what a failed start has opened. */
  undoStart(): void;
  onChanged(): void;
}

export class FullDiskRestart {
  readonly #deps: FullDiskRestartDeps;
  readonly #spaceWatch: SpaceWatch;
  /** Set once the running engine has had a failure for lack of space. */
  #awaitsSpace = false;
  #formerMaxStore = 0;
  #pausedPeer: string | null = null;
  #kept: Set<KeptStream> | undefined;

  constructor(deps: FullDiskRestartDeps) {
    const { host, directory } = deps;
    this.#deps = deps;
    this.#spaceWatch = new SpaceWatch(host, {
      measure: (onDone) => host.disk.measureSpace(directory.path, onDone),
      releaseReserve: () => {
        const volume = deps.volumes()?.main;
        const bytes = volume?.preallocatedBytes ?? 0;
        return bytes > 0 && volume?.release(Number.POSITIVE_INFINITY) ? bytes : 0;
      },
    });
  }

  /**
   * The default storage limit before a full disk. Computed again, it could be below the streams'
   * size.
   */
  get formerMaxStore(): number {
    return this.#formerMaxStore;
  }

  /** The peer ID of the engine that was stopped, until the next one has started. */
  get pausedPeer(): string | null {
    return this.#pausedPeer;
  }

  /** Keeps the memory streams during the restart, until recovery is complete. */
  get kept(): Set<KeptStream> | undefined {
    return this.#kept;
  }

  /** The last measurement since the wait for space began. */
  get space(): DiskSpace | null {
    return this.#spaceWatch.space;
  }

  onStarting(): void {
    this.#spaceWatch.cancel();
    this.#awaitsSpace = false;
  }

  onStarted(): void {
    this.#pausedPeer = null;
  }

  /** Call this when the memory streams are recovered, or JetStream is disabled. */
  dropKept(): void {
    this.#kept = undefined;
  }

  cancel(): void {
    this.#spaceWatch.cancel();
  }

  /** A private directory prevents the restart, which would delete it. */
  onOutOfStorage(): void {
    const deps = this.#deps;
    const engine = deps.engine();
    if (engine === null || this.#awaitsSpace || deps.directory.isPrivate || !this.#runs(engine)) {
      return;
    }
    this.#awaitsSpace = true;
    this.#spaceWatch.wait(
      () => this.#isDue(engine),
      () => {
        this.#formerMaxStore = engine.settings.maxStore;
        this.#pausedPeer = engine.cluster?.identity.peer ?? null;
        this.#kept ??= new Set();
        deps.stop(() => this.#resume());
      },
    );
  }

  #runs(engine: Engine): boolean {
    const deps = this.#deps;
    return deps.engine() === engine && !deps.isStopping() && !deps.isLeaving();
  }

  #isDue(engine: Engine): boolean {
    const deps = this.#deps;
    const { queue } = deps.disk();
    const reason = queue?.failure?.message ?? engine.spaceFailure;
    const hasSpace =
      reason !== null &&
      this.#runs(engine) &&
      !engine.postponesRestart &&
      // The probe would block on a disk that has stalled.
      deps.progress.waitMillis < maxProbeWaitMillis &&
      this.#spaceWatch.hasSpace() &&
      hasSpaceAfter(deps.host.disk, deps.directory.path, reason, deps.volumes());
    // After a failure of the queue the journal cannot reopen, so no peer could copy this server's
    // replicas.
    return engine.mayRestart(hasSpace) || (hasSpace && Boolean(queue?.failure));
  }

  #resume(): void {
    const deps = this.#deps;
    if (!deps.isEnabled() || deps.isLeaving() || deps.engine() !== null) {
      return;
    }
    deps.host.log.notice("Restarting JetStream, because its disk has space again");
    const failure = failureOf(() => deps.start());
    if (failure !== null) {
      deps.host.log.error(`${failure.message}: trying again`);
      deps.undoStart();
      this.#tryAgain();
    }
    deps.onChanged();
  }

  #tryAgain(): void {
    const deps = this.#deps;
    if (!deps.isLeaving()) {
      this.#spaceWatch.wait(
        () => !deps.isStopping() && !deps.isLeaving(),
        () => this.#resume(),
      );
    }
  }
}
