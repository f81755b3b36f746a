// Declares what the backup commands need from their environment, and how they report to the user.

import { type DiskError, ServerError } from "../base/server-error.ts";
import type { Host } from "../ports/host.ts";

export interface BackupDeps
  extends Pick<
    Host,
    "clock" | "timers" | "random" | "disk" | "compression" | "newSha256" | "xxh64"
  > {
  /** Reports something that does not make the command fail. */
  warn(text: string): void;
  /** Called often during long work. The receiver decides which calls to show. */
  progress(activity: string, bytes: number): void;
}

export function backupError(message: string): ServerError {
  return new ServerError("backup", message);
}

/** A file of the backup directory is missing, unreadable or corrupt. */
export class DamagedFileError extends ServerError {
  /** Relative to the directory. */
  readonly file: string;
  readonly reason: string;

  constructor(file: string, reason: string) {
    super("backup", `${file} is damaged: ${reason}`);
    this.file = file;
    this.reason = reason;
  }
}

export function unreadableFile(file: string, { code, message }: DiskError): DamagedFileError {
  return new DamagedFileError(file, code === "ENOENT" ? "it is missing" : message);
}
