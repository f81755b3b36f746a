// Computes a 96-bit hash of a message ID as three integers, in one pass. The object is reused, so callers copy the values to keep
// them.

const primeOne = 0x01000193;
// The constants are signed because the engine treats values above 31 bits as floating point, which is slow.
const primeTwo: number = 0x85ebca6b | 0;
const primeThree: number = 0xc2b2ae35 | 0;
const seedOne: number = 0x811c9dc5 | 0;
const seedTwo: number = 0x9e3779b9 | 0;

export class IdHash {
  one = 0;
  two = 0;
  three = 0;
  /** The ID last hashed. It is cached because a lookup is usually followed by an insertion of the same ID. */
  #id: string | null = null;
  #text: Uint8Array = new Uint8Array(64);

  /** `id` is byte text, with one character per byte. */
  ofText(id: string): void {
    if (id === this.#id) {
      return;
    }
    if (id.length > this.#text.length) {
      this.#text = new Uint8Array(id.length * 2);
    }
    for (let at = 0; at < id.length; at++) {
      this.#text[at] = id.charCodeAt(at);
    }
    this.ofBytes(this.#text, 0, id.length);
    this.#id = id;
  }

  ofBytes(bytes: Uint8Array, start: number, length: number): void {
    let one = seedOne ^ length;
    let two = seedTwo;
    let three = 0x27d4eb2f;
    for (let at = start; at < start + length; at++) {
      const byte = bytes[at] ?? 0;
      one = Math.imul(one ^ byte, primeOne);
      two = Math.imul((two << 13) ^ (two >> 19) ^ byte, primeTwo);
      three = Math.imul((three << 7) ^ (three >> 25) ^ (byte * 0x9f), primeThree);
    }
    this.#id = null;
    // The low bits select the hash bucket, so the high bits are mixed into them.
    this.one = Math.imul(one ^ (one >> 15), primeTwo) ^ (one >> 13);
    this.two = (two ^ (two >> 13)) | 0;
    this.three = (three ^ (three >> 16)) | 0;
  }

  set(one: number, two: number, three: number): void {
    this.#id = null;
    this.one = one;
    this.two = two;
    this.three = three;
  }
}
