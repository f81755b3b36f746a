// Runs the message store contract tests against the memory store, with both file and memory size
// accounting.

import { describe, expect, test } from "bun:test";
import { MemoryStore } from "../../../src/jetstream/store/memory/memory-store.ts";
import { runOfOne } from "../../../src/jetstream/store/message-store.ts";
import { MessageView } from "../../../src/jetstream/store/message-view.ts";
import { SubjectFilter } from "../../../src/jetstream/store/subject-filter.ts";
import { countContract } from "./count-contract.ts";
import { messageStoreContract, newMessage, type OpenedStore } from "./message-store-contract.ts";
import { recordsContract } from "./records-contract.ts";

function opened(cost: "file" | "memory", firstSequence: number): OpenedStore {
  const store = new MemoryStore({ cost, firstSequence, onWritten: () => undefined });
  return {
    store,
    cost,
    commit: () => {
      store.settle();
      return Promise.resolve();
    },
    reopen: null,
    dispose: () => store.close(),
  };
}

messageStoreContract("memory", (first) => Promise.resolve(opened("memory", first)));
recordsContract("memory", (first) => Promise.resolve(opened("memory", first)));
countContract("memory", (first) => Promise.resolve(opened("memory", first)));
messageStoreContract("memory that counts as files", (first) =>
  Promise.resolve(opened("file", first)),
);

describe("the memory of a memory store", () => {
  test("is small when the store is new or empty again", () => {
    const { store } = opened("memory", 1);
    expect(store.memoryBytes).toBeLessThan(4000);
    for (let sequence = 1; sequence <= 50_000; sequence++) {
      store.append(runOfOne(newMessage({ sequence, subject: `k.${sequence}` })));
    }
    expect(store.memoryBytes).toBeGreaterThan(1_000_000);
    store.removeBelow(50_001);
    expect(store.memoryBytes).toBeLessThan(4000);
  });

  test("has an overhead of less than 40 bytes per message", () => {
    const { store } = opened("memory", 1);
    const body = new Uint8Array(100);
    const count = 100_000;
    for (let sequence = 1; sequence <= count; sequence++) {
      store.append(
        runOfOne(newMessage({ sequence, subject: "orders.new", bodyBytes: body, bodyLength: 100 })),
      );
    }
    expect(store.memoryBytes / count).toBeLessThan(12);
  });

  test("is reclaimed when a few subjects are overwritten repeatedly", () => {
    const { store } = opened("memory", 1);
    const last = new Map<string, number>();
    const body = new Uint8Array(200).fill(1);
    for (let sequence = 1; sequence <= 60_000; sequence++) {
      // A few keys are never overwritten, so they remain among the removed messages.
      const subject = sequence % 997 === 0 ? `cold.${sequence}` : `hot.${sequence % 50}`;
      store.append(runOfOne(newMessage({ sequence, subject, bodyBytes: body, bodyLength: 200 })));
      const before = last.get(subject);
      if (before !== undefined) {
        store.remove(before, false);
      }
      last.set(subject, sequence);
    }
    expect(store.state.messages).toBe(110);
    expect(store.memoryBytes).toBeLessThan(100_000);
    const view = new MessageView();
    let seen = 0;
    for (let at = 0; store.next(SubjectFilter.all, at, view); at = view.sequence + 1) {
      expect(view.bodyLength).toBe(200);
      expect(last.get(view.subject)).toBe(view.sequence);
      seen++;
    }
    expect(seen).toBe(110);
  });

  test("is reclaimed from the start of a stream that keeps its newest messages", () => {
    const { store } = opened("memory", 1);
    const body = new Uint8Array(500);
    for (let sequence = 1; sequence <= 40_000; sequence++) {
      store.append(runOfOne(newMessage({ sequence, bodyBytes: body, bodyLength: 500 })));
      store.removeBelow(sequence - 99);
    }
    expect(store.state.messages).toBe(100);
    expect(store.memoryBytes).toBeLessThan(700_000);
  });

  test("is released only where it contains no message", () => {
    let released = 0;
    const pages = {
      preferLargePages: () => undefined,
      release: (bytes: Uint8Array, offset: number, length: number) => {
        released += length;
        bytes.fill(0xee, offset, offset + length);
      },
    };
    const store = new MemoryStore({
      cost: "memory",
      firstSequence: 1,
      onWritten: () => undefined,
      pages,
    });
    const body = new Uint8Array(1000);
    const count = 40_000;
    for (let sequence = 1; sequence <= count; sequence++) {
      body.fill(sequence % 251);
      store.append(runOfOne(newMessage({ sequence, bodyBytes: body, bodyLength: 1000 })));
      // Ranges of messages are removed entirely, partly or not at all.
      const old = sequence - 3000;
      const stretch = Math.floor(old / 1500) % 3;
      if (old > 0 && (stretch === 0 || (stretch === 1 && old % 4 > 0))) {
        store.remove(old, false);
      }
      if (sequence % 700 === 0) {
        store.settle();
      }
    }
    store.settle();
    const view = new MessageView();
    let seen = 0;
    for (let at = 0; store.next(SubjectFilter.all, at, view); at = view.sequence + 1) {
      const isOwn = view.body.every((byte) => byte === view.sequence % 251);
      expect([view.sequence, isOwn]).toEqual([view.sequence, true]);
      seen++;
    }
    expect(seen).toBe(store.state.messages);
    expect(released).toBeGreaterThan(10_000_000);
  });
});
