// Finds the known word closest to a misspelled one. The result is only for "did you mean" hints and
// must not affect behaviour.

import editDistance from "damerau-levenshtein";

/** Returns null if no word is close. Ignores case, and treats dashes and underscores as equal. */
export function nearestWord(word: string, known: readonly string[]): string | null {
  const plain = plainOf(word);
  let nearest: string | null = null;
  let min = Math.floor((plain.length + 1) / 3) + 1;
  for (const candidate of known) {
    // The distance is at least the difference of the lengths. Computing it takes memory in
    // proportion to their product.
    if (Math.abs(plain.length - candidate.length) >= min) {
      continue;
    }
    const distance = editDistance(plain, plainOf(candidate)).steps;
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
