// Syncs a file as soon as the limit on concurrent syncs allows. An instance runs one sync at a time
// and can be used again, so a log that syncs in every turn creates no callbacks.

import { required } from "../../base/assert.ts";
import { ServerError } from "../../base/server-error.ts";
import type { DiskFile, OnSynced } from "../../ports/disk.ts";
import type { OpenFiles } from "./open-files.ts";
import type { SyncGate } from "./sync-gate.ts";

export interface FileSyncDeps<Cause> {
  readonly gate: SyncGate;
  readonly files: OpenFiles;
  /** A sync that is no longer wanted when its turn comes ends without an error. */
  readonly isWanted: (path: string) => boolean;
  /** May be called before `start` returns. */
  readonly onDone: (cause: Cause, failure: string | null) => void;
}

export class FileSync<Cause extends object> {
  readonly #deps: FileSyncDeps<Cause>;
  #path = "";
  #cause: Cause | null = null;
  #pinned: DiskFile | null = null;

  constructor(deps: FileSyncDeps<Cause>) {
    this.#deps = deps;
  }

  /** Passes `cause` to `onDone`. While this instance is busy, a temporary one runs the sync. */
  start(path: string, cause: Cause): void {
    if (this.#cause !== null) {
      new FileSync(this.#deps).start(path, cause);
      return;
    }
    this.#path = path;
    this.#cause = cause;
    this.#deps.gate.enter(this.#begin);
  }

  readonly #begin = (): void => {
    if (!this.#deps.isWanted(this.#path)) {
      this.#onEnded(null);
      return;
    }
    try {
      this.#pinned = this.#deps.files.pin(this.#path);
      this.#pinned.sync(this.#onEnded);
    } catch (failure) {
      if (!(failure instanceof ServerError)) {
        throw failure;
      }
      this.#onEnded(failure);
    }
  };

  readonly #onEnded: OnSynced = (failure) => {
    const { gate, files, onDone } = this.#deps;
    const cause = required(this.#cause, "a sync has ended twice");
    if (this.#pinned !== null) {
      files.unpin(this.#pinned);
    }
    this.#pinned = null;
    this.#cause = null;
    gate.leave();
    onDone(cause, failure?.message ?? null);
  };
}
