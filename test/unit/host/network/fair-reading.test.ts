import { describe, expect, test } from "bun:test";
import { Scheduler, shares } from "../../../../src/base/scheduler.ts";
import { freeChunk } from "../../../../src/broker/connection/chunk-memory.ts";
import { FairReading } from "../../../../src/host/network/fair-reading.ts";

const chunkBytes = 512 * 1024;

/** An event loop whose clock advances as receivers process bytes. */
class Loop {
  now = 0;
  longestMillis = 0;
  readonly #ends: (() => void)[] = [];
  readonly scheduler: Scheduler = new Scheduler(
    { monotonicMillis: () => this.now },
    { endOfTurn: (run) => this.#ends.push(run) },
  );

  /** Delivers the available data of every socket that is not paused, then ends the turn. */
  turn(peers: readonly Peer[]): void {
    const start = this.now;
    for (const peer of peers) {
      peer.beRead();
    }
    for (const end of this.#ends.splice(0)) {
      end();
    }
    this.longestMillis = Math.max(this.longestMillis, this.now - start);
  }
}

class Peer {
  left: number;
  taken = 0;
  largest = 0;
  isPaused = false;
  next = 0;
  inOrder = true;
  readonly reading: FairReading;
  readonly #loop: Loop;
  readonly #bytesAMilli: number;

  constructor(loop: Loop, chunks: number, bytesAMilli: number) {
    this.#loop = loop;
    this.#bytesAMilli = bytesAMilli;
    this.left = chunks;
    this.reading = new FairReading(this, loop.scheduler);
  }

  beRead(): void {
    for (let reads = 0; reads < 12 && this.left > 0 && !this.isPaused; reads++) {
      const chunk = new Uint8Array(chunkBytes).fill(this.left % 256);
      this.left -= 1;
      this.reading.take(chunk);
    }
  }

  data(chunk: Uint8Array): void {
    const before = Math.floor(this.taken / chunkBytes);
    this.inOrder &&= chunk[0] === (this.total - before) % 256;
    this.taken += chunk.length;
    this.largest = Math.max(this.largest, chunk.length);
    this.#loop.now += chunk.length / this.#bytesAMilli;
  }

  total = 0;

  pauseReading(): void {
    this.isPaused = true;
  }

  resumeReading(): void {
    this.isPaused = false;
  }
}

function peerOf(loop: Loop, chunks: number, bytesAMilli: number): Peer {
  const peer = new Peer(loop, chunks, bytesAMilli);
  peer.total = chunks;
  return peer;
}

describe("sockets with a lot of input", () => {
  test("share the time of a turn, and lose nothing", () => {
    const loop = new Loop();
    const peers = Array.from({ length: 20 }, () => peerOf(loop, 30, 100_000));
    for (let turn = 0; peers.some(({ taken }) => taken < 30 * chunkBytes); turn++) {
      expect(turn).toBeLessThan(2000);
      loop.turn(peers);
    }
    expect(peers.every(({ inOrder }) => inOrder)).toBe(true);
    // Each half of a turn has its own budget, and may exceed it by one long chunk.
    expect(loop.longestMillis).toBeLessThanOrEqual(2 * (shares.reading.maxMillis + 10));
  });

  test("count as waiting until they are read again, even if all that was read is delivered", () => {
    const loop = new Loop();
    const peer = peerOf(loop, 0, 1000);
    peer.reading.take(new Uint8Array(16 * 1024));
    expect([peer.taken, peer.isPaused, peer.reading.isWaiting]).toEqual([16 * 1024, true, true]);
    loop.turn([]);
    expect([peer.isPaused, peer.reading.isWaiting]).toEqual([false, false]);
  });

  test("do not delay sockets that usually have little input", () => {
    const loop = new Loop();
    loop.turn(Array.from({ length: 1000 }, () => peerOf(loop, 1, 10_000)));
    const steady = Array.from({ length: 10 }, () => peerOf(loop, 0, 10_000));
    for (const { reading } of steady) {
      reading.take(new Uint8Array(10_000), true);
    }
    // There is more input than their budget allows in one turn.
    expect(steady.at(-1)?.taken).toBe(0);
    for (let turn = 0; turn < 10; turn++) {
      loop.turn([]);
    }
    expect(steady.every(({ taken, isPaused }) => taken === 10_000 && !isPaused)).toBe(true);
  });

  test("are read whole when that is quick, and in small pieces when each byte is expensive", () => {
    const loop = new Loop();
    const quick = peerOf(loop, 50, 1_000_000);
    const slow = peerOf(loop, 2, 2000);
    while (quick.taken < 50 * chunkBytes) {
      loop.turn([quick]);
    }
    expect(quick.largest).toBe(chunkBytes);
    loop.turn([slow]);
    const first = slow.taken;
    loop.turn([slow]);
    expect(slow.taken - first).toBeLessThan(first);
    while (slow.taken < 2 * chunkBytes) {
      loop.turn([slow]);
    }
    expect(slow.inOrder).toBe(true);
  });

  test("deliver pieces without copying, and the memory is released after the last one", () => {
    const loop = new Loop();
    const taken: number[] = [];
    const buffers = new Set<ArrayBufferLike>();
    const reading = new FairReading(
      {
        data: (chunk): void => {
          loop.now += 1;
          taken.push(chunk.length);
          buffers.add(chunk.buffer);
          freeChunk(chunk);
        },
        pauseReading: (): void => undefined,
        resumeReading: (): void => undefined,
      },
      loop.scheduler,
    );
    for (let count = 0; count < 3; count++) {
      const chunk = new Uint8Array(300_000);
      reading.take(chunk);
      while (reading.isBehind) {
        loop.turn([]);
      }
      expect(chunk.length).toBe(0);
    }
    expect(taken.length).toBeGreaterThan(3);
    expect(buffers.size).toBe(3);
    expect(taken.reduce((sum, length) => sum + length)).toBe(900_000);
  });

  test("have smaller chunks read whole, as long as that is quick", () => {
    const loop = new Loop();
    let bytesAMilli = 5000;
    let taken = 0;
    const socket = {
      data: (chunk: Uint8Array): void => {
        taken += chunk.length;
        loop.now += chunk.length / bytesAMilli;
      },
      pauseReading: (): void => undefined,
      resumeReading: (): void => undefined,
    };
    const reading = new FairReading(socket, loop.scheduler);
    const peer = { beRead: (): void => reading.take(new Uint8Array(200_000)) } as Peer;
    const longestOf = (turns: number): number => {
      loop.longestMillis = 0;
      for (let turn = 0; turn < turns; turn++) {
        loop.turn(turn % 10 === 0 ? [peer] : []);
      }
      return loop.longestMillis;
    };
    // Each half of a turn may process one chunk.
    expect(longestOf(100)).toBeLessThanOrEqual(2 * 10);
    bytesAMilli = 1_000_000;
    longestOf(100);
    const before = taken;
    peer.beRead();
    expect(taken - before).toBe(200_000);
  });

  test("share the time of a turn also when there are many with little input each", () => {
    const loop = new Loop();
    let taken = 0;
    const readings = Array.from(
      { length: 1000 },
      () =>
        new FairReading(
          {
            data: (chunk): void => {
              taken += chunk.length;
              loop.now += 2;
            },
            pauseReading: (): void => undefined,
            resumeReading: (): void => undefined,
          },
          loop.scheduler,
        ),
    );
    const peers = readings.map((reading) => ({
      beRead: (): void => reading.take(new Uint8Array(20_000)),
    })) as Peer[];
    loop.turn(peers);
    while (taken < 1000 * 20_000) {
      loop.turn([]);
    }
    expect(loop.longestMillis).toBeLessThanOrEqual(2 * (shares.reading.maxMillis + 2));
  });

  test("deliver nothing while their receiver is paused", () => {
    const loop = new Loop();
    const peer = peerOf(loop, 1, 1_000_000);
    loop.turn([peer]);
    const { taken } = peer;
    expect(taken).toBeLessThan(chunkBytes);
    peer.reading.pause();
    loop.turn([peer]);
    loop.turn([peer]);
    expect(peer.taken).toBeLessThanOrEqual(taken * 3);
    const takenBefore = peer.taken;
    loop.turn([peer]);
    expect(peer.taken).toBe(takenBefore);
    expect(peer.reading.resume()).toBe(false);
    for (let turn = 0; turn < 5; turn++) {
      loop.turn([peer]);
    }
    expect(peer.taken).toBe(chunkBytes);
  });

  test("are read no faster than their data is delivered, even if resumed while queued", () => {
    const loop = new Loop();
    const peer = peerOf(loop, 500, 1_000_000);
    let maxAhead = 0;
    for (let turn = 0; peer.taken < 500 * chunkBytes; turn++) {
      expect(turn).toBeLessThan(5000);
      peer.beRead();
      // Pause and resume, like a publisher that was stalled.
      peer.reading.pause();
      if (peer.reading.resume()) {
        peer.resumeReading();
      }
      loop.turn([peer]);
      maxAhead = Math.max(maxAhead, (500 - peer.left) * chunkBytes - peer.taken);
    }
    expect(peer.inOrder).toBe(true);
    expect(maxAhead).toBeLessThanOrEqual(chunkBytes);
  });

  test("deliver all their data before the close, unless the rest is not wanted", () => {
    for (const isDropped of [false, true]) {
      const loop = new Loop();
      const peer = peerOf(loop, 1, 1_000_000);
      let takenAtEnd = -1;
      peer.beRead();
      peer.reading.whenEmpty(() => {
        takenAtEnd = peer.taken;
      });
      const { taken } = peer;
      if (isDropped) {
        peer.reading.drop();
      }
      for (let turn = 0; turn < 5; turn++) {
        loop.turn([peer]);
      }
      expect(takenAtEnd).toBe(isDropped ? taken : chunkBytes);
    }
  });
});
