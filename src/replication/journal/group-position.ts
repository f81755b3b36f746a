// Tracks the oldest journal segment that a group still needs.

interface Span {
  readonly segment: number;
  /** The lowest index that was written to this segment. */
  first: number;
}

export class GroupPosition {
  #spans: Span[] = [];
  #lastSegment = 0;

  /**
   * Records a write. `first` is its lowest index, or infinity if it has no entries. `isComplete` means that it supersedes all
   * earlier writes.
   */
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

  /**
   * Returns the segment with the first entry after the snapshot point or, if the log is empty, with the group's latest summary.
   */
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
