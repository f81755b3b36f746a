// Provides a subject's totals during an iteration. Stale first and last sequences are resolved only when they are accessed.

import type { SubjectTree } from "../../subjects/subject-tree.ts";
import type { SubjectTotals } from "./message-store.ts";

export class VisitedTotals implements SubjectTotals {
  readonly #subjects: SubjectTree;
  readonly #settle: (entry: number, subject: string) => void;
  #entry = 0;
  #subject = "";

  constructor(subjects: SubjectTree, settle: (entry: number, subject: string) => void) {
    this.#subjects = subjects;
    this.#settle = settle;
  }

  visit(entry: number, subject: string): this {
    this.#entry = entry;
    this.#subject = subject;
    return this;
  }

  get messages(): number {
    return this.#subjects.messages(this.#entry);
  }

  get first(): number {
    if (this.#subjects.isFirstStale(this.#entry)) {
      this.#settle(this.#entry, this.#subject);
    }
    return this.#subjects.first(this.#entry);
  }

  get last(): number {
    if (this.#subjects.isLastStale(this.#entry)) {
      this.#settle(this.#entry, this.#subject);
    }
    return this.#subjects.last(this.#entry);
  }
}
