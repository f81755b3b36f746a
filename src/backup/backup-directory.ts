// Opens a backup directory, and lists, reads and writes its points. A point exists once its
// manifest has its final name, which happens after everything that it refers to is durable.
// Commands that only read take no lock, so they work during a backup and on a read-only copy.

import { utf8Text } from "../base/bytes.ts";
import { DiskError, failureOf } from "../base/server-error.ts";
import { utf8Bytes } from "../base/text.ts";
import { bigNanosPerMilli } from "../base/time-units.ts";
import { goTime } from "../formats/go-time.ts";
import { parseJsonObject } from "../formats/json-fields.ts";
import { type BackupDeps, backupError, DamagedFileError, unreadableFile } from "./backup-deps.ts";
import { blobsOf, formatVersion, type Manifest, manifestOf } from "./manifest.ts";
import { Packs, packFileOf } from "./packs.ts";

/** The serial number, the time in milliseconds, and the SHA-256 of the file. */
const manifestName = /^(\d{8,15})-(\d{1,15})-([0-9a-f]{64})\.point$/;
const serialDigits = 8;
const temporaryManifest = "points/new.tmp";
const privateDirectoryMode = 0o700;

export interface Point {
  /** Orders the points, even if the clock was set back. */
  readonly serial: number;
  /** When the last stream had been read. */
  readonly timeMillis: number;
  /** Relative to the directory. */
  readonly file: string;
}

export function timeText({ timeMillis }: Pick<Point, "timeMillis">): string {
  return goTime(BigInt(timeMillis) * bigNanosPerMilli);
}

export class BackupDirectory implements Disposable {
  readonly deps: BackupDeps;
  readonly root: string;
  readonly packs: Packs;
  readonly #resources: DisposableStack;

  /** "create" creates a missing directory. Throws ServerError. */
  constructor(deps: BackupDeps, root: string, access: "read" | "update" | "create") {
    const { disk } = deps;
    this.deps = deps;
    this.root = root;
    this.packs = new Packs(deps, root);
    if (access !== "create" && !disk.exists(`${root}/points`)) {
      throw backupError(`${root} is not a backup directory`);
    }
    using resources = new DisposableStack();
    if (access !== "read") {
      disk.makeDirectory(`${root}/points`, privateDirectoryMode);
      disk.makeDirectory(`${root}/packs`, privateDirectoryMode);
      resources.use(this.#lock());
      resources.use(this.packs);
      this.packs.removeUnfinished();
    }
    if (access === "create" && this.files().length === 0) {
      disk.syncDirectoryNow(root);
      // The parent may not be readable.
      failureOf(() => disk.syncDirectoryNow(disk.absolute(`${root}/..`)));
    }
    this.#resources = resources.move();
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }

  #lock(): Disposable {
    try {
      const lock = this.deps.disk.lock(`${this.root}/lock`);
      if (!lock.isExclusive) {
        this.deps.warn(`${this.root} cannot be locked: never run two commands on it at once`);
      }
      return lock;
    } catch (failure) {
      throw failure instanceof DiskError && failure.code === "EWOULDBLOCK"
        ? backupError(`another command is changing ${this.root}`)
        : failure;
    }
  }

  /** All manifests, the oldest first. A prune can leave several of one point. */
  files(): readonly Point[] {
    return this.deps.disk
      .list(`${this.root}/points`)
      .flatMap((name) => {
        const [, serial, time] = manifestName.exec(name) ?? [];
        const point = { serial: Number(serial), timeMillis: Number(time), file: `points/${name}` };
        return serial === undefined ? [] : [point];
      })
      .sort((one, other) => one.serial - other.serial);
  }

  /** The oldest first. Each has the first of its `versions`. */
  points(): readonly Point[] {
    return this.versions().flatMap(([preferred]) => preferred ?? []);
  }

  /**
   * The manifests of each point, the oldest point first. Within a point, the newest manifest is
   * first, unless it lacks files, as on a remote that has not received them yet.
   */
  versions(): readonly (readonly Point[])[] {
    const ranked = (files: readonly Point[]): readonly Point[] =>
      files
        .map((point) => ({ point, rank: this.#rankOf(point) }))
        .sort((one, other) => other.rank - one.rank)
        .map(({ point }) => point);
    const groups = Map.groupBy(this.files(), ({ serial }) => serial);
    return [...groups.values()].map((files) => (files.length > 1 ? ranked(files) : files));
  }

  #rankOf(point: Point): number {
    const manifest = this.tryRead(point);
    if (manifest instanceof DamagedFileError) {
      return -2;
    }
    const hasFiles = manifest.streams.flatMap(blobsOf).every((blob) => this.packs.has(blob));
    return hasFiles ? manifest.rewritten_ms : -1;
  }

  /** Throws DamagedFileError, or ServerError for a manifest of a later release. */
  read({ file }: Point): Manifest {
    const bytes = this.#bytesOf(file);
    if (!file.endsWith(`-${this.#digestOf(bytes)}.point`)) {
      throw new DamagedFileError(file, "wrong checksum");
    }
    const content = this.deps.compression.unzstd(bytes);
    if (content === null) {
      throw new DamagedFileError(file, "it cannot be decompressed");
    }
    const parsed = parseJsonObject(utf8Text(content));
    const version = parsed.ok ? parsed.value["version"] : formatVersion;
    if (version !== formatVersion) {
      throw backupError(`${file} has format version ${version}, which needs a later release`);
    }
    const manifest = parsed.ok ? manifestOf(parsed.value) : null;
    if (manifest === null) {
      throw new DamagedFileError(file, "it is not a manifest");
    }
    return manifest;
  }

  /** Like `read`, but returns a DamagedFileError. */
  tryRead(point: Point): Manifest | DamagedFileError {
    try {
      return this.read(point);
    } catch (failure) {
      if (failure instanceof DamagedFileError) {
        return failure;
      }
      throw failure;
    }
  }

  /** The packs must be committed. */
  write({ serial, timeMillis }: Omit<Point, "file">, manifest: Manifest): Point {
    const { disk, compression } = this.deps;
    const absent = manifest.streams.flatMap(blobsOf).find((blob) => !this.packs.has(blob));
    if (absent !== undefined) {
      throw new DamagedFileError(packFileOf(absent.pack), "it is missing or truncated");
    }
    const text = JSON.stringify({ version: formatVersion, ...manifest });
    const bytes = compression.zstd(utf8Bytes(text));
    const temporary = `${this.root}/${temporaryManifest}`;
    {
      using file = disk.openFile(temporary, "create");
      file.write(bytes, 0, bytes.length, 0);
      file.syncNow();
    }
    const number = String(serial).padStart(serialDigits, "0");
    const file = `points/${number}-${timeMillis}-${this.#digestOf(bytes)}.point`;
    disk.rename(temporary, `${this.root}/${file}`);
    disk.syncDirectoryNow(`${this.root}/points`);
    return { serial, timeMillis, file };
  }

  /** The removal is durable on return, so the packs of these points can be removed next. */
  remove(points: readonly Point[]): void {
    for (const { file } of points) {
      this.deps.disk.remove(`${this.root}/${file}`);
    }
    this.deps.disk.syncDirectoryNow(`${this.root}/points`);
  }

  #bytesOf(file: string): Uint8Array {
    try {
      return this.deps.disk.readBytes(`${this.root}/${file}`);
    } catch (failure) {
      throw failure instanceof DiskError ? unreadableFile(file, failure) : failure;
    }
  }

  #digestOf(bytes: Uint8Array): string {
    const hasher = this.deps.newSha256();
    hasher.update(bytes);
    return hasher.digest().toHex();
  }
}
