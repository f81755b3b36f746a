// Finds the known word closest to a misspelled one. The result is only for "did you mean" hints and
// must not affect behaviour.

/** Returns null if no word is close. Ignores case, and treats dashes and underscores as equal. */
export function nearestWord(word: string, known: readonly string[]): string | null {
  const plain = plainOf(word);
  let nearest: string | null = null;
  let min = Math.floor((plain.length + 1) / 3) + 1;
  for (const candidate of known) {
    const distance = distanceBetween(plain, plainOf(candidate));
    if (distance < min) {
      nearest = candidate;
      min = distance;
    }
  }
  return nearest;
}

function plainOf(word: string): string {
  return word.toLowerCase().replaceAll("-", "_");
}

/**
 * Returns the edit distance, counting insertions, deletions, substitutions and swaps of adjacent
 * letters.
 */
function distanceBetween(one: string, other: string): number {
  let beforeLast: readonly number[] = [];
  let last: readonly number[] = Array.from({ length: other.length + 1 }, (_, index) => index);
  for (let row = 1; row <= one.length; row++) {
    const current = [row];
    for (let column = 1; column <= other.length; column++) {
      const isSame = one[row - 1] === other[column - 1];
      const isSwapped = one[row - 1] === other[column - 2] && one[row - 2] === other[column - 1];
      current.push(
        Math.min(
          (last[column] ?? 0) + 1,
          (current[column - 1] ?? 0) + 1,
          (last[column - 1] ?? 0) + (isSame ? 0 : 1),
          isSwapped && row > 1 && column > 1 ? (beforeLast[column - 2] ?? 0) + 1 : Infinity,
        ),
      );
    }
    beforeLast = last;
    last = current;
  }
  return last[other.length] ?? 0;
}
