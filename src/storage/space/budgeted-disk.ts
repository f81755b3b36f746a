// Wraps a store's disk so that its writes count towards the disk budget. A change that finds the
// volume or its quota full gets space from the reserve and is repeated. A failed sync is never
// repeated, because the kernel may have dropped its data.

import { lengthOfAll } from "../../base/lists.ts";
import { DiskError } from "../../base/server-error.ts";
import type {
  AppendFile,
  Disk,
  DiskFile,
  DiskQueue,
  DiskSpace,
  FileAccess,
  FileLock,
  OnSynced,
} from "../../ports/disk.ts";
import type { DiskBudget } from "./disk-budget.ts";

export class BudgetedDisk implements Disk {
  readonly syncsReachDisk: boolean;
  readonly maxOpenFiles: number;
  readonly #disk: Disk;
  readonly #budgetOf: (path: string) => DiskBudget;

  constructor(disk: Disk, budgetOf: (path: string) => DiskBudget) {
    this.syncsReachDisk = disk.syncsReachDisk;
    this.maxOpenFiles = disk.maxOpenFiles;
    this.#disk = disk;
    this.#budgetOf = budgetOf;
  }

  get queue(): DiskQueue | undefined {
    return this.#disk.queue;
  }

  openFile(path: string, access: FileAccess): DiskFile {
    const budget = this.#budgetOf(path);
    const file = withReserve(budget, () => this.#disk.openFile(path, access));
    return new BudgetedFile(file, budget);
  }

  writeText(path: string, text: string, mode?: number): void {
    withReserve(this.#budgetOf(path), () => this.#disk.writeText(path, text, mode));
  }

  remove(path: string): void {
    withReserve(this.#budgetOf(path), () => this.#disk.remove(path));
  }

  rename(from: string, to: string): void {
    withReserve(this.#budgetOf(from), () => this.#disk.rename(from, to));
  }

  makeDirectory(path: string): void {
    withReserve(this.#budgetOf(path), () => this.#disk.makeDirectory(path));
  }

  lock(path: string): FileLock {
    return withReserve(this.#budgetOf(path), () => this.#disk.lock(path));
  }

  // --- operations that are only passed on

  shareFiles(kept: number, giveUp: () => boolean): Disposable {
    return this.#disk.shareFiles(kept, giveUp);
  }

  readText(path: string): string {
    return this.#disk.readText(path);
  }

  readBytes(path: string): Uint8Array {
    return this.#disk.readBytes(path);
  }

  append(path: string): AppendFile {
    return this.#disk.append(path);
  }

  exists(path: string): boolean {
    return this.#disk.exists(path);
  }

  isDirectory(path: string): boolean {
    return this.#disk.isDirectory(path);
  }

  size(path: string): number {
    return this.#disk.size(path);
  }

  list(path: string): readonly string[] {
    return this.#disk.list(path);
  }

  resolveFrom(first: string, second: string): string {
    return this.#disk.resolveFrom(first, second);
  }

  absolute(path: string): string {
    return this.#disk.absolute(path);
  }

  prefetch(path: string, position: number, length: number, onDone: () => void): void {
    this.#disk.prefetch(path, position, length, onDone);
  }

  syncDirectory(path: string, onDone: OnSynced): void {
    this.#disk.syncDirectory(path, onDone);
  }

  syncDirectoryNow(path: string): void {
    this.#disk.syncDirectoryNow(path);
  }

  syncVolumeNow(path: string): void {
    this.#disk.syncVolumeNow(path);
  }

  removeDirectory(path: string): void {
    this.#disk.removeDirectory(path);
  }

  removeInBackground(path: string, onDone: (failure: DiskError | null) => void): void {
    this.#disk.removeInBackground(path, onDone);
  }

  space(path: string): DiskSpace {
    return this.#disk.space(path);
  }

  measureSpace(path: string, onDone: (space: DiskSpace | null) => void): void {
    this.#disk.measureSpace(path, onDone);
  }

  volumeOf(path: string): number {
    return this.#disk.volumeOf(path);
  }

  alignedBytes(length: number): Uint8Array {
    return this.#disk.alignedBytes(length);
  }
}

class BudgetedFile implements DiskFile {
  readonly path: string;
  readonly #file: DiskFile;
  readonly #budget: DiskBudget;

  constructor(file: DiskFile, budget: DiskBudget) {
    this.path = file.path;
    this.#file = file;
    this.#budget = budget;
  }

  write(bytes: Uint8Array, start: number, length: number, position: number): void {
    try {
      this.#file.write(bytes, start, length, position);
    } catch (failure) {
      this.#writeAgain(failure, [bytes.subarray(start, start + length)], position);
    }
    this.#budget.wrote(length);
  }

  writeAll(parts: readonly Uint8Array[], position: number): void {
    try {
      this.#file.writeAll(parts, position);
    } catch (failure) {
      this.#writeAgain(failure, parts, position);
    }
    this.#budget.wrote(lengthOfAll(parts));
  }

  #writeAgain(failure: unknown, parts: readonly Uint8Array[], position: number): void {
    releaseOrThrow(this.#budget, failure, 0);
    withReserve(this.#budget, () => this.#file.writeAll(parts, position));
  }

  truncate(length: number): void {
    withReserve(this.#budget, () => this.#file.truncate(length));
  }

  size(): number {
    return this.#file.size();
  }

  read(into: Uint8Array, start: number, length: number, position: number): number {
    return this.#file.read(into, start, length, position);
  }

  readCached(into: Uint8Array, start: number, length: number, position: number): number {
    return this.#file.readCached(into, start, length, position);
  }

  load(position: number, length: number, aheadBytes: number, onDone: () => void): void {
    this.#file.load(position, length, aheadBytes, onDone);
  }

  sync(onDone: OnSynced): void {
    this.#file.sync(onDone);
  }

  syncNow(): void {
    this.#file.syncNow();
  }

  canOverwrite(): boolean | null {
    return this.#file.canOverwrite();
  }

  overwrite(bytes: Uint8Array, length: number, position: number, onDone: OnSynced): void {
    this.#file.overwrite(bytes, length, position, onDone);
  }

  [Symbol.dispose](): void {
    this.#file[Symbol.dispose]();
  }
}

/** Each attempt releases twice as much, so the reserve is used up after a few. */
function withReserve<T>(budget: DiskBudget, change: () => T): T {
  for (let attempt = 0; ; attempt++) {
    try {
      return change();
    } catch (failure) {
      releaseOrThrow(budget, failure, attempt);
    }
  }
}

function releaseOrThrow(budget: DiskBudget, failure: unknown, attempt: number): void {
  const code = failure instanceof DiskError ? failure.code : "";
  if (!((code === "ENOSPC" || code === "EDQUOT") && budget.release(attempt, code === "ENOSPC"))) {
    throw failure;
  }
}
