// Records which saved messages were replayed into a work queue or an interest stream. Such a stream
// removes a finished copy, so a second run could not tell it from a message that is still missing.

import { SequenceSet } from "../base/sequence-set.ts";
import { DiskError } from "../base/server-error.ts";
import { utf8Bytes } from "../base/text.ts";
import type { AppendFile } from "../ports/disk.ts";
import { type BackupDeps, backupError } from "./backup-deps.ts";
import type { BackupDirectory } from "./backup-directory.ts";
import type { SavedStream } from "./manifest.ts";
import type { ReplayTarget } from "./replay-target.ts";

/** A run of sequences. The brackets reveal a line that was written in part. */
const runLine = /\[(\d{1,16}) (\d{1,16})\]/g;

export class ReplayRecord implements Disposable {
  readonly path: string;
  /** The sequences that earlier runs have replayed. */
  readonly earlier: SequenceSet = new SequenceSet();
  readonly #deps: BackupDeps;
  readonly #directory: string;
  #file: AppendFile | null = null;
  #isWritable = true;

  /** Throws ServerError if an existing record cannot be read. */
  constructor({ deps, root }: BackupDirectory, saved: SavedStream, target: ReplayTarget) {
    const stream = deps.xxh64(utf8Bytes(`${target.name} ${target.created}`)).toString(16);
    const chain = deps.xxh64(utf8Bytes(saved.chain)).toString(16);
    this.#deps = deps;
    this.#directory = `${root}/replays`;
    this.path = `${this.#directory}/${stream}-${chain}`;
    const text = deps.disk.exists(this.path) ? deps.disk.readText(this.path) : "";
    for (const [, first, last] of text.matchAll(runLine)) {
      if (!Number.isSafeInteger(Number(last))) {
        throw backupError(`${this.path} is damaged: delete it`);
      }
      this.earlier.addRange(Number(first), Number(last));
    }
  }

  [Symbol.dispose](): void {
    this.#file?.[Symbol.dispose]();
  }

  /** A read-only or full directory causes one warning, and does not stop the recovery. */
  add(sequences: SequenceSet): void {
    if (!this.#isWritable || sequences.size === 0) {
      return;
    }
    let text = "";
    sequences.eachRun((first, last) => {
      text += `[${first} ${last}]\n`;
      return true;
    });
    try {
      if (this.#file === null) {
        this.#deps.disk.makeDirectory(this.#directory);
        this.#file = this.#deps.disk.append(this.path);
      }
      this.#file.write(text);
    } catch (failure) {
      if (!(failure instanceof DiskError)) {
        throw failure;
      }
      this.#isWritable = false;
      this.#deps.warn(
        `cannot record this replay (${failure.message}): after the stream's duplicate window, a second run would repeat the jobs that were finished meanwhile`,
      );
    }
  }
}
