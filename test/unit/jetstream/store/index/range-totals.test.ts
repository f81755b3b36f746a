// Counts in a long stream with few subjects take the totals of whole ranges, and stay exact.

import { expect, test } from "bun:test";
import { atOnce } from "../../../../../src/base/gradual.ts";
import { TextBytes } from "../../../../../src/base/text-bytes.ts";
import { MatchCounter } from "../../../../../src/jetstream/store/index/match-counter.ts";
import { MessageIndex } from "../../../../../src/jetstream/store/index/message-index.ts";
import type { MessageSource } from "../../../../../src/jetstream/store/index/message-source.ts";
import { rangeSequences } from "../../../../../src/jetstream/store/index/range-totals.ts";
import { RunningCounts } from "../../../../../src/jetstream/store/index/running-counts.ts";
import { noRecord } from "../../../../../src/jetstream/store/index/subject-chains.ts";
import { MessageView } from "../../../../../src/jetstream/store/message-view.ts";
import { SubjectFilter } from "../../../../../src/jetstream/store/subject-filter.ts";
import { newMessage } from "../../../../contract/message-store/message-store-contract.ts";
import { SimulatedRandom } from "../../../../simulation/host/simulated-random.ts";
import { BytesSource, bytesOf } from "../../../../support/byte-snapshots.ts";

const filter = new SubjectFilter(["s.1.*"]);

class Source implements MessageSource {
  index: MessageIndex = new MessageIndex(null, 1);
  reads = 0;
  readonly random: SimulatedRandom = new SimulatedRandom(1);
  /** By sequence. Removed messages are empty. */
  readonly #subjects: string[] = [""];
  readonly #text: TextBytes = new TextBytes();

  fill(ranges: number, topics = 20): this {
    const { random } = this;
    for (
      const end = this.#subjects.length + ranges * rangeSequences;
      this.#subjects.length < end;
    ) {
      this.add(`s.${random.below(3)}.${random.below(topics)}`, 1 + random.below(8));
    }
    return this;
  }

  add(subject: string, count = 1): number {
    const sequence = this.#subjects.length;
    this.#subjects.push(...new Array<string>(count).fill(subject));
    this.index.added(newMessage({ sequence }), this.#text.set(subject), count, count);
    return sequence;
  }

  remove(sequence: number): void {
    const view = new MessageView();
    this.describePresent(sequence, view);
    this.index.removed(view, 1);
    this.#subjects[sequence] = "";
  }

  reload(bytes = bytesOf(this.index.snapshot())): void {
    const source = new BytesSource(bytes);
    this.index = new MessageIndex(null, 1);
    expect(atOnce(this.index.load(source))).toBe(true);
  }

  /** Returns the number of records that the count has read. */
  expectExact(from: number, betweenSteps?: () => void): number {
    this.reads = 0;
    const count = new MatchCounter(
      this,
      new RunningCounts(this, new MessageView()),
      () => undefined,
      () => false,
    ).count(filter, from);
    let step = count.next();
    for (; step.done !== true; step = count.next()) {
      betweenSteps?.();
    }
    expect(step.value).toBe(this.#subjects.slice(from).filter((one) => one[2] === "1").length);
    return this.reads;
  }

  describePresent(sequence: number, into: MessageView): boolean {
    const { bytes, start, length } = this.#text.set(this.#subjects[sequence] ?? "");
    this.reads++;
    into.sequence = sequence;
    into.bytes = bytes;
    into.subjectStart = start;
    into.subjectLength = length;
    return true;
  }

  backLink(): number {
    return noRecord;
  }

  isPresent(sequence: number): boolean {
    return this.index.isPresent(sequence);
  }
}

test("a count reads at most one range, also after a checkpoint and removals at the head", () => {
  const source = new Source().fill(7.5);
  expect(source.expectExact(120_000)).toBeLessThan(rangeSequences);
  source.reload();
  source.fill(1);
  for (let sequence = 1; sequence < 40_000; sequence++) {
    source.remove(sequence);
  }
  for (const from of [50_000, 150_000, 240_000, 270_000]) {
    expect(source.expectExact(from)).toBeLessThan(rangeSequences);
  }
}, 60_000);

test("a count is exact if messages are stored and removed before and between its steps", () => {
  const source = new Source().fill(7.5);
  const { random, index } = source;
  const change = (): void => {
    const last = source.add("s.1.0", 2) + 1;
    if (random.isOne(20)) {
      source.remove(random.isOne(4) ? last : index.nextPresent(random.below(last)));
    }
  };
  for (let round = 0; round < 10; round++) {
    source.expectExact(1 + random.below(index.state.lastSequence), change);
    source.fill(0.3);
  }
}, 60_000);

test("the totals end when a stream gets too many subjects", () => {
  const source = new Source().fill(3).fill(0.9, 100_000);
  source.expectExact(60_000);
  expect(source.fill(1).index.ranges.isEmpty).toBe(true);
}, 60_000);

test("a checkpoint's totals omit a subject whose messages are removed", () => {
  const source = new Source().fill(2.5);
  source.remove(source.add("s.2.secret"));
  source.reload();
  expect(source.index.ranges.subjects).toContain("s.2.0");
  expect(source.index.ranges.subjects).not.toContain("s.2.secret");
  source.fill(2).expectExact(60_000);
}, 60_000);

/** The compressed index that commit 635b3c41 wrote for the messages of the next test. */
const secondFormatIndex = `
H4sIAAAAAAAAA5XWS0hUURjA8U9HSXDRdTVtFIsWQTGMbWoTXjWkYCAQgolAWgwEs5oKBoKhhkFk3Ix3MatBMFrUrhYFRREZkjGkOFo+yl72cqzG
11jqSpE5Tl35f4vO4p57fud/OXd5ROK3Dh7Jtsj2CK/brlmWmv+ur15wDu1rK7lI3173ujQazXe7x27/z/XAzfL/4Lmnem30k/3sl2+zt95l77nH
fukB+7nH7C1P0ePpZ+zJQfbYc/bIC/ZQlj34kj0wwm6PotuZHHt6jD01zp58xZ54zR6bYI9Oskem2MPT7KE37J1v2YMz7B3v2APv2ds/sNsf0Rvr
P7FnFPfOsqcVr/vMnlK89gt7UvHqr+wJxTcVj31j31A8+p29qHhkjr2geDjPPqd4aJ59VvHOH+wzigd/sk8o3vGLfVTxQIE9q3j7Avug4vYi+xN2
q34J3TnPbmWUflrpvcvcn2W30ko/rvR1K9yfYbdSSj+s9LVF7k+zW0mlH1L66lXu29ithNIPKP2m0p/4zX2M3Xmk9BtKf+wP91F2577SF5W+aY37
CLtzR+kLSn94ne8ncnznnnXd7WYdbzX7NWb2ue+JcrF8b8t7RCrMvDOu+Pw+v3mvlEpjIv4mEUtEvCKyX0RyXaVvb3RvP81J/tJePi4y7xHJXeO9
sT0iDxPuvQMi4pGqf847Wj6vwXRbxgqyVAgLAAA=
`;

test("a long stream's MIX2 checkpoint loads without totals, and later messages get them", () => {
  const source = new Source();
  for (let run = 0; run < 100; run++) {
    source.add(`s.${run % 3}.0`, 1000);
  }
  source.reload(Bun.gunzipSync(Buffer.from(secondFormatIndex, "base64")));
  expect([source.index.state.messages, source.index.ranges.isEmpty]).toEqual([100_000, true]);
  source.expectExact(40_000);
  source.fill(3).reload();
  expect(source.index.ranges.isEmpty).toBe(false);
  source.expectExact(90_000);
  source.expectExact(120_000);
}, 60_000);

/** The compressed index that commit a1602891 wrote for the same messages. */
const thirdFormatIndex = `
H4sIAAAAAAACA5XWP2gTUQDH8RfPS4U6XKdMrbWIQgohKYJditdWioWIUBAiQqdAIS7RQqZQL0FKHIwZMmWxOOgidrCgKGKlqASVpv+0Wv+0am2q
JtYm1atLvWsu0ZPfb/CF+/M+9728ZHtCaFf3Xc92CnOEdNV2FWuH/8wP7t84vbtbWKN9j31eGc2qgONf/8/5+JXa74HrHr2kQj9yGfvZa9i7RrFf
uIn9zC3sJ+9i77wPXUs/wJ6YwB59iD38GHswiz3wBLv/GXZ1ErqayWFPT2FPTmNPzGCPz2KPzmGPPMcefoE9NI89+BJ7/yvsgQXsfa+x+99g73mL
XX0HvblxEXuGuGsJe5p4w3vsSeL1H7AniMsfsceJbxGPLmPfJB75hL1EPLyCvUA8lMe+Qjy4in2JeP9n7AvEA1+wzxHv+4p9kri/gD1LvKeIfYK4
+g37PexK4xr01CnsSob086R3fcf9CexKmvTTpG9Yx/1x7EqS9E9JX1/CfS92JUH6R6SXy7jvxq7EST9O+i3Sd2zgPoo9dYf0m6Q/9AP3EeypMdKX
SO/7ifsw9tQN0hdI36rj/Ylor+6zztm9Oj+mSvKgp83jNc7e7bPP4439cmhlyam7dbdyIFaWtKLsNG91d6woj1x0OvNSri4vVbYQXdYKu6yrx77T
FAO1nZ/5hsO6Vsf2qtb9DuNTMSG8PuPfGvcu49hrHLnzlXdHhh21d80XzWd5TYhV4ztzQ/jZVJ0Qt+P2Zy3GVRI7/1qvrbZek9X9BmlYJvdKCwAA

`;

test("a long stream's MIX3 checkpoint loads with its totals", () => {
  const source = new Source();
  for (let run = 0; run < 100; run++) {
    source.add(`s.${run % 3}.0`, 1000);
  }
  source.reload(Bun.gunzipSync(Buffer.from(thirdFormatIndex, "base64")));
  expect([source.index.state.messages, source.index.ranges.isEmpty]).toEqual([100_000, false]);
  source.expectExact(40_000);
}, 60_000);
