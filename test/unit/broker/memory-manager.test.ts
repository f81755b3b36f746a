// Tests the memory manager: outbox memory is prepared under load and released afterwards, and
// garbage is collected as the process grows.

import { describe, expect, test } from "bun:test";
import { MemoryManager, maxReadyBytes } from "../../../src/broker/memory-manager.ts";
import { noSlot } from "../../../src/wasm/fabric-handles.ts";
import { wasmImplementationsFound } from "../../contract/fabric/fabric-implementations.ts";
import { bytes, type Client, Stage } from "../../contract/fabric/fabric-stage.ts";
import { SimulatedTime } from "../../simulation/host/simulated-time.ts";

const mebibyte = 1024 * 1024;
/** Longer than the manager's check interval, and than it takes to prepare a reserve. */
const aWhile = 1_500;
const longIdle = 10_000;

function openScene(create: (seed: number) => Stage["fabric"], isAtRest = false) {
  const time = new SimulatedTime();
  if (isAtRest) {
    const every = time.every.bind(time);
    time.every = (millis, action: (plannedMillis?: number) => void): Disposable => {
      const plannedMillis = Math.max(millis, 1000);
      let collected = 0;
      return every(plannedMillis, () => {
        // The CPU time of a collection interrupts the rest.
        const isBusy = seen.collected > collected;
        collected = seen.collected;
        action(isBusy ? millis : plannedMillis);
      });
    };
  }
  const stage = new Stage(create(1));
  const seen = { prepared: 0, released: 0, collected: 0, young: 0, resident: 50 * mebibyte };
  const memory = {
    prepare: (_bytes: Uint8Array, _offset: number, length: number) => {
      seen.prepared += length;
      seen.resident += length;
    },
    release: (released: Uint8Array, offset: number, length: number) => {
      released.fill(0, offset, offset + length);
      seen.released += length;
      seen.resident -= length;
    },
    collect: () => {
      throw new Error("everybody would wait");
    },
    collectInBackground: () => {
      seen.collected += 1;
    },
    collectYoung: () => {
      seen.young += 1;
    },
    copy: () => undefined,
    preferLargePages: () => undefined,
  };
  const process = {
    pid: 1,
    executableName: "midge",
    runtime: "bun0.0.0",
    hostName: "here",
    cores: 1,
    memoryBytes: 1024 * mebibyte,
    residentBytes: () => seen.resident,
    cpuPercent: () => 0,
    cpuSeconds: () => 0,
    environment: () => undefined,
  };
  const stateWriter = new MemoryManager(
    { timers: time, clock: time, memory, process },
    stage.fabric.outboxMemory,
  );
  const receiver = stage.client();
  receiver.send("SUB a 1\r\n");
  return { time, stage, seen, stateWriter, receiver, publisher: stage.client() };
}

const body = "x".repeat(1000);
const thousand: Uint8Array = bytes(`PUB a ${body.length}\r\n${body}\r\n`.repeat(1000));

/** Publishes this many megabytes, and reads each before publishing the next. */
function pass(publisher: Client, receiver: Client, megabytes: number): void {
  for (let passed = 0; passed < megabytes; passed += 1) {
    publisher.send(thousand);
    receiver.discard();
  }
}

for (const { name, create } of wasmImplementationsFound) {
  describe(`the memory manager (${name})`, () => {
    test("leaves an idle server alone", async () => {
      const { time, seen, stateWriter } = openScene(create);
      await time.run(longIdle);
      expect(seen).toEqual({
        prepared: 0,
        released: 0,
        collected: 0,
        young: 0,
        resident: 50 * mebibyte,
      });
      stateWriter[Symbol.dispose]();
    });

    test("pre-allocates memory for a stalled receiver, but only under load", async () => {
      const { time, stage, seen, stateWriter, receiver, publisher } = openScene(create);
      pass(publisher, receiver, 150);
      await time.run(250);
      expect(seen.prepared).toBeGreaterThan(0);
      for (let rounds = 0; rounds < 6; rounds += 1) {
        pass(publisher, receiver, 150);
        await time.run(250);
      }
      expect(seen.prepared).toBeGreaterThan(maxReadyBytes - 2 * mebibyte);
      expect(seen.prepared).toBeLessThanOrEqual(maxReadyBytes);
      expect(seen.collected).toBe(0);
      // The receiver stops reading. Its backlog must fit in the prepared memory.
      const { arenaBytes } = stage.fabric.memoryStatistics();
      for (let kept = 0; kept < 60; kept += 1) {
        publisher.send(thousand);
      }
      expect(stage.fabric.pendingBytes(receiver.slot)).toBeGreaterThan(60_000_000);
      expect(stage.fabric.memoryStatistics().arenaBytes - arenaBytes).toBeLessThan(mebibyte);
      expect(receiver.received().length).toBeGreaterThan(60_000_000);
      await time.run(longIdle);
      expect(seen.released).toBeGreaterThan(maxReadyBytes - 10 * mebibyte);
      stateWriter[Symbol.dispose]();
    });

    test("releases the buffers of large messages once they are idle, and can use them again", async () => {
      const { time, stage, seen, stateWriter, receiver } = openScene(create);
      const large = "y".repeat(1_000_000);
      const publish = bytes(`PUB a ${large.length}\r\n${large}\r\n`);
      const publishers = Array.from({ length: 8 }, () => stage.client());
      const burst = (): void => {
        for (const publisher of publishers) {
          publisher.send(publish.subarray(0, -10));
        }
        for (const publisher of publishers) {
          publisher.send(publish.subarray(-10));
          expect(receiver.received() === `MSG a 1 ${large.length}\r\n${large}\r\n`).toBeTrue();
        }
      };
      burst();
      await time.run(2500);
      expect(seen.released).toBe(0);
      await time.run(2000);
      const { released } = seen;
      expect(released).toBeGreaterThan(8 * large.length);
      await time.run(longIdle);
      expect(seen.released).toBe(released);
      const { arenaBytes } = stage.fabric.memoryStatistics();
      burst();
      expect(stage.fabric.memoryStatistics().arenaBytes).toBe(arenaBytes);
      stateWriter[Symbol.dispose]();
    });

    test("pre-allocates nothing for moderate traffic", async () => {
      const { time, seen, stateWriter, receiver, publisher } = openScene(create);
      for (let rounds = 0; rounds < 8; rounds += 1) {
        pass(publisher, receiver, 20);
        await time.run(250);
      }
      expect(seen.prepared).toBe(0);
      stateWriter[Symbol.dispose]();
    });

    test("pre-allocates nothing for messages that the server itself sends", async () => {
      const { time, stage, seen, stateWriter, receiver } = openScene(create);
      const message = {
        account: stage.account,
        origin: noSlot,
        subject: "a",
        reply: "",
        headers: bytes(""),
        body: thousand,
      };
      for (let megabytes = 0; megabytes < 150; megabytes += 1) {
        expect(stage.fabric.publish(message)).toBe(1);
        receiver.discard();
      }
      await time.run(aWhile);
      expect(seen.prepared).toBe(0);
      stateWriter[Symbol.dispose]();
    });

    test("does not mistake many small writes for load", async () => {
      const { time, seen, stateWriter, receiver, publisher } = openScene(create);
      for (let rounds = 0; rounds < 1000; rounds += 1) {
        publisher.send(thousand.subarray(0, 4 * (thousand.length / 1000)));
        receiver.discard();
      }
      await time.run(aWhile);
      expect(seen.prepared).toBeLessThan(5 * mebibyte);
      stateWriter[Symbol.dispose]();
    });

    test.each([
      ["every five seconds under a moderate load", 0.5, 52, 3],
      ["earlier if they take much memory", 1.5, 16, 2],
      ["after every few MiB under a heavy load", 3, 10, 5],
    ])("collects new objects %s", async (_name, mebibytes, steps, young) => {
      const { time, seen, stateWriter } = openScene(create);
      for (let step = 0; step < steps; step += 1) {
        seen.resident += mebibytes * mebibyte;
        await time.run(250);
      }
      expect(seen).toMatchObject({ young, collected: 0 });
      stateWriter[Symbol.dispose]();
    });

    test("collects the garbage of a light load every twenty seconds", async () => {
      const { time, seen, stateWriter } = openScene(create);
      for (let second = 0; second < 65; second += 1) {
        seen.resident += mebibyte;
        await time.run(1000);
      }
      expect(seen.collected).toBe(3);
      stateWriter[Symbol.dispose]();
    });

    test.each([
      [60, 0],
      [130, 10],
      [1280, 2],
    ])("in five minutes at %d MiB without growth, collects %d times", async (size, count) => {
      const { time, seen, stateWriter } = openScene(create);
      seen.resident = size * mebibyte;
      await time.run(2 * longIdle);
      seen.collected = 0;
      await time.run(300_000);
      expect(seen.collected).toBe(count);
      stateWriter[Symbol.dispose]();
    });

    test("collects once when it has settled, and then every five minutes at rest", async () => {
      const { time, seen, stateWriter } = openScene(create, true);
      seen.resident = 130 * mebibyte;
      await time.run(10_000);
      // The growth has caused another one.
      expect(seen.collected).toBe(2);
      await time.run(650_000);
      expect(seen.collected).toBe(4);
      stateWriter[Symbol.dispose]();
    });

    test("collects garbage when the process has grown, and not again at once", async () => {
      const { time, seen, stateWriter } = openScene(create);
      seen.resident += 33 * mebibyte;
      await time.run(aWhile);
      expect(seen.collected).toBe(1);
      // A larger process must grow by more to trigger a collection.
      seen.resident += 800 * mebibyte;
      await time.run(aWhile);
      seen.resident += 33 * mebibyte;
      await time.run(aWhile);
      expect(seen.collected).toBe(2);
      stateWriter[Symbol.dispose]();
    });
  });
}
