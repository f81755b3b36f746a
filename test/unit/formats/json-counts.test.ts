// Compares the encoded counts with those that `goJson` gives for each name.

import { expect, test } from "bun:test";
import { textOfBytes } from "../../../src/base/text.ts";
import { goJson } from "../../../src/formats/go-json.ts";
import { JsonCounts } from "../../../src/formats/json-counts.ts";
import { SimulatedRandom } from "../../simulation/host/simulated-random.ts";

test("names with any bytes are encoded as goJson encodes them, wherever the text is flushed", () => {
  const random = new SimulatedRandom(1);
  const counts = new JsonCounts();
  const expected: string[] = [];
  const names = ["größe", "😀", "\u2028", "\ufffd", "\ufeff"].map((one) => Buffer.from(one));
  for (let byte = 0; byte < 256; byte++) {
    names.push(Buffer.from([byte]), Buffer.alloc(random.below(900), "a"));
    names.push(Buffer.from([97, byte, 98]));
  }
  for (const name of names) {
    const count = random.isOne(9) ? Number.MAX_SAFE_INTEGER : random.below(10 ** random.below(7));
    if (!counts.addPlain(name, name.length, count)) {
      counts.add(textOfBytes(name), count);
    }
    expected.push(`${goJson(textOfBytes(name))}:${count}`);
    if (random.isOne(20)) {
      counts.flush();
    }
  }
  expect(counts.json).toBe(`{${expected.join()}}`);
});
