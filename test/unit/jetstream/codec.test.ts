// Tests that every format built from codec.ts reads what it wrote, with any text in each field. The
// formats are found in the source, and their values come from a reader that invents its input.

import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { SequenceSet } from "../../../src/base/sequence-set.ts";
import { VarintReader } from "../../../src/formats/varint-reader.ts";
import { type Codec, configuredName, decode, encode, text } from "../../../src/jetstream/codec.ts";
import { encodeMetaEntry } from "../../../src/jetstream/meta-group/meta-entry.ts";
import type { PeerId } from "../../../src/replication/replica-id.ts";
import { filesBelow } from "../../architecture/source-files.ts";
import { SimulatedRandom } from "../../simulation/host/simulated-random.ts";
import { anyText, validText } from "../../support/any-text.ts";
import { internalsOf } from "../../support/module-internals.ts";
import { seedOr } from "../../support/seeds.ts";

const random = new SimulatedRandom(seedOr(1));
const texts: readonly string[] = await fc.sample(anyText, { numRuns: 200 });
/** Some fields contain another format. */
const ranges: readonly Uint8Array[] = [
  new SequenceSet().dump(),
  encodeMetaEntry({ kind: "serverGone", peer: "ü" as PeerId }),
];
const valuesPerCodec = 100;
const maxAttempts = 20_000;

/** Repeats the given choices, and adds random ones until the codec rejects its input. */
class InventingReader extends VarintReader {
  readonly #choices: number[];
  #next = 0;

  constructor(choices: number[]) {
    super(new Uint8Array(1));
    this.#choices = choices;
  }

  #below(end: number): number {
    if (!this.isBroken && this.#next === this.#choices.length) {
      this.#choices.push(random.below(end));
    }
    return this.#choices[this.#next++] ?? 0;
  }

  /** Half of the bytes are flags, and the others may be the tag of any variant. */
  override byte(): number {
    const choice = this.#below(32);
    return choice < 16 ? choice : choice % 2;
  }

  /** Never 1, because a manifest's list of retirements cannot have that length. */
  override number(): number {
    return 2 * this.#below(2);
  }

  override text(): string {
    return texts[this.#below(texts.length)] ?? "";
  }

  override copy(): Uint8Array {
    return this.range().slice();
  }

  override range(): Uint8Array {
    return ranges[this.#below(ranges.length)] ?? new Uint8Array(0);
  }
}

function valuesOf(codec: Codec<unknown>): unknown[] {
  const values: unknown[] = [];
  let choices: number[] = [];
  for (let attempt = 0; attempt < maxAttempts && values.length < valuesPerCodec; attempt++) {
    const reader = new InventingReader(choices);
    const value = codec.read(reader);
    if (!reader.isBroken) {
      values.push(value);
    }
    choices = reader.isBroken && attempt % 200 > 0 ? choices.slice(0, -1) : [];
  }
  return values;
}

function codecsIn(value: unknown, name: string, depth = 3): [string, Codec<unknown>][] {
  if (typeof value !== "object" || value === null || depth < 0) {
    return [];
  }
  return "read" in value && "write" in value
    ? [[name, value as Codec<unknown>]]
    : Object.entries(value).flatMap(([key, inner]) => codecsIn(inner, `${name} ${key}`, depth - 1));
}

const paths: string[] = filesBelow("src", ".ts")
  .filter((file) => /\b(?:record|variants|list)\b[^;]* from "[./]+codec\.ts"/.test(file.text))
  .map(({ path }) => path);

test("the search finds the formats", () => {
  expect(paths).toContain("src/jetstream/meta-group/meta-entry.ts");
});

test.each(paths)("the formats of %s read what they wrote", async (path) => {
  const codecs = codecsIn(await internalsOf(path), path);
  expect(codecs).not.toBeEmpty();
  for (const [name, codec] of codecs) {
    const values = valuesOf(codec);
    expect(values.length, name).toBe(valuesPerCodec);
    for (const value of values) {
      expect(decode(codec, encode(codec, value)), name).toEqual(value);
    }
  }
});

test("the codecs of text keep every character", async () => {
  await fc.assert(
    fc.property(anyText, validText, (any, name) => {
      expect(decode(text(), encode(text(), any))).toBe(any);
      expect(decode(configuredName, encode(configuredName, name))).toBe(name);
    }),
  );
});
