// What is wrong or doubtful in a configuration, collected so that all of it can be shown at once.

import type { Gradual } from "../../base/gradual.ts";
import { ConfigError } from "../config-error.ts";
import { quote } from "../syntax/quote.ts";
import { type ConfigEntries, type ConfigNode, placeOf } from "../syntax/tree.ts";
import { wrongKind, wrongValue } from "./wrong-value.ts";

/** A word that is none of those that could stand there: one of them may be meant. */
export interface Spelling {
  readonly written: string;
  readonly known: readonly string[];
}

/** A value has another type than its key takes. Thrown while decoding, caught by the nearest Findings.guard. */
export class WrongType extends ConfigError {
  readonly node: ConfigNode;
  readonly spelling: Spelling | null;

  constructor(node: ConfigNode, message: string, spelling: Spelling | null = null) {
    super(message);
    this.node = node;
    this.spelling = spelling;
  }
}

export interface FoundError {
  readonly node: ConfigNode;
  readonly reason: string;
  /** Null when no spelling is wrong. */
  readonly spelling: Spelling | null;
  /** Nothing is lost with it that another value would need. */
  readonly isUnknownKey: boolean;
}

export class Diagnostics {
  /** Hears of every block that is read by a table of keys. */
  onKeys?: (entries: ConfigEntries, keys: Readonly<Record<string, unknown>>) => void;
  readonly #errors: FoundError[] = [];
  readonly #warnings: string[] = [];
  readonly #notes: string[] = [];

  get errors(): readonly FoundError[] {
    return this.#errors;
  }

  get warnings(): readonly string[] {
    return this.#warnings;
  }

  /** Keys that are accepted only for compatibility with nats-server. Unlike warnings, they do not make `-t` fail. */
  get notes(): readonly string[] {
    return this.#notes;
  }

  get hasErrors(): boolean {
    return this.#errors.length > 0;
  }

  error(node: ConfigNode, reason: string, spelling: Spelling | null = null): void {
    this.#errors.push({ node, reason, spelling, isUnknownKey: false });
  }

  /** What `takes` says ends the sentence `"key" takes ...`. */
  wrongValue(node: ConfigNode, takes: string): void {
    this.error(node, wrongValue(node, takes));
  }

  /** The same without showing what may be a secret. */
  wrongKind(node: ConfigNode, takes: string): void {
    this.error(node, wrongKind(node, takes));
  }

  /** Of the whole file, without a place. */
  warning(text: string): void {
    this.#warnings.push(text);
  }

  /** `reason` completes the sentence `"key" has no effect: ...`. */
  noEffect(node: ConfigNode, reason: string): void {
    this.#notes.push(`${placeOf(node)}: ${quote(node.key)} has no effect: ${reason}`);
  }

  warnAboutUse(node: ConfigNode, field: string, reason: string): void {
    this.warning(`${placeOf(node)}: invalid use of field ${quote(field)}: ${reason}`);
  }

  /** A key that only gives its value to variables is no mistake. `reason` says more than that it is unknown. */
  unknownField(
    node: ConfigNode,
    field: string,
    known: readonly string[],
    reason = `unknown field ${quote(field)}`,
  ): void {
    if (!node.isUsedVariable) {
      const spelling = { written: field, known };
      this.#errors.push({ node, reason, spelling, isUnknownKey: true });
    }
  }

  notSupported(node: ConfigNode, field: string): void {
    this.error(node, `${quote(field)} is not supported yet`);
  }

  /** A wrong type ends `work` and becomes an error; null then. */
  guard<T>(work: () => T): T | null {
    try {
      return work();
    } catch (error) {
      return this.#note(error);
    }
  }

  /** The same of what may take long. */
  *guardGradual<T>(work: Gradual<T>): Gradual<T | null> {
    try {
      return yield* work;
    } catch (error) {
      return this.#note(error);
    }
  }

  /** Each member of a list that may be long, guarded by itself. */
  *guardEach<T>(
    items: readonly ConfigNode[],
    work: (item: ConfigNode) => T,
  ): Gradual<readonly (T | null)[]> {
    const results: (T | null)[] = [];
    for (const item of items) {
      results.push(this.guard(() => work(item)));
      yield;
    }
    return results;
  }

  #note(error: unknown): null {
    if (error instanceof WrongType) {
      this.error(error.node, error.message, error.spelling);
      return null;
    }
    throw error;
  }

  /** Warnings first, as the reference lists them. */
  throwIfErrors(): void {
    if (this.hasErrors) {
      const errors = this.#errors.map(({ node, reason }) => `${placeOf(node)}: ${reason}`);
      throw new ConfigError([...this.#warnings, ...errors].join("\n"));
    }
  }
}
