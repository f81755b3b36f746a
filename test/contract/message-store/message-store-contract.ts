// Defines the tests that every message store must pass: random call sequences compared with a
// simple model store, and individual tests for durability tickets and expiry.

import { describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import { utf8Bytes, utf8Length } from "../../../src/base/text.ts";
import { TextBytes } from "../../../src/base/text-bytes.ts";
import { messageCost } from "../../../src/jetstream/store/message-cost.ts";
import {
  emptyMessage,
  type MessageStore,
  messageTag,
  type NewMessage,
  runOfOne,
} from "../../../src/jetstream/store/message-store.ts";
import { MessageView } from "../../../src/jetstream/store/message-view.ts";
import { SubjectFilter } from "../../../src/jetstream/store/subject-filter.ts";
import { anyText } from "../../support/any-text.ts";
import { seeds } from "../../support/seeds.ts";
import { type PlainMessage, PlainStore } from "./plain-store.ts";

/** One store, opened for a test. */
export interface OpenedStore {
  readonly store: MessageStore;
  /** How the store computes the size of a message. */
  readonly cost: "file" | "memory";
  /** Ends the turn. When it resolves, all writes are durable and `onDurable` has been called. */
  commit(): Promise<void>;
  /** Closes and reopens the store, as in a restart. Null if the store does not survive restarts. */
  reopen: (() => Promise<MessageStore>) | null;
  /** Releases the store's resources. */
  dispose(): Promise<void>;
}

export type OpenStore = (firstSequence: number) => Promise<OpenedStore>;

const encoder: TextEncoder = new TextEncoder();
const subjects = ["a", "a.b", "a.c", "b.1.x", "b.2.x", "b.2.上\udce9", "b.3.\xe9", "c"] as const;
const filters: readonly SubjectFilter[] = [
  SubjectFilter.all,
  ...subjects.map((subject) => new SubjectFilter([subject])),
  ...["a.*", "b.*.x", "b.>", "*", "none", "none.>"].map((pattern) => new SubjectFilter([pattern])),
  new SubjectFilter(["a.>", "b.2.*", "a.b"]),
  new SubjectFilter(["c", "none", "b.1.x"]),
  new SubjectFilter(["a", ">"]),
];
const stepsPerSeed = 120;

/** A small portable random generator, so that a seed always gives the same run. */
export class Dice {
  #state: number;

  constructor(seed: number) {
    this.#state = (seed * 2_654_435_761 + 1) >>> 0;
  }

  below(bound: number): number {
    this.#state = (Math.imul(this.#state, 1_664_525) + 1_013_904_223) >>> 0;
    return Math.floor((this.#state / 2 ** 32) * bound);
  }

  pick<T>(from: readonly T[]): T {
    return from[this.below(from.length)] as T;
  }
}

export function newMessage(fields: Partial<NewMessage>): NewMessage {
  const first = { sequence: 1, timeMicros: 1_700_000_000_000_000, subject: "a" };
  return { ...emptyMessage(), ...first, ...fields };
}

function withText(headers: string, body: string, fields: Partial<NewMessage>): NewMessage {
  // The message is surrounded by other bytes, as it is in the fabric's input window.
  const bytes = encoder.encode(`..${headers}${body}..`);
  return newMessage({
    headerBytes: bytes,
    headerStart: 2,
    headerLength: headers.length,
    bodyBytes: bytes,
    bodyStart: 2 + headers.length,
    bodyLength: body.length,
    ...fields,
  });
}

function shown(view: MessageView): Omit<PlainMessage, "tags"> {
  return {
    sequence: view.sequence,
    timeMicros: view.timeMicros,
    restNanos: view.restNanos,
    subject: view.subject,
    headers: String.fromCharCode(...view.headers),
    body: String.fromCharCode(...view.body),
    expiresMicros: view.expiresMicros,
  };
}

function withoutTags(message: PlainMessage | null): Omit<PlainMessage, "tags"> | null {
  if (message === null) {
    return null;
  }
  const { tags: _, ...rest } = message;
  return rest;
}

function stateOf(store: MessageStore): Readonly<Record<string, number>> {
  const { state } = store;
  return {
    messages: state.messages,
    bytes: state.bytes,
    firstSequence: state.firstSequence,
    lastSequence: state.lastSequence,
    firstTimeMicros: state.firstTimeMicros,
    firstRestNanos: state.firstRestNanos,
    lastTimeMicros: state.lastTimeMicros,
    lastRestNanos: state.lastRestNanos,
    subjects: state.subjects,
    deleted: state.deleted,
  };
}

/** Applies the same calls to the store under test and to the model store. */
class Pair {
  store: MessageStore;
  readonly plain: PlainStore;
  readonly #dice: Dice;
  readonly #view: MessageView = new MessageView();
  #time = 1_700_000_000_000_000;

  constructor(opened: OpenedStore, firstSequence: number, dice: Dice) {
    this.store = opened.store;
    this.#dice = dice;
    this.plain = new PlainStore(firstSequence, ({ subject, headers, body }) =>
      messageCost(opened.cost, utf8Length(subject), headers.length, body.length),
    );
  }

  change(): void {
    const dice = this.#dice;
    const kind = dice.below(100);
    const near = this.#nearSequence();
    if (kind < 50) {
      this.#append();
    } else if (kind < 60) {
      this.#appendRun();
    } else if (kind < 64) {
      this.#removeMatching(dice.pick(filters), near, this.#nearSequence());
    } else if (kind < 90) {
      expect(this.store.remove(near, dice.below(2) === 0)).toBe(this.plain.remove(near));
    } else if (kind < 93) {
      this.store.skipTo(near);
      this.plain.skipTo(near);
    } else if (kind < 98) {
      expect(this.store.removeBelow(near)).toBe(this.plain.removeBelow(near));
    } else {
      expect(this.store.removeBelow(this.store.state.lastSequence + 1)).toBe(
        this.plain.removeAll(),
      );
    }
    expect(stateOf(this.store)).toEqual(this.plain.state);
  }

  look(): void {
    const dice = this.#dice;
    const near = this.#nearSequence();
    const filter = dice.pick(filters);
    const found = this.store.read(near, this.#view);
    expect(found ? shown(this.#view) : null).toEqual(withoutTags(this.plain.read(near)));
    const next = this.store.next(filter, near, this.#view);
    expect(next ? shown(this.#view) : null).toEqual(withoutTags(this.plain.next(filter, near)));
    const subject = dice.pick(subjects);
    expect(this.store.nextOf(new TextBytes().set(subject), near)).toBe(
      this.plain.next(new SubjectFilter([subject]), near)?.sequence ?? 0,
    );
    const previous = this.store.previous(filter, near, this.#view);
    expect(previous ? shown(this.#view) : null).toEqual(
      withoutTags(this.plain.previous(filter, near)),
    );
    expect(this.store.count(filter, near)).toBe(this.plain.count(filter, near));
    const time = this.#time - dice.below(400);
    expect(this.store.sequenceAt(time)).toBe(this.plain.sequenceAt(time));
  }

  lookAtAll(): void {
    const { store, plain } = this;
    expect(stateOf(store)).toEqual(plain.state);
    for (const filter of filters) {
      this.#lookAtFilter(filter);
    }
    const gaps: [number, number][] = [];
    store.index.eachGap((first, last) => {
      gaps.push([first, last]);
      return true;
    });
    expect(gaps).toEqual([...plain.gaps()] as [number, number][]);
    for (const tag of Object.values(messageTag)) {
      const from = this.#nearSequence();
      const tagged: number[] = [];
      store.index.eachTagged(tag, from, (sequence) => {
        tagged.push(sequence);
        return true;
      });
      expect(tagged).toEqual([...plain.tagged(tag, from)]);
    }
    const now = this.#time + this.#dice.below(2000) - 1000;
    expect(store.index.expired(now, 5)).toEqual([...plain.expired(now, 5)]);
    expect(store.index.expired(now, 5)).toEqual([...plain.expired(now, 5)]);
    expect(store.index.nextExpiryMicros).toBe(plain.nextExpiryMicros);
  }

  #lookAtFilter(filter: SubjectFilter): void {
    const seen: number[] = [];
    let at = 0;
    while (this.store.next(filter, at, this.#view)) {
      seen.push(this.#view.sequence);
      at = this.#view.sequence + 1;
    }
    const wanted = this.plain.messages.filter(({ subject }) => filter.matches(subject));
    expect(seen).toEqual(wanted.map(({ sequence }) => sequence));
    const totals: unknown[] = [];
    this.store.eachSubject(filter, (subject, { messages, first, last }) => {
      totals.push([subject, { messages, first, last }]);
      return true;
    });
    expect(totals).toEqual([...this.plain.subjects(filter)]);
    if (filter.literal !== null) {
      const own = this.plain.subjects(filter)[0]?.[1] ?? null;
      expect(this.store.subjectTotals(filter.literal)).toEqual(own);
    }
  }

  /** The store may stop at any sequence. */
  #removeMatching(filter: SubjectFilter, from: number, below: number): void {
    const reported: number[] = [];
    const next = this.store.removeMatching?.(filter, from, below, (at) => reported.push(at));
    const end = Math.min(next ?? from, below);
    const matches = this.plain.messages
      .filter(
        ({ sequence, subject }) => sequence >= from && sequence < end && filter.matches(subject),
      )
      .map(({ sequence }) => sequence);
    expect(reported).toEqual(matches);
    for (const sequence of matches) {
      this.plain.remove(sequence);
    }
  }

  #append(): void {
    const dice = this.#dice;
    // The clock sometimes steps back.
    this.#time += dice.below(30) === 0 ? -dice.below(300) : dice.below(20);
    const hasHeaders = dice.below(3) === 0;
    const message = withText(
      hasHeaders ? `NATS/1.0\r\nK: ${"v".repeat(dice.below(20))}\r\n\r\n` : "",
      "body ".repeat(dice.below(60)).slice(dice.below(5)),
      {
        sequence: this.plain.lastSequence + (dice.below(10) === 0 ? 1 + dice.below(5) : 1),
        timeMicros: this.#time,
        restNanos: dice.below(1000),
        subject: dice.pick(subjects),
        expiresMicros: dice.below(4) === 0 ? this.#time + 1 + dice.below(1000) : 0,
        tags: dice.below(3) === 0 ? dice.below(8) : 0,
      },
    );
    this.plain.append(message);
    this.store.append(runOfOne(message));
  }

  #appendRun(): void {
    const dice = this.#dice;
    this.#time += dice.below(20);
    const bodies = Array.from({ length: 1 + dice.below(9) }, () => "run ".repeat(dice.below(90)));
    const subject = dice.pick(subjects);
    const hasHeaders = dice.below(2) === 0;
    const headers = bodies.map((_, at) => (hasHeaders ? `NATS/1.0\r\nA: ${10 ** at}\r\n\r\n` : ""));
    const tags = hasHeaders ? dice.below(8) : 0;
    const firstSequence = this.plain.lastSequence + 1;
    const select = (index: number): NewMessage =>
      withText(headers[index] ?? "", bodies[index] ?? "", {
        sequence: firstSequence + index,
        timeMicros: this.#time + index,
        subject,
        tags,
      });
    const count = bodies.length;
    const contentBytes = utf8Length(subject) * count + [...headers, ...bodies].join("").length;
    const ticket = this.store.written + 1;
    this.store.append({
      count,
      subject: new TextBytes().set(subject),
      contentBytes,
      select,
    });
    expect(this.store.written).toBe(ticket);
    for (let index = 0; index < count; index++) {
      this.plain.append(select(index));
    }
    this.#time += count;
  }

  #nearSequence(): number {
    const { firstSequence, lastSequence } = this.plain;
    return Math.max(0, firstSequence - 3 + this.#dice.below(lastSequence - firstSequence + 7));
  }
}

export async function compareWithPlainList(open: OpenStore): Promise<void> {
  for (const seed of seeds(25)) {
    const dice = new Dice(seed);
    const first = dice.pick([1, 1, 7, 65_530]);
    const opened = await open(first);
    const pair = new Pair(opened, first, dice);
    for (let step = 0; step < stepsPerSeed; step++) {
      pair.change();
      pair.look();
      if (dice.below(20) === 0) {
        await opened.commit();
      }
    }
    pair.lookAtAll();
    await opened.commit();
    if (opened.reopen !== null) {
      pair.store = await opened.reopen();
      pair.lookAtAll();
    }
    await opened.dispose();
  }
}

export function messageStoreContract(name: string, open: OpenStore): void {
  describe(`a message store (${name})`, () => {
    test("agrees with a plain list after any calls", async () => {
      await compareWithPlainList(open);
    });

    test("removes ranges with more messages and subjects than one batch takes", async () => {
      const opened = await open(1);
      const plain = new PlainStore(1, ({ subject }) =>
        messageCost(opened.cost, utf8Length(subject), 0, 0),
      );
      for (let sequence = 1; sequence <= 20_000; sequence++) {
        const isLong = sequence > 9000 && sequence < 10_000;
        const subject = isLong ? `${"é".repeat(200)}.${sequence}` : `s.${sequence % 300}`;
        const message = newMessage({ sequence, timeMicros: sequence, subject });
        plain.append(message);
        opened.store.append(runOfOne(message));
      }
      await opened.commit();
      expect(opened.store.removeBelow(19_500)).toBe(plain.removeBelow(19_500));
      const compare = (store: MessageStore): void => {
        expect(stateOf(store)).toEqual(plain.state);
        for (const [subject, totals] of plain.subjects(SubjectFilter.all)) {
          expect(store.subjectTotals(subject)).toEqual(totals);
        }
      };
      compare(opened.store);
      await opened.commit();
      compare((await opened.reopen?.()) ?? opened.store);
      await opened.dispose();
    });

    test("keeps any text in subjects and headers, and finds it after a restart", async () => {
      const opened = await open(1);
      const texts = [...new Set(await fc.sample(anyText, { numRuns: 100 }))];
      for (const [at, subject] of texts.entries()) {
        const headers = { headerBytes: utf8Bytes(subject), headerLength: utf8Length(subject) };
        opened.store.append(runOfOne(newMessage({ sequence: at + 1, subject, ...headers })));
      }
      await opened.commit();
      const store = (await opened.reopen?.()) ?? opened.store;
      const view = new MessageView();
      for (const [at, text] of texts.entries()) {
        expect(store.next(new SubjectFilter([text]), 1, view), text).toBe(true);
        expect([view.sequence, view.subject, view.headers]).toEqual([
          at + 1,
          text,
          utf8Bytes(text),
        ]);
      }
      await opened.dispose();
    });

    test("appending at a much higher sequence marks the gap as deleted", async () => {
      const opened = await open(1);
      const { store } = opened;
      store.append(runOfOne(newMessage({ sequence: 1 })));
      store.append(runOfOne(newMessage({ sequence: 1_000_000_000_000, subject: "b" })));
      expect(store.state.deleted).toBe(999_999_999_998);
      const view = new MessageView();
      expect(store.next(SubjectFilter.all, 2, view)).toBe(true);
      expect(view.sequence).toBe(1_000_000_000_000);
      expect(store.remove(1, false)).toBe(true);
      expect(store.state.firstSequence).toBe(1_000_000_000_000);
      expect(store.state.deleted).toBe(0);
      await opened.dispose();
    });

    test("writes become durable at the end of the turn, and are reported afterwards", async () => {
      const opened = await open(1);
      const { store } = opened;
      const told: number[] = [];
      store.onDurable = () => told.push(store.durable);
      store.append(runOfOne(newMessage({ sequence: 1 })));
      store.append(runOfOne(newMessage({ sequence: 2 })));
      const ticket = store.written;
      expect(ticket).toBeGreaterThanOrEqual(2);
      expect(told).toEqual([]);
      await opened.commit();
      expect(store.durable).toBe(ticket);
      expect(told.at(-1)).toBe(ticket);
      for (const change of [
        () => store.remove(1, true),
        () => store.skipTo(10),
        () => store.removeBelow(5),
        () => store.removeBelow(store.state.lastSequence + 1),
      ]) {
        const before = store.written;
        change();
        expect(store.written).toBeGreaterThan(before);
        await opened.commit();
        expect(store.durable).toBe(store.written);
      }
      await opened.dispose();
    });

    test("removing below a future sequence advances the next sequence to it", async () => {
      const opened = await open(1);
      const { store } = opened;
      store.append(runOfOne(newMessage({ sequence: 1 })));
      expect(store.removeBelow(100)).toBe(1);
      expect(store.state.firstSequence).toBe(100);
      expect(store.state.lastSequence).toBe(99);
      store.append(runOfOne(newMessage({ sequence: 100 })));
      expect(store.state.messages).toBe(1);
      await opened.dispose();
    });

    test("a read or search that finds nothing returns false", async () => {
      const opened = await open(1);
      const { store } = opened;
      store.append(runOfOne(newMessage({ sequence: 1, subject: "a" })));
      const view = new MessageView();
      expect(store.read(1, view)).toBe(true);
      expect(store.next(new SubjectFilter(["b"]), 1, view)).toBe(false);
      expect(store.previous(new SubjectFilter(["b"]), 1, view)).toBe(false);
      expect(store.read(2, view)).toBe(false);
      await opened.dispose();
    });

    test("messages of any size come back as they were", async () => {
      const opened = await open(1);
      const { store } = opened;
      const sizes = [0, 1, 3, 4, 127, 128, 1000, 70_000, 300_000, 5, 1_100_000, 2];
      for (const [index, size] of sizes.entries()) {
        const body = Uint8Array.from({ length: size }, (_, at) => (at * 7 + index) & 255);
        store.append(
          runOfOne(
            newMessage({ sequence: index + 1, bodyBytes: body, bodyLength: size, subject: "s.t" }),
          ),
        );
      }
      await opened.commit();
      const view = new MessageView();
      for (const [index, size] of sizes.entries()) {
        expect(store.read(index + 1, view)).toBe(true);
        expect(view.bodyLength).toBe(size);
        expect(view.body.every((byte, at) => byte === ((at * 7 + index) & 255))).toBe(true);
      }
      await opened.dispose();
    });

    test("a filter that matches one message in ten thousand finds it from both ends", async () => {
      const opened = await open(1);
      const { store } = opened;
      const count = 10_000;
      for (let sequence = 1; sequence <= count; sequence++) {
        const subject = sequence === 7000 ? "rare.one" : `often.${sequence % 10}`;
        store.append(runOfOne(newMessage({ sequence, subject })));
      }
      await opened.commit();
      const view = new MessageView();
      const rare = new SubjectFilter(["rare.*"]);
      expect(store.next(rare, 1, view)).toBe(true);
      expect(view.sequence).toBe(7000);
      expect(store.next(rare, 7001, view)).toBe(false);
      expect(store.previous(rare, count, view)).toBe(true);
      expect(view.sequence).toBe(7000);
      expect(store.previous(rare, 6999, view)).toBe(false);
      expect(store.count(rare, 1)).toBe(1);
      expect(store.count(new SubjectFilter(["often.3"]), 5000)).toBe(500);
      await opened.dispose();
    });

    test("one subject of fifty is read to the end while its messages are removed and added", async () => {
      const opened = await open(1);
      const { store } = opened;
      const dice = new Dice(7);
      const wanted = new SubjectFilter(["s.7"]);
      const there: number[] = [];
      const add = (count: number): void => {
        for (let left = count; left > 0; left--) {
          const sequence = store.state.lastSequence + 1;
          const number = dice.below(50);
          store.append(runOfOne(newMessage({ sequence, subject: `s.${number}` })));
          if (number === 7) {
            there.push(sequence);
          }
        }
      };
      const view = new MessageView();
      const next = (from: number): number => (store.next(wanted, from, view) ? view.sequence : 0);
      const nextThere = (from: number): number => there.find((at) => at >= from) ?? 0;
      add(3000);
      await opened.commit();
      for (let at = 0, round = 0; ; at = nextThere(at + 1), round++) {
        expect(next(at + 1)).toBe(nextThere(at + 1));
        if (nextThere(at + 1) === 0) {
          break;
        }
        const gone = dice.below(8) === 0 ? there.splice(dice.below(there.length), 1) : [];
        for (const sequence of gone) {
          expect(store.remove(sequence, false)).toBe(true);
        }
        if (round < 20) {
          add(40);
        }
        const anywhere = dice.below(store.state.lastSequence) + 1;
        expect(next(anywhere)).toBe(nextThere(anywhere));
      }
      await opened.commit();
      await opened.dispose();
    });
  });
}
