// Supplies included files and environment variables to the parser, and detects cycles among them.

import type { Gradual } from "../../base/gradual.ts";
import { DiskError } from "../../base/server-error.ts";
import type { Disk } from "../../ports/disk.ts";
import { ConfigError } from "../config-error.ts";
import type { ConfigContent, ConfigNode } from "./tree.ts";

/**
 * A configuration is rejected if included files or environment variables refer to each other more
 * deeply.
 */
const maxReferenceDepth = 100;

export type ConfigDisk = Pick<Disk, "readText" | "exists" | "resolveFrom" | "absolute">;
export type Environment = (name: string) => string | undefined;

export interface SourceFile {
  readonly path: string;
  readonly text: string;
}

export class ConfigSources {
  /** Called for each key and value, with the earlier entry that it overrides, if any. */
  onValue?: (node: ConfigNode, former: ConfigNode | undefined) => void;
  /** Called for each value that comes from an environment variable. */
  onVariable?: (content: ConfigContent, name: string) => void;
  readonly #disk: ConfigDisk;
  readonly #environment: Environment;
  readonly #openFiles: string[] = [];
  readonly #openVariables: Set<string> = new Set();

  constructor(disk: ConfigDisk, environment: Environment) {
    this.#disk = disk;
    this.#environment = environment;
  }

  /**
   * Passes the file's text to `use`. While `use` runs, including the same file again is an error.
   */
  *withFile<T>(path: string, use: (file: SourceFile) => Gradual<T>): Gradual<T> {
    const absolute = this.#disk.absolute(path);
    if (this.#openFiles.includes(absolute)) {
      throw new ConfigError(`${path} includes itself`);
    }
    this.#checkDepth();
    const file = { path, text: this.#read(path) };
    this.#openFiles.push(absolute);
    try {
      return yield* use(file);
    } finally {
      this.#openFiles.pop();
    }
  }

  /** Passes the variable's text to `use`. Returns null if the variable is not set. */
  withVariable<T>(name: string, use: (text: string) => T): T | null {
    if (this.#openVariables.has(name)) {
      throw new ConfigError(`variable reference cycle for '${name}'`);
    }
    const text = this.#environment(name);
    if (text === undefined) {
      return null;
    }
    this.#checkDepth();
    this.#openVariables.add(name);
    try {
      return use(text);
    } finally {
      this.#openVariables.delete(name);
    }
  }

  /**
   * nats-server resolves even an absolute path relative to the including file, so that location is
   * tried first.
   */
  pathOf(included: string, from: string): string {
    const relative = this.#disk.resolveFrom(from, included.replace(/^\/+/, ""));
    return included.startsWith("/") && !this.#disk.exists(relative) ? included : relative;
  }

  #checkDepth(): void {
    if (this.#openFiles.length + this.#openVariables.size >= maxReferenceDepth) {
      throw new ConfigError(
        `includes and variables are nested more than ${maxReferenceDepth} levels deep`,
      );
    }
  }

  #read(path: string): string {
    try {
      return this.#disk.readText(path);
    } catch (error) {
      if (error instanceof DiskError) {
        throw new ConfigError(reasonOf(path, error), { cause: error });
      }
      throw error;
    }
  }
}

/**
 * Returns the disk error's message. A directory is reported as a read error, because opening it
 * succeeds.
 */
function reasonOf(path: string, error: DiskError): string {
  return error.code === "EISDIR" ? `read ${path}: is a directory` : error.message;
}
