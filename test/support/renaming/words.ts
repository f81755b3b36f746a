// Draws the words by which tests rename everything that has a name.

import { SimulatedRandom } from "../../simulation/host/simulated-random.ts";

/**
 * The first entry of each script is in every word. It has characters whose low byte is LF, CR, tab,
 * space, `.`, `*` or `>`, or whose UTF-8 form has a byte that is whitespace in Latin-1.
 */
const scripts = {
  latin1: ["àü", "éñøßåç"],
  latin: ["ĊčĉĠĮĪľ", "éüłőşğ"],
  cyrillic: ["ЊЍЉРЮЪо", "цехждя"],
  chinese: ["上不三张丮个举", "海京東字ｆ"],
  emoji: ["😊😍😉😠😮😪😾", "💀🚀🌍✅"],
} as const;

export type Script = keyof typeof scripts;

export interface Words {
  /** Part of the names of accounts, users, servers, clusters and tags. */
  readonly name: string;
  readonly domain: string;
  /** Part of subjects, queue names, headers, and the names of streams and consumers. */
  readonly word: string;
}

export const asciiWords: Words = { name: "nascii", domain: "dascii", word: "wascii" };

/** A word with every dangerous low byte, and characters of two, three and four bytes. */
export const mixedWord = "à上不张ЮЪ😾";

/** The same word for simulated clients, whose strings have one character for each byte. */
export const mixedBytes: string = Buffer.from(mixedWord).toString("latin1");

export function drawWords(script: Script, seed: number): Words {
  const random = new SimulatedRandom(seed);
  const [required, optional] = scripts[script];
  const draw = (first: string): string => {
    const characters = [random.pick([...optional]), random.pick([...optional])];
    for (const character of required) {
      characters.splice(random.below(characters.length + 1), 0, character);
    }
    return first + characters.join("");
  };
  return { name: draw("n"), domain: draw("d"), word: draw("w") };
}

/** Replaces the words in a result by the ASCII ones, so that results can be compared. */
export function inAscii<T>(result: T, words: Words): T {
  let text = JSON.stringify(result);
  for (const key of ["name", "domain", "word"] as const) {
    text = text.replaceAll(words[key], asciiWords[key]);
  }
  return JSON.parse(text);
}
