// Writes a log file and rotates it when it exceeds its size limit. Once the file is open, errors
// never stop the server: a line that cannot be written is dropped.

import { failureOf } from "../../base/server-error.ts";
import type { Clock } from "../../ports/clock.ts";
import type { AppendFile, Disk } from "../../ports/disk.ts";
import { system } from "../system/system.ts";

/**
 * Formats the log lines about rotation. The owner implements it, because it defines the line
 * format.
 */
export interface RotationNotes {
  rotated(backup: string): string;
  rotationFailed(reason: string): string;
  purged(name: string): string;
  purgeFailed(name: string, reason: string): string;
}

const backupPattern: RegExp = /^\d{4}\.\d\d\.\d\d\.\d\d\.\d\d\.\d\d\.\d{1,9}$/;

function twoDigits(value: number): string {
  return String(value).padStart(2, "0");
}

/**
 * Returns year.month.day.hour.minute.second.nanosecond in local time, so that backup names sort
 * chronologically.
 */
function backupSuffix(wallNanos: bigint): string {
  const date = new Date(Number(wallNanos / 1_000_000n));
  const parts = [date.getMonth() + 1, date.getDate(), date.getHours(), date.getMinutes()];
  const seconds = twoDigits(date.getSeconds());
  const nanos = String(wallNanos % 1_000_000_000n).padStart(9, "0");
  return `${date.getFullYear()}.${parts.map(twoDigits).join(".")}.${seconds}.${nanos}`;
}

export class LogFile implements Disposable {
  readonly path: string;
  readonly #disk: Disk;
  readonly #clock: Clock;
  readonly #notes: RotationNotes;
  #file: AppendFile;
  #sizeLimit = 0;
  #maxFiles = 0;
  /** After a failed rotation, the file size at which rotation is tried again. */
  #nextAttemptSize = 0;

  /** Throws DiskError when the file cannot be opened. */
  constructor(path: string, disk: Disk, clock: Clock, notes: RotationNotes) {
    this.path = path;
    this.#disk = disk;
    this.#clock = clock;
    this.#notes = notes;
    this.#file = disk.append(path);
  }

  limit(sizeLimit: number, maxFiles: number): void {
    this.#sizeLimit = sizeLimit;
    this.#maxFiles = maxFiles;
  }

  get isTooLarge(): boolean {
    return this.#sizeLimit > 0 && this.#file.size > this.#sizeLimit;
  }

  write(line: string): void {
    this.#append(line);
    if (this.isTooLarge && this.#file.size > this.#nextAttemptSize) {
      this.#rotate();
    }
  }

  #append(line: string): void {
    failureOf(() => this.#file.write(line));
  }

  /** Throws DiskError on failure, in which case the current file stays in use. */
  reopen(): void {
    const reopened = this.#disk.append(this.path);
    this.#file[Symbol.dispose]();
    this.#file = reopened;
  }

  [Symbol.dispose](): void {
    this.#file[Symbol.dispose]();
  }

  #rotate(): void {
    const backup = `${this.path}.${backupSuffix(this.#clock.wallNanos())}`;
    const failure = failureOf(() => {
      if (this.#disk.exists(this.path)) {
        this.#disk.rename(this.path, backup);
      }
      this.reopen();
    });
    this.#nextAttemptSize = failure === null ? 0 : this.#file.size * 2;
    if (failure !== null) {
      this.#append(this.#notes.rotationFailed(failure.message));
      return;
    }
    this.#append(this.#notes.rotated(backup));
    if (this.#maxFiles > 0) {
      failureOf(() => this.#purge());
    }
  }

  #purge(): void {
    const separatorAt = system.withSlashes(this.path).lastIndexOf("/");
    const directory = separatorAt < 0 ? "." : this.path.slice(0, separatorAt + 1);
    const stem = `${this.path.slice(separatorAt + 1)}.`;
    const backups = this.#disk
      .list(directory)
      .filter((name) => name.startsWith(stem) && backupPattern.test(name.slice(stem.length)));
    for (const name of backups.slice(0, Math.max(0, backups.length - this.#maxFiles + 1))) {
      try {
        this.#disk.remove(this.#disk.resolveFrom(this.path, name));
      } catch (failure) {
        this.#append(this.#notes.purgeFailed(name, String(failure)));
        return;
      }
      this.#append(this.#notes.purged(name));
    }
  }
}
