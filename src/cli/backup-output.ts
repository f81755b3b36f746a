// Prints the results, warnings and progress of the `backup` command.

import type { BackupDeps } from "../backup/backup-deps.ts";
import { friendlyBytes } from "../config/syntax/quantity.ts";
import { type CommandDeps, printable } from "./command.ts";

const progressMillis = 2000;
/** A longer list is printed in parts, before the rest of its object. */
const maxUnprintedItems = 10_000;

/** Prints either lines of text, or one JSON object at the end. Warnings and errors go to stderr. */
export class BackupOutput {
  readonly backupDeps: BackupDeps;
  readonly #deps: CommandDeps;
  readonly #isJson: boolean;
  readonly #warnings: string[] = [];
  /** The JSON text of the items that `list` has not printed. */
  #items: string[] = [];
  /** The text before the next items; null without a list. */
  #listPrefix: string | null = null;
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

  /** Begins the JSON object with a list of any length. Returns the function that adds an item. */
  list(field: string): (item: object) => void {
    this.#listPrefix = `{${JSON.stringify(field)}:[`;
    return (item) => {
      if (this.#items.length === maxUnprintedItems) {
        this.#deps.print(`${this.#listPrefix}${this.#items.join()}`);
        this.#listPrefix = ",";
        this.#items = [];
      }
      if (this.#isJson) {
        this.#items.push(JSON.stringify(item));
      }
    };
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
      const start = this.#listPrefix === null ? "{" : `${this.#listPrefix}${this.#items.join()}],`;
      const rest = JSON.stringify({ ...json, warnings: this.#warnings }).slice(1);
      this.#deps.print(`${start}${rest}\n`);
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
