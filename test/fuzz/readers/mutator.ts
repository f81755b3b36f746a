// Damages valid input: a JSON document gets a value of a wrong type, a deeply nested one or a huge
// one in one place, and binary data gets changed, inserted or missing bytes. A JWT inside a
// document is damaged and then signed again.

import { isJsonObject } from "../../../src/formats/json-fields.ts";
import { filesBelow } from "../../architecture/source-files.ts";
import type { SimulatedRandom } from "../../simulation/host/simulated-random.ts";
import type { KeyRing } from "./key-ring.ts";

type Container = Record<string, unknown>;

const placeholder = "\u0001placeholder";
const numbers = [
  ...["0", "-0", "1", "2", "-1", "-2", "0.5", "1e-320", "255", "65536", "2147483648", "4294967296"],
  ...["9007199254740991", "-9007199254740991", "9223372036854775807", "-9223372036854775808"],
  ...["18446744073709551615", "1e30", "1e308", "1e400", "-1e400", "9".repeat(400)],
];
const strings = [
  ...["", " ", "a", "a b", "a\r\nb", "\0", "\ud800", "é", "%", "\\", "../..", "a:b:c", "[", "::"],
  ...[">", "*", ".", "a..b", "a.>.b", "*.>", "$1", "{{wildcard(9)}}", "{{partition(0,1)}}"],
  ...["__proto__", "constructor", "toString", "$G", "$SYS", "$JS.API.>", "-1", "NaN", "==="],
  ...["nats://", "nats-route://[:1", "10.0.0.1:99999", "10.0.0.1:-1", "10.0.0.0/99"],
  ...["0001-01-01T00:00:00Z", "9999-12-31T23:59:59.999999999Z", "2026-02-30T25:00:00+99:99"],
].map((text) => JSON.stringify(text));
const wrongTypes = [
  ...["null", "true", "false", "[]", "{}", "[null]", "[[]]", "[{}]", "[1]", '{"":null}'],
  // Converting these to a string or a number throws.
  ...['{"toString":1,"valueOf":1}', '[{"toString":1}]', '{"a":{"toString":1,"valueOf":1}}'],
  '{"__proto__":{"a":1},"constructor":1}',
];

export class Mutator {
  /** How many inputs were damaged so far. */
  count = 0;
  /** The beginning of the latest one, for a report. */
  latest = "";
  readonly #random: SimulatedRandom;
  readonly #keys: KeyRing;
  readonly #names: readonly string[];

  /**
   * Field names are collected from the source files under `paths`, so that fields absent from a
   * sample are tried too.
   */
  constructor(random: SimulatedRandom, keys: KeyRing, paths: readonly string[]) {
    this.#random = random;
    this.#keys = keys;
    this.#names = fieldNamesIn(paths);
  }

  /** For JSON, a JWT or anything else, with one character for each byte. */
  mutate(input: string): string {
    const text = Buffer.from(input, "latin1").toString();
    const changed = this.#structured(text);
    const output = changed === null ? this.#bytes(input) : Buffer.from(changed).toString("latin1");
    this.count += 1;
    this.latest = JSON.stringify(output.slice(0, 1500));
    return output;
  }

  /** For a header value or a query parameter. */
  word(): string {
    const json = this.#value();
    this.count += 1;
    this.latest = json.slice(0, 1500);
    return json.startsWith('"') ? JSON.parse(json).toWellFormed() : json;
  }

  #structured(text: string): string | null {
    if (this.#keys.isJwt(text)) {
      return this.#keys.resign(text, (claims) => this.#structured(claims) ?? claims);
    }
    let root: Container;
    try {
      root = { document: JSON.parse(text) };
      // A document that an earlier mutation nested too deeply to serialise gets damaged as bytes.
      JSON.stringify(root);
    } catch {
      return null;
    }
    const slots = slotsIn(root);
    const jwts = slots.filter(([parent, key]) => this.#keys.isJwt(parent[key]));
    const isInJwt = jwts.length > 0 && !this.#random.isOne(4);
    const [container, name] = this.#random.pick(isInJwt ? jwts : slots);
    if (isInJwt) {
      container[name] = this.#structured(String(container[name]));
    } else {
      this.#change(container, name);
    }
    const json = JSON.stringify(root["document"]) ?? "";
    const changed = json.replace(JSON.stringify(placeholder), () => this.#value());
    return this.#random.isOne(40) ? changed.slice(0, this.#random.below(changed.length)) : changed;
  }

  #change(container: Container, name: string): void {
    const random = this.#random;
    const old = container[name];
    if (isJsonObject(old) && !random.isOne(4)) {
      const added = random.isOne(8) ? JSON.parse(random.pick(strings)) : random.pick(this.#names);
      // A computed key makes "__proto__" an ordinary field.
      container[name] = { ...old, [added]: placeholder };
    } else if (random.isOne(12)) {
      container[name] = undefined;
    } else if (typeof old === "number" && !random.isOne(3)) {
      container[name] = JSON.rawJSON(random.pick(numbers));
    } else if (typeof old === "string" && random.isOne(2)) {
      container[name] = random.isOne(3) ? this.#bytes(old) : JSON.parse(random.pick(strings));
    } else {
      container[name] = placeholder;
    }
  }

  #value(): string {
    const random = this.#random;
    const scalar = random.pick(random.isOne(2) ? numbers : strings);
    const size = random.pick([200, 990, 5000, 200_000]);
    const unit = random.pick([" ", "a", "a.", "9", "{{", ":", "-", ",", "*.", "{{wildcard(1)}}."]);
    const large = [
      () => "[".repeat(size) + "]".repeat(size),
      () => `${'{"a":'.repeat(size / 2)}1${"}".repeat(size / 2)}`,
      () => `"${unit.repeat(size)}x"`,
      () => `[${'"a",'.repeat(size)}"a"]`,
      () => `{${Array.from({ length: size / 10 }, (_, at) => `"k${at}":{}`).join()}}`,
    ];
    if (random.isOne(8)) {
      return random.pick(large)();
    }
    const field = JSON.stringify(random.pick(this.#names));
    const wrongType = random.pick(wrongTypes);
    const nested = [`[${scalar}]`, `{${field}:${random.isOne(2) ? scalar : wrongType}}`];
    return random.pick([scalar, scalar, wrongType, wrongType, ...nested]);
  }

  #bytes(input: string): string {
    const random = this.#random;
    const at = random.below(input.length + 1);
    const [before, after] = [input.slice(0, at), input.slice(at + 1)];
    const byte = String.fromCharCode(random.pick([0, 1, 127, 128, 255, random.below(256)]));
    // The run of 0xff bytes is a very large variable-length number.
    const huge = `${"\xff".repeat(1 + random.below(9))}\x0f`;
    return random.pick([before, before + after, before + byte + after, before + huge + after]);
  }
}

/** Every place that contains a value. */
function slotsIn(root: Container): readonly (readonly [Container, string])[] {
  const slots: [Container, string][] = [];
  const open = [root];
  for (const container of open) {
    for (const [name, value] of Object.entries(container)) {
      slots.push([container, name]);
      if (typeof value === "object" && value !== null) {
        open.push(value as Container);
      }
    }
  }
  return slots;
}

const sources = filesBelow("src", ".ts");

function fieldNamesIn(paths: readonly string[]): readonly string[] {
  const files = sources.filter(({ path }) => paths.some((prefix) => path.startsWith(prefix)));
  const names = files.flatMap(
    ({ text }) => text.match(/(?<=")[a-z][a-z\d_]+(?=")|\b[a-z]+(?:_[a-z]+)+\b/g) ?? [],
  );
  return [...new Set(names)];
}
