import { describe, expect, test } from "bun:test";
import { atOnce } from "../../../../../src/base/gradual.ts";
import { TextBytes } from "../../../../../src/base/text-bytes.ts";
import { lowerBound, upperBound } from "../../../../../src/jetstream/store/index/match-bounds.ts";
import {
  type IndexedStore,
  MessageIndex,
} from "../../../../../src/jetstream/store/index/message-index.ts";
import { noRecord } from "../../../../../src/jetstream/store/index/subject-chains.ts";
import { messageTag } from "../../../../../src/jetstream/store/message-store.ts";
import { MessageView } from "../../../../../src/jetstream/store/message-view.ts";
import { SubjectFilter } from "../../../../../src/jetstream/store/subject-filter.ts";
import { newMessage } from "../../../../contract/message-store/message-store-contract.ts";
import { BytesSource, bytesOf } from "../../../../support/byte-snapshots.ts";

/**
 * Like a file store, it keeps no links between the messages of a subject, so the index must query
 * it.
 */
class Listed implements IndexedStore {
  readonly subjects: Map<number, string> = new Map();
  readonly index: MessageIndex = new MessageIndex(this, 1);
  asked = 0;

  add(sequence: number, subject: string, fields: { expires?: number; tags?: number } = {}): void {
    this.subjects.set(sequence, subject);
    const { expires = 0, tags = 0 } = fields;
    this.index.added(
      newMessage({ sequence, expiresMicros: expires, tags }),
      new TextBytes().set(subject),
      10,
    );
  }

  remove(sequence: number): void {
    const subject = this.subjects.get(sequence) ?? "";
    this.subjects.delete(sequence);
    const view = new MessageView();
    view.sequence = sequence;
    view.bytes = new TextEncoder().encode(subject);
    view.subjectLength = view.bytes.length;
    this.index.removed(view, 10);
  }

  firstOf({ text: subject }: TextBytes, from: number, to: number): number {
    this.asked++;
    return this.#of(subject, from, to)[0] ?? 0;
  }

  lastOf({ text: subject }: TextBytes, from: number, to: number): number {
    this.asked++;
    return this.#of(subject, from, to).at(-1) ?? 0;
  }

  #of(subject: string, from: number, to: number): readonly number[] {
    return [...this.subjects]
      .filter(([sequence, own]) => own === subject && sequence >= from && sequence <= to)
      .map(([sequence]) => sequence);
  }
}

/** Reads a serialized index from a byte array. */
function dumped(index: MessageIndex): Uint8Array {
  return bytesOf(index.snapshot());
}

describe("the index of a store without per-subject links", () => {
  test("looks up a subject's first and last message only on demand", () => {
    const store = new Listed();
    for (let sequence = 1; sequence <= 9; sequence++) {
      store.add(sequence, sequence % 3 === 0 ? "b" : "a");
    }
    store.remove(1);
    store.remove(2);
    store.remove(8);
    expect(store.asked).toBe(0);
    expect(store.index.totals("a")).toEqual({ messages: 3, first: 4, last: 7 });
    expect(store.asked).toBe(2);
    expect(store.index.totals("a")).toEqual({ messages: 3, first: 4, last: 7 });
    expect(store.asked).toBe(2);
  });

  test("needs no search when one message is left and one end is known", () => {
    const store = new Listed();
    store.add(1, "k");
    store.add(2, "k");
    store.remove(1);
    expect(store.index.totals("k")).toEqual({ messages: 1, first: 2, last: 2 });
    store.add(3, "k");
    store.remove(3);
    expect(store.index.totals("k")).toEqual({ messages: 1, first: 2, last: 2 });
    expect(store.asked).toBe(0);
  });

  test("knows a subject's last message again after a new one is stored", () => {
    const store = new Listed();
    for (const sequence of [1, 2, 3]) {
      store.add(sequence, "k");
    }
    store.remove(3);
    store.add(4, "k");
    expect(store.index.lastOf("k")).toBe(4);
    expect(store.asked).toBe(0);
  });

  test("narrows a search using its per-subject information", () => {
    const store = new Listed();
    store.add(1, "a.1");
    store.add(50, "b");
    store.add(70, "a.2");
    store.add(80, "b");
    const filter = new SubjectFilter(["a.*"]);
    const { index } = store;
    const source = { index, isPresent: () => true, backLink: () => noRecord };
    expect(atOnce(lowerBound(source, filter, 2))).toBe(70);
    expect(atOnce(lowerBound(source, filter, 71))).toBe(81);
    expect(atOnce(upperBound(index, filter, 60))).toBe(1);
    expect(atOnce(upperBound(index, filter, 75))).toBe(70);
    expect(index.firstPossible("b", 60)).toBe(60);
  });
});

describe("an index on disk", () => {
  function filled(): Listed {
    const store = new Listed();
    for (let sequence = 1; sequence <= 3000; sequence++) {
      const tags = sequence % 5 === 0 ? messageTag.messageId | messageTag.sourced : 0;
      store.add(sequence, `s.${sequence % 700}`, { expires: sequence % 7 ? 0 : sequence, tags });
    }
    for (let sequence = 1; sequence < 3000; sequence += 3) {
      store.remove(sequence);
    }
    return store;
  }

  test("is the same when it is loaded", () => {
    const { index } = filled();
    const other = new Listed();
    expect(atOnce(other.index.load(new BytesSource(dumped(index))))).toBe(true);
    expect({ ...other.index.state }).toEqual({ ...index.state });
    expect(dumped(other.index)).toEqual(dumped(index));
    expect(other.index.totals("s.5")?.messages).toBe(index.totals("s.5")?.messages ?? -1);
    expect(other.index.expired(100, 3)).toEqual(index.expired(100, 3));
    const tagged: number[] = [];
    other.index.eachTagged(messageTag.sourced, 2980, (sequence) => {
      tagged.push(sequence);
      return true;
    });
    expect(tagged).toEqual([2985, 2990, 3000]);
    other.index.added(newMessage({ sequence: 3001 }), new TextBytes().set("s.new"), 10);
    expect(other.index.state.messages).toBe(index.state.messages + 1);
  });

  test("that is truncated is rejected and leaves an empty index", () => {
    const bytes = dumped(filled().index);
    for (let length = 0; length < bytes.length; length += 997) {
      const { index } = new Listed();
      expect(atOnce(index.load(new BytesSource(bytes.subarray(0, length))))).toBe(false);
      expect(index.state.messages).toBe(0);
      expect(index.state.subjects).toBe(0);
    }
  });
});
