// The subjects that the streams of one account listen on, and whose each is. What a question costs does not grow with their number.

import { PatternTree } from "../../subjects/pattern-tree.ts";
import type { AccountStream } from "./account-stream.ts";

export class TakenSubjects {
  readonly #tree: PatternTree = new PatternTree();
  readonly #owners: Map<string, AccountStream> = new Map();

  /** In place of those that it had. */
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

  /** `butFor`: its own do not count. */
  collides(subjects: readonly string[], butFor: AccountStream | null = null): boolean {
    const own = butFor?.takenSubjects ?? [];
    this.#tree.remove(own);
    const collides = this.#tree.collides(subjects);
    this.#tree.add(own);
    return collides;
  }

  /** Who stores what is published on this subject. */
  ownerOf(subject: string): AccountStream | null {
    return this.#owners.get(this.#tree.patternFor(subject) ?? "") ?? null;
  }
}
