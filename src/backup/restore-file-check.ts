// Checks the files that a restore needs, before it creates a stream. A copy of the directory that
// overlapped a `create` can have a manifest without its packs.

import { backupError, DamagedFileError } from "./backup-deps.ts";
import type { BackupDirectory, Point } from "./backup-directory.ts";
import { type Blob, blobKey, blobsOf, type Manifest, type SavedStream } from "./manifest.ts";
import { earlierPointAdvice } from "./point-choice.ts";

export class RestoreFileCheck {
  readonly #directory: BackupDirectory;
  readonly #point: Point;
  /** By `blobKey`, because points share most of their blobs. Null for an intact one. */
  readonly #results: Map<string, DamagedFileError | null> = new Map();
  #bytes = 0;

  constructor(directory: BackupDirectory, point: Point) {
    this.#directory = directory;
    this.#point = point;
  }

  /** Throws ServerError. */
  readManifest(): Manifest {
    const manifest = this.#directory.tryRead(this.#point);
    if (manifest instanceof DamagedFileError) {
      const advice = earlierPointAdvice(this.#directory, this.#point, ({ streams }) =>
        this.#areIntact(streams),
      );
      throw backupError(`nothing was restored, because ${manifest.message}${advice}`);
    }
    return manifest;
  }

  /**
   * Throws ServerError if a stream is damaged, unless no earlier point could take its place. The
   * restore then continues with the other streams.
   */
  requireBestPoint(streams: readonly SavedStream[]): void {
    const damaged = streams.filter((saved) => this.damageOf(saved) !== null);
    const [first] = damaged;
    if (first === undefined) {
      return;
    }
    const names = new Set(streams.map(({ name }) => name));
    const advice = earlierPointAdvice(this.#directory, this.#point, (earlier) => {
      const wanted = earlier.streams.filter(({ name }) => names.has(name));
      return wanted.length > 0 && this.#areIntact(wanted);
    });
    if (advice !== "") {
      const affected = damaged.map(({ name }) => name).join(", ");
      throw backupError(
        `nothing was restored, because ${this.damageOf(first)?.message}. The point is incomplete for ${affected}${advice}`,
      );
    }
  }

  /** Returns the first damaged file that the stream needs, or null. */
  damageOf(saved: SavedStream): DamagedFileError | null {
    for (const blob of blobsOf(saved)) {
      const damage = this.#results.getOrInsertComputed(blobKey(blob), () => this.#check(blob));
      if (damage !== null) {
        return damage;
      }
    }
    return null;
  }

  #areIntact(streams: readonly SavedStream[]): boolean {
    return streams.every((saved) => this.damageOf(saved) === null);
  }

  #check(blob: Blob): DamagedFileError | null {
    const { packs, deps } = this.#directory;
    try {
      this.#bytes += packs.readFrame(blob).length;
    } catch (failure) {
      if (failure instanceof DamagedFileError) {
        return failure;
      }
      throw failure;
    }
    deps.progress("checking the files", this.#bytes);
    return null;
  }
}
