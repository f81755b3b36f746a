// Prints the results, warnings and progress of the `backup` command.

import type { BackupDeps } from "../backup/backup-deps.ts";
import { friendlyBytes } from "../config/syntax/quantity.ts";
import { type CommandDeps, printable } from "./command.ts";

const progressMillis = 2000;

/** Prints either lines of text, or one JSON object at the end. Warnings and errors go to stderr. */
export class BackupOutput {
  readonly backupDeps: BackupDeps;
  readonly #deps: CommandDeps;
  readonly #isJson: boolean;
  readonly #warnings: string[] = [];
  #hasFailed = false;
  #shownMillis: number;

  constructor(deps: CommandDeps, isJson: boolean) {
    const { clock, timers, random, disk, compression, newSha256, xxh64 } = deps.host;
    this.#deps = deps;
    this.#isJson = isJson;
    this.#shownMillis = clock.monotonicMillis();
    this.backupDeps = {
      clock,
      timers,
      random,
      disk,
      compression,
      newSha256,
      xxh64,
      warn: (text): void => this.warn(text),
      progress: (activity, bytes): void => this.#progress(activity, bytes),
    };
  }

  line(text: string): void {
    if (!this.#isJson) {
      this.#deps.print(`${printable(text)}\n`);
    }
  }

  warn(text: string): void {
    this.#warnings.push(text);
    this.#deps.fail(printable(`warning: ${text}`));
  }

  error(text: string): void {
    this.#hasFailed = true;
    this.#deps.fail(printable(text));
  }

  /** Returns the exit code. */
  finish(json: object): number {
    if (this.#isJson) {
      this.#deps.print(`${JSON.stringify({ ...json, warnings: this.#warnings })}\n`);
    }
    return this.#hasFailed ? 1 : 0;
  }

  #progress(activity: string, bytes: number): void {
    const now = this.#deps.host.clock.monotonicMillis();
    if (now - this.#shownMillis >= progressMillis) {
      const text = `${activity}: ${friendlyBytes(bytes)}`;
      this.#shownMillis = now;
      this.line(text);
      if (this.#isJson) {
        this.#deps.fail(printable(text));
      }
    }
  }
}
