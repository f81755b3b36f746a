import { describe, expect, test } from "bun:test";
import { MemoryStores } from "../../../../../src/jetstream/store/memory/memory-stores.ts";
import { runOfOne } from "../../../../../src/jetstream/store/message-store.ts";
import type { StreamStoreOptions } from "../../../../../src/jetstream/store/stores.ts";
import { newMessage } from "../../../../contract/message-store/message-store-contract.ts";

const location = { account: "A", stream: "S" };
const file: StreamStoreOptions = {
  storage: "file",
  compression: "none",
  firstSequence: 1,
  isAsync: false,
};
const text = (written: string): Uint8Array => new TextEncoder().encode(written);

describe("stores in memory", () => {
  test("request one end-of-turn callback, however much is written", () => {
    let woken = 0;
    const stores = new MemoryStores({ wake: () => woken++ });
    const store = stores.openMessages(location, file);
    const journal = stores.openOrigins(location, "memory");
    const done: (string | null)[] = [];
    store.append(runOfOne(newMessage({ sequence: 1 })));
    store.append(runOfOne(newMessage({ sequence: 2 })));
    journal.append(text("change"));
    stores.describeStream(location, text("S"), (failure) => done.push(failure));
    expect([woken, store.durable, journal.durable, done]).toEqual([1, 0, 0, []]);
    stores.commitTurn();
    expect([store.durable, journal.durable, done]).toEqual([2, 1, [null]]);
    store.append(runOfOne(newMessage({ sequence: 3 })));
    expect(woken).toBe(2);
  });

  test("defer a listener's writes to the next turn", () => {
    let woken = 0;
    const stores = new MemoryStores({ wake: () => woken++ });
    const store = stores.openMessages(location, file);
    store.append(runOfOne(newMessage({ sequence: 1 })));
    store.onDurable = () => {
      if (store.state.messages < 3) {
        store.append(runOfOne(newMessage({ sequence: store.state.lastSequence + 1 })));
      }
    };
    stores.commitTurn();
    expect([store.written, store.durable, woken]).toEqual([2, 1, 2]);
    stores.commitTurn();
    stores.commitTurn();
    expect([store.written, store.durable]).toEqual([3, 3]);
  });

  test("keep assets with file storage, and list them sorted", () => {
    const stores = new MemoryStores({ wake: () => undefined });
    const none = (): void => undefined;
    stores.describeStream({ account: "B", stream: "A" }, text("BA"), none);
    stores.describeStream({ account: "A", stream: "Z" }, text("AZ"), none);
    stores.describeStream(location, text("AS"), none);
    stores.describeConsumer(location, "two", text("2"), none);
    stores.describeConsumer(location, "one", text("1"), none);
    stores.openMessages(location, file).append(runOfOne(newMessage({ sequence: 1 })));
    const journal = stores.openConsumer(location, "one");
    expect(journal.takeRecovered()).toBeNull();
    journal.replace(text("state"));
    journal.append(text("more"));
    const found = stores.find();
    expect(found.map((stream) => [stream.location.account, stream.location.stream])).toEqual([
      ["A", "S"],
      ["A", "Z"],
      ["B", "A"],
    ]);
    expect(Array.from(found[0]?.consumers ?? [], ({ name }) => name)).toEqual(["one", "two"]);
    expect(stores.openMessages(location, file).state.messages).toBe(1);
    const again = stores.openConsumer(location, "one");
    const recovered = again.takeRecovered();
    expect(recovered?.snapshot).toEqual(text("state"));
    expect(recovered?.changes).toEqual([text("more")]);
    stores.removeStream(location, none);
    expect(stores.find().length).toBe(2);
    expect(stores.openMessages(location, file).state.messages).toBe(0);
  });

  test("forget assets with memory storage", () => {
    const stores = new MemoryStores({ wake: () => undefined });
    const memory = { ...file, storage: "memory" as const };
    stores.openMessages(location, memory).append(runOfOne(newMessage({ sequence: 1 })));
    const journal = stores.openOrigins(location, "memory");
    journal.append(text("change"));
    expect(journal.changeBytes).toBe(0);
    expect(stores.openMessages(location, memory).state.messages).toBe(0);
    expect(stores.openOrigins(location, "memory").takeRecovered()).toBeNull();
  });
});
