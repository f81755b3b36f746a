// Collects the errors and warnings of a configuration, so that they can all be reported at once.

import type { Gradual } from "../../base/gradual.ts";
import { nearestWord } from "../../base/nearest-word.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { ConfigError } from "../config-error.ts";
import { type ConfigEntries, type ConfigNode, locationOf } from "../syntax/tree.ts";
import { wrongKind, wrongValue } from "./wrong-value.ts";

/** An unrecognized word and the valid alternatives, from which a spelling is suggested. */
export interface Spelling {
  readonly written: string;
  readonly known: readonly string[];
}

/**
 * A value has the wrong type for its key. Thrown while decoding, and caught by the nearest
 * `Diagnostics.guard`.
 */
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
  /** Null unless the error may be a misspelling. */
  readonly spelling: Spelling | null;
  /**
   * True for an unknown key. Unlike an invalid value, it loses nothing that other checks depend on.
   */
  readonly isUnknownKey: boolean;
}

/** Returns the reason, followed by a suggested spelling if there is a close one. */
export function reasonWithHint({ reason, spelling }: FoundError): string {
  const meant = spelling && nearestWord(spelling.written, spelling.known);
  return meant === null ? reason : `${reason} (did you mean ${JSON.stringify(meant)}?)`;
}

export class Diagnostics {
  /** Called for every block that is decoded with a key table. */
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

  /**
   * Keys that are accepted only for compatibility with nats-server. Unlike warnings, they do not
   * make `-t` fail.
   */
  get notes(): readonly string[] {
    return this.#notes;
  }

  get hasErrors(): boolean {
    return this.#errors.length > 0;
  }

  error(node: ConfigNode, reason: string, spelling: Spelling | null = null): void {
    this.#errors.push({ node, reason, spelling, isUnknownKey: false });
  }

  /** Reports an invalid value. `takes` completes the sentence `"key" takes ...`. */
  wrongValue(node: ConfigNode, takes: string): void {
    this.error(node, wrongValue(node, takes));
  }

  /** Like `wrongValue`, but names only the value's type, because the value may be a secret. */
  wrongKind(node: ConfigNode, takes: string): void {
    this.error(node, wrongKind(node, takes));
  }

  /** Adds a warning as given, without prefixing a location. */
  warning(text: string): void {
    this.#warnings.push(text);
  }

  /** Like `warning`, but does not make -t fail. */
  notice(text: string): void {
    this.#notes.push(text);
  }

  /** `reason` completes the sentence `"key" has no effect: ...`. */
  noEffect(node: ConfigNode, reason: string): void {
    this.#notes.push(`${locationOf(node)}: ${goQuote(node.key)} has no effect: ${reason}`);
  }

  /**
   * Notes a value that is accepted, but may not do what the operator expects. Unlike a warning, it
   * does not make -t fail.
   */
  note(node: ConfigNode, remark: string): void {
    this.#notes.push(`${locationOf(node)}: ${goQuote(node.key)} ${remark}`);
  }

  warnAboutUse(node: ConfigNode, field: string, reason: string): void {
    this.warning(`${locationOf(node)}: invalid use of field ${goQuote(field)}: ${reason}`);
  }

  /**
   * Reports an unknown key, unless it is used as a variable. `reason` replaces the default message.
   */
  unknownField(
    node: ConfigNode,
    field: string,
    known: readonly string[],
    reason = `unknown field ${goQuote(field)}`,
  ): void {
    if (!node.isUsedVariable) {
      const spelling = { written: field, known };
      this.#errors.push({ node, reason, spelling, isUnknownKey: true });
    }
  }

  notSupported(node: ConfigNode, field: string): void {
    this.error(node, `${goQuote(field)} is not supported yet`);
  }

  /** Runs `work`. If it throws WrongType, records the error and returns null. */
  guard<T>(work: () => T): T | null {
    try {
      return work();
    } catch (error) {
      return this.#note(error);
    }
  }

  /** Like `guard`, for incremental work. */
  *guardGradual<T>(work: Gradual<T>): Gradual<T | null> {
    try {
      return yield* work;
    } catch (error) {
      return this.#note(error);
    }
  }

  /** Decodes each item of a possibly long list under its own `guard`, yielding between items. */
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

  /** Throws if there are errors. The message lists the warnings first, as nats-server does. */
  throwIfErrors(): void {
    if (this.hasErrors) {
      const errors = this.#errors.map(
        (error) => `${locationOf(error.node)}: ${reasonWithHint(error)}`,
      );
      throw new ConfigError([...this.#warnings, ...errors].join("\n"));
    }
  }
}
