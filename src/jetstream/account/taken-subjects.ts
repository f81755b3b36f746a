// Indexes the subjects of one account's streams and the stream that owns each. The cost of a lookup does not grow with their
// number.

import { PatternTree } from "../../subjects/pattern-tree.ts";
import type { AccountStream } from "./account-stream.ts";

export class TakenSubjects {
  readonly #tree: PatternTree = new PatternTree();
  readonly #owners: Map<string, AccountStream> = new Map();

  /** Replaces the stream's subjects. */
  take(local: AccountStream, subjects: readonly string[]): void {
    this.#tree.remove(local.takenSubjects);
    for (const subject of local.takenSubjects) {
      this.#owners.delete(subject);
    }
    local.takenSubjects = subjects;
    this.#tree.add(subjects);
    for (const subject of subjects) {
      this.#owners.set(subject, local);
    }
  }

  /** Whether these subjects overlap those of any stream other than `butFor`. */
  collides(subjects: readonly string[], butFor: AccountStream | null = null): boolean {
    const own = butFor?.takenSubjects ?? [];
    this.#tree.remove(own);
    const collides = this.#tree.collides(subjects);
    this.#tree.add(own);
    return collides;
  }

  /** The stream that stores messages published on this subject. */
  ownerOf(subject: string): AccountStream | null {
    return this.#owners.get(this.#tree.patternFor(subject) ?? "") ?? null;
  }
}
