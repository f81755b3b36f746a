// From which file of the journal on a group needs it: files before that may go.

interface Span {
  readonly segment: number;
  /** The first entry that was written there. */
  first: number;
}

export class GroupPosition {
  #spans: Span[] = [];
  #lastSegment = 0;

  /** `first` is the lowest entry, infinity without any. `isComplete`: nothing that was written before is needed. */
  wrote(segment: number, first: number, isComplete: boolean): void {
    if (isComplete) {
      this.#spans = [];
    }
    this.#lastSegment = segment;
    const last = this.#spans.at(-1);
    if (last?.segment === segment) {
      last.first = Math.min(last.first, first);
    } else if (first < Number.POSITIVE_INFINITY) {
      this.#spans.push({ segment, first });
    }
  }

  /** The file with the first entry behind the mark, or with the last word on the group. */
  neededFrom(markedIndex: number, lastIndex: number): number {
    while ((this.#spans[1]?.first ?? Number.POSITIVE_INFINITY) <= markedIndex + 1) {
      this.#spans.shift();
    }
    if (lastIndex <= markedIndex) {
      this.#spans = [];
    }
    return this.#spans[0]?.segment ?? this.#lastSegment;
  }
}
