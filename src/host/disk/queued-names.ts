// Creates, renames and removes names through the change queue, and looks up paths as if the queued
// changes had been made. A stalled change keeps its directory locked, so that even looking for a
// missing name would block. A cached listing answers those lookups.

import { constants } from "node:fs";
import { basename, dirname } from "node:path";
import { DiskError } from "../../base/server-error.ts";
import type { SystemCall } from "./call-thread.ts";
import type { ChangeQueue, Steps } from "./change-queue.ts";
import { diskFailure } from "./disk-failure.ts";
import { kindOnDisk, type PathKind } from "./path-kind.ts";

/**
 * The creations, renames and removals that wait for a stalled disk. Beyond it, the event loop waits
 * too.
 */
const maxQueuedNames = 1024;
/** The directories whose listings are cached for lookups during a stall. */
const maxListings = 256;
/**
 * An older listing is read again before the next change, because an operator may have added files.
 */
const listingMillis = 10_000;
/** NAME_MAX. */
const longestName = 255;
/** AT_FDCWD and O_CLOEXEC. */
export const workingDirectory = -100;
export const closeOnExec = 0o2000000;
/** The offsets in `struct linux_dirent64`. */
const entry = { length: 16, name: 19 };

/** `kind` is what the path is afterwards. */
export interface NameChange {
  readonly path: string;
  readonly kind: PathKind;
  /** The path that is renamed to it. */
  readonly from?: string;
}

interface Listing {
  readonly names: Set<string>;
  readonly sinceMillis: number;
}

export class QueuedNames {
  readonly #queue: ChangeQueue;
  /** Oldest first. The kernel may have made the first one already. */
  readonly #changes: NameChange[] = [];
  /** From least to most recently changed. They do not include `#changes`. */
  readonly #listings: Map<string, Listing> = new Map();
  readonly #entries: Buffer = Buffer.from(new ArrayBuffer(32 * 1024));

  constructor(queue: ChangeQueue) {
    this.#queue = queue;
  }

  /** Throws DiskError. */
  change(change: NameChange, steps: Steps, isHere: boolean): void {
    if (Buffer.byteLength(basename(change.path)) > longestName) {
      throw diskFailure("create", change.path, "ENAMETOOLONG");
    }
    this.#queue.waitWhile(() => this.#changes.length >= maxQueuedNames);
    this.#queue.throwIfFailed();
    this.#changes.push(change);
    this.#queue.change(this.#apply(change, steps), isHere);
  }

  /** Throws DiskError. */
  kindOf(path: string): PathKind {
    const found = this.#resolve(path);
    if (typeof found === "string") {
      return found;
    }
    for (const stored of found) {
      const kind = kindOnDisk(stored);
      if (kind !== "missing") {
        return kind;
      }
    }
    return "missing";
  }

  /**
   * Calls `read` with the path that a file or directory has on disk now. If it has none, returns
   * its kind. Throws DiskError.
   */
  at<T extends object>(path: string, read: (stored: string) => T): T | PathKind {
    const found = this.#resolve(path);
    if (typeof found === "string") {
      return found;
    }
    for (const stored of found) {
      try {
        return read(stored);
      } catch (failure) {
        if (!(failure instanceof DiskError && failure.code === "ENOENT")) {
          throw failure;
        }
      }
    }
    return "missing";
  }

  /** Lists an existing directory during a stall. */
  list(path: string, read: (stored: string) => readonly string[]): readonly string[] {
    const found = this.at(path, (stored) => this.#listings.get(stored)?.names ?? read(stored));
    const names = new Set(typeof found === "string" ? [] : found);
    for (const change of this.#changes) {
      names.add(basename(change.path));
    }
    return [...names].filter((name) => this.kindOf(`${path}/${name}`) !== "missing").sort();
  }

  /**
   * Undoes the queued changes. Returns the paths to try in order, of which there are two during a
   * rename.
   */
  #resolve(wanted: string): PathKind | readonly string[] {
    let path = wanted;
    let renamed = wanted;
    for (const change of this.#changes.toReversed()) {
      renamed = path;
      if (isWithin(path, change.path)) {
        if (change.from === undefined) {
          return path === change.path ? change.kind : "missing";
        }
        path = change.from + path.slice(change.path.length);
      } else if (change.from !== undefined && isWithin(path, change.from)) {
        return "missing";
      }
    }
    if (this.#queue.isStalled && this.#isUnlisted(path)) {
      return "missing";
    }
    return renamed === path ? [path] : [path, renamed];
  }

  /**
   * Only the directories of the oldest change can be locked, and their listings were checked just
   * before it.
   */
  #isUnlisted(path: string): boolean {
    const [running] = this.#changes;
    return (running === undefined ? [] : parentsOf(running)).some((parent) => {
      const [name = ""] = path.slice(parent.length + 1).split("/", 1);
      return path.startsWith(`${parent}/`) && this.#listings.get(parent)?.names.has(name) === false;
    });
  }

  *#apply(change: NameChange, steps: Steps): Steps {
    try {
      for (const parent of this.#queue.isStarted ? parentsOf(change) : []) {
        const known = this.#listings.get(parent);
        this.#listings.delete(parent);
        const isFresh = known && performance.now() - known.sinceMillis < listingMillis;
        this.#keep(parent, isFresh ? known : yield* this.#read(parent));
      }
      yield* steps;
      this.#note(change);
    } finally {
      this.#changes.shift();
    }
  }

  #note({ path, kind, from }: NameChange): void {
    if (from !== undefined) {
      this.#listings.get(dirname(from))?.names.delete(basename(from));
    }
    this.#listings.get(dirname(path))?.names[kind === "missing" ? "delete" : "add"](basename(path));
    if (kind !== "directory") {
      return;
    }
    if (from === undefined) {
      this.#keep(path, { names: new Set(), sinceMillis: performance.now() });
      return;
    }
    for (const listed of this.#listings.keys()) {
      if (isWithin(listed, from) || isWithin(listed, path)) {
        this.#listings.delete(listed);
      }
    }
  }

  #keep(directory: string, listing: Listing | null): void {
    if (listing !== null && this.#queue.isStarted) {
      this.#listings.set(directory, listing);
    }
    if (this.#listings.size > maxListings) {
      const [oldest = ""] = this.#listings.keys();
      this.#listings.delete(oldest);
    }
  }

  /** Returns null after an error. */
  *#read(directory: string): Generator<SystemCall, Listing | null, number> {
    const flags = constants.O_RDONLY | closeOnExec;
    const descriptor = yield ["openat", workingDirectory, cText(directory), flags];
    if (descriptor < 0) {
      return null;
    }
    const entries = this.#entries;
    const names = new Set<string>();
    let count: number;
    do {
      count = yield ["getdents64", descriptor, entries, entries.length];
      for (let at = 0; at < count; at += entries.readUInt16LE(at + entry.length)) {
        names.add(entries.toString("utf8", at + entry.name, entries.indexOf(0, at + entry.name)));
      }
    } while (count > 0);
    yield ["close", descriptor];
    names.delete(".");
    names.delete("..");
    return count < 0 ? null : { names, sinceMillis: performance.now() };
  }
}

export function cText(text: string): Uint8Array {
  return Buffer.from(`${text}\0`);
}

/** True for the directory itself too. */
export function isWithin(path: string, directory: string): boolean {
  return path.startsWith(directory) && (path[directory.length] ?? "/") === "/";
}

function parentsOf({ path, from }: NameChange): readonly string[] {
  return from === undefined ? [dirname(path)] : [dirname(path), dirname(from)];
}
