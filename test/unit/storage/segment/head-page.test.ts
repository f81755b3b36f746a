import { expect, test } from "bun:test";
import { utf8Text } from "../../../../src/base/bytes.ts";
import { utf8Bytes } from "../../../../src/base/text.ts";
import { HeadPage, RecordHead } from "../../../../src/storage/segment/head-page.ts";
import { SimulatedRandom } from "../../../simulation/host/simulated-random.ts";

function headOf(subject: string, fields: Partial<RecordHead>): RecordHead {
  const bytes = utf8Bytes(subject);
  return Object.assign(new RecordHead(), { bytes, subjectLength: bytes.length }, fields);
}

function plain({ bytes, subjectStart, ...rest }: RecordHead): object {
  return {
    ...rest,
    subject: utf8Text(bytes.subarray(subjectStart, subjectStart + rest.subjectLength)),
  };
}

test.each([1, 2, 3, 4])(
  "a page returns every head as it was added, and no other (seed %i)",
  (seed) => {
    const random = new SimulatedRandom(seed);
    const rarely = <Value>(usual: Value, others: Value[]): Value =>
      random.below(12) === 0 ? random.pick(others) : usual;
    let head = headOf("a", { sequence: 2 ** 40, timeMicros: 1.7e15, length: 90_000 });
    const page = new HeadPage(head, () => undefined);
    const added = new Map<number, object>();
    while (page.add(head)) {
      added.set(head.sequence, plain(head));
      const hasRare = seed > 2 && added.size > 500;
      head = headOf(rarely("a", ["b", "a.b", "c".repeat(255)]), {
        sequence: head.sequence + rarely(1, [1, seed ** 4]),
        timeMicros: head.timeMicros + rarely(1, [0, -5000, 7000]),
        length: rarely(head.length, [70_000, 1 << 26]),
        headerLength: rarely(head.headerLength, [0, 65_535]),
        back: rarely(1, [0, -1, 3, -7]),
        restNanos: hasRare ? rarely(0, [999]) : 0,
        expiresMicros: hasRare ? rarely(0, [1.8e15]) : 0,
      });
    }
    expect(added.size).toBeGreaterThan(1000);
    for (let left = 5000; left > 0; left--) {
      const sequence = page.first + random.below(page.end - page.first);
      expect(page.find(sequence, head) ? plain(head) : undefined).toEqual(added.get(sequence));
    }
  },
);

test("a run takes one row, and a much later message needs another page", () => {
  const head = headOf("a", { sequence: 1, back: 1, length: 60 });
  const page = new HeadPage(head, () => undefined);
  const { memoryBytes } = page;
  for (; head.sequence < 50_000; head.sequence++, head.timeMicros++) {
    page.add(head);
  }
  expect([page.end, page.memoryBytes]).toEqual([50_000, memoryBytes]);
  head.timeMicros = 2 ** 32;
  expect(page.add(head)).toBeFalse();
});
