// Keeps deferred replies, such as publish acknowledgements, in the WASM module until their tickets
// are released. Queuing a reply costs one call, and sending a whole batch costs one more.

import type { AnswerFate, Answers, ReplyRows } from "../base/answers.ts";
import { assert } from "../base/assert.ts";
import { textAt } from "../base/text.ts";
import type { AccountIndex } from "./fabric-handles.ts";
import { type FabricExports, unsigned } from "./module.ts";
import type { Stage } from "./staged-text.ts";

/** The layout of `Answer` in assembly/delivery/answers.ts. A numbered one has the fate 0. */
const answerOffset = { number: 8, toLength: 16, fate: 28, to: 32 } as const;

interface AnswerParts {
  readonly exports: FabricExports;
  /** The module's memory. */
  readonly bytes: Uint8Array;
  readonly stage: Stage;
}

/**
 * Tracks a fabric's reply queues, so that closing an account closes its queues even if they are
 * still referenced.
 */
export class WasmAnswerTable {
  readonly #parts: AnswerParts;
  readonly #open: Map<AccountIndex, Set<WasmAnswers>> = new Map();

  constructor(parts: AnswerParts) {
    this.#parts = parts;
  }

  /** `handle` is the module's handle for the account. */
  open(account: AccountIndex, handle: number, onLeft: () => void): Answers {
    const ofAccount = this.#open.get(account) ?? new Set();
    this.#open.set(account, ofAccount);
    const answers = new WasmAnswers(this.#parts, handle, onLeft, () => ofAccount.delete(answers));
    ofAccount.add(answers);
    return answers;
  }

  closeAccount(account: AccountIndex): void {
    for (const answers of this.#open.get(account) ?? []) {
      answers[Symbol.dispose]();
    }
    this.#open.delete(account);
  }
}

class WasmAnswers implements Answers {
  readonly #exports: FabricExports;
  readonly #bytes: Uint8Array;
  readonly #stage: Stage;
  readonly #account: number;
  readonly #onLeft: () => void;
  readonly #onClosed: () => void;
  /** 0 once closed; replies added after that are dropped. */
  #handle: number;
  #count = 0;

  constructor(parts: AnswerParts, account: number, onLeft: () => void, onClosed: () => void) {
    const { exports, bytes, stage } = parts;
    this.#exports = exports;
    this.#bytes = bytes;
    this.#stage = stage;
    this.#account = account | 0;
    this.#onLeft = onLeft;
    this.#onClosed = onClosed;
    this.#handle = exports.openAnswers() | 0;
    assert(this.#handle !== 0, "out of memory for replies");
  }

  get count(): number {
    return this.#count;
  }

  setText(text: Uint8Array): void {
    const start = this.#stage.payload(text, none) | 0;
    const isSet = this.#exports.setAnswerText(this.#handle, start, text.length);
    this.#stage.clear();
    assert(isSet !== 0, "out of memory for reply text");
  }

  addNumber(ticket: number, value: number, bytes: Uint8Array, start: number, length: number): void {
    if (this.#handle === 0) {
      return;
    }
    const isHere = bytes === this.#bytes;
    const to = isHere ? start : this.#stage.payload(bytes.subarray(start, start + length), none);
    const isAdded = this.#exports.answerNumber(this.#handle, ticket, value, to | 0, length);
    if (!isHere) {
      this.#stage.clear();
    }
    // Callers limit the number of pending replies.
    assert(isAdded !== 0, "out of memory for a reply");
    this.#count += 1;
  }

  addNumbers(ticket: number, value: number, rows: ReplyRows, row: number, count: number): void {
    if (this.#handle === 0) {
      return;
    }
    assert(rows.bytes === this.#bytes, "the rows are not in this module's memory");
    const added = this.#exports.answerRows(this.#handle, ticket, value, row, count);
    assert(added >= 0, "out of memory for a reply");
    this.#count += added;
  }

  add(
    ticket: number,
    fate: AnswerFate,
    to: Uint8Array,
    headers: Uint8Array,
    body: Uint8Array,
  ): void {
    if (this.#handle === 0) {
      return;
    }
    const parts = this.#stage.parts(to, headers, body) | 0;
    const lengths = [to.length, headers.length, body.length] as const;
    const isAdded = this.#exports.answerWith(this.#handle, ticket, fate, parts, ...lengths);
    this.#stage.clear();
    assert(isAdded !== 0, "out of memory for a reply");
    this.#count += 1;
  }

  subjectsByNumber(maxCount: number): ReadonlyMap<number, string> {
    const subjects: Map<number, string> = new Map();
    const view = new DataView(this.#bytes.buffer);
    for (let left = Math.min(maxCount, this.#count), at = 0; left > 0; left--) {
      at = unsigned(this.#exports.nextAnswer(this.#handle, at | 0));
      if (view.getUint32(at + answerOffset.fate, true) === 0) {
        const length = view.getUint32(at + answerOffset.toLength, true);
        const subject = textAt(this.#bytes, at + answerOffset.to, length);
        subjects.set(view.getFloat64(at + answerOffset.number, true), subject);
      }
    }
    return subjects;
  }

  release(ticket: number): void {
    if (this.#count > 0) {
      this.#count = this.#exports.releaseAnswers(this.#handle, this.#account, ticket);
      this.#onLeft();
    }
  }

  fail(body: Uint8Array): void {
    if (this.#count > 0) {
      const start = this.#stage.payload(body, none) | 0;
      this.#exports.failAnswers(this.#handle, this.#account, start, body.length);
      this.#stage.clear();
      this.#count = 0;
      this.#onLeft();
    }
  }

  [Symbol.dispose](): void {
    if (this.#handle !== 0) {
      this.#exports.closeAnswers(this.#handle);
      this.#handle = 0;
      this.#count = 0;
      this.#onClosed();
    }
  }
}

const none: Uint8Array = new Uint8Array(0);
