import { describe, expect, test } from "bun:test";
import type { Receiver } from "../../../../src/broker/connection/receiver.ts";
import { stuckMillis } from "../../../../src/broker/connection/slow-consumer.ts";
import { minFillMillis, probeMillis } from "../../../../src/broker/connection/stall-rule.ts";
import type { Options } from "../../../../src/config/options/options.ts";
import type { SlotIndex } from "../../../../src/wasm/fabric-handles.ts";
import { type FakeClient, fabrics, openRig, type Rig } from "../broker-rig.ts";

/** Long enough for a receiver to count as stuck, regardless of when the probe runs. */
const untilStuck = stuckMillis + 20;

/** Three quarters of the default max_pending. */
const nearLimitBytes = 48 * 1024 * 1024;

const body = "x".repeat(64 * 1024);
const publish = `PUB a ${body.length}\r\n${body}\r\n`;

interface Scene {
  readonly rig: Rig;
  readonly publisher: FakeClient;
  readonly slow: FakeClient;
  readonly healthy: FakeClient;
}

/** Sets up one publisher, a receiver whose socket is full, and a receiver that reads everything. */
function openScene(
  makeFabric: Parameters<typeof openRig>[0],
  changes: Partial<Options> = {},
): Scene {
  const rig = openRig(makeFabric, changes);
  const [publisher, slow, healthy] = [rig.client(), rig.client(), rig.client()];
  for (const client of [publisher, slow, healthy]) {
    client.connect();
  }
  slow.say("SUB a 1\r\n");
  healthy.say("SUB a 1\r\n");
  slow.socket.room = 0;
  return { rig, publisher, slow, healthy };
}

/**
 * Publishes until the publisher is stalled, at most `max` times. Returns the number of publishes.
 */
function publishUntilSuspended({ publisher }: Scene, max: number): number {
  for (let count = 0; count < max; count++) {
    if (publisher.socket.isPaused) {
      return count;
    }
    publisher.say(publish);
  }
  return max;
}

/** Publishes as fast as the server allows. Returns how long the slow receiver stays connected. */
function publishUntilDisconnected(scene: Scene): number {
  let millis = 0;
  for (; millis < 5000 && !scene.slow.socket.isEnded; millis += probeMillis) {
    scene.rig.time.advance(probeMillis);
    publishUntilSuspended(scene, 10);
    scene.healthy.socket.take();
  }
  return millis;
}

describe.each(fabrics)("a slow consumer over %s", (_name, makeFabric) => {
  test("stalls its publisher until it has read", () => {
    const scene = openScene(makeFabric);
    const published = publishUntilSuspended(scene, 100);
    expect(published).toBeGreaterThan(10);
    expect(published).toBeLessThan(30);
    expect(scene.rig.broker.status().stalledClients).toBe(1);
    // The publisher's further input is suspended too.
    expect(scene.publisher.say("PING\r\n")).toBe("");
    scene.slow.socket.makeRoom(Number.POSITIVE_INFINITY);
    expect(scene.publisher.hear()).toBe("PONG\r\n");
    expect(scene.publisher.socket.isPaused).toBeFalse();
    expect(scene.slow.socket.take().length).toBeGreaterThan(published * body.length);
    expect(scene.rig.broker.connections.open.size).toBe(3);
  });

  test("that reads nothing slows publishers down only near its limit", () => {
    const scene = openScene(makeFabric);
    publishUntilSuspended(scene, 100);
    expect(scene.publisher.socket.isPaused).toBeTrue();
    scene.rig.time.advance(probeMillis - 1);
    expect(scene.publisher.socket.isPaused).toBeTrue();
    scene.rig.time.advance(probeMillis);
    expect(scene.publisher.socket.isPaused).toBeFalse();
    // At first the receiver counts as merely pausing, and a limited amount is buffered for it.
    const kept = publishUntilSuspended(scene, 1000) * body.length;
    expect(kept).toBeGreaterThan(nearLimitBytes / 2);
    expect(kept).toBeLessThan(nearLimitBytes);
    const millis = publishUntilDisconnected(scene);
    expect(millis).toBeGreaterThan(minFillMillis * 0.9);
    expect(millis).toBeLessThan(minFillMillis * 1.2);
    expect(publishUntilSuspended(scene, 50)).toBe(50);
  });

  test("is not marked as stuck while its writes are only deferred in favour of others", () => {
    const { rig } = openScene(makeFabric);
    const { slowConsumers } = rig.broker;
    const receiver: Receiver = {
      slot: 1 as SlotIndex,
      blockedState: null,
      linkKind: null,
      cid: 1,
      label: "",
      isClosed: false,
      speed: null,
      stalls: 0,
      writeLimits: null,
      flush: () => slowConsumers.onPutOff(receiver),
      overflowed: () => undefined,
      missedDeadline: () => undefined,
      reportMissedDeadline: () => undefined,
    };
    const blockedState = slowConsumers.onPutOff(receiver);
    rig.time.advance(untilStuck);
    expect(blockedState.isStuck).toBeFalse();
    slowConsumers.onShortWrite(receiver);
    rig.time.advance(untilStuck);
    expect(blockedState.isStuck).toBeTrue();
  });

  test("is closed by a later probe if closing others has taken long", () => {
    const { rig } = openScene(makeFabric, { writeDeadlineMillis: 100 });
    const { slowConsumers } = rig.broker;
    let [closed, sinceProbe, longest] = [0, 0, 0];
    for (let left = 20; left > 0; left--) {
      const receiver: Receiver = {
        slot: 1 as SlotIndex,
        blockedState: null,
        linkKind: null,
        cid: 1,
        label: "",
        isClosed: false,
        speed: null,
        stalls: 0,
        writeLimits: null,
        flush: () => {
          sinceProbe = 0;
        },
        overflowed: () => undefined,
        missedDeadline: () => {
          rig.time.spend(4);
          closed++;
          longest = Math.max(longest, ++sinceProbe);
          slowConsumers.onUnblocked(receiver);
        },
        reportMissedDeadline: () => undefined,
      };
      slowConsumers.onShortWrite(receiver);
    }
    rig.time.advance(1000);
    expect([closed, longest]).toEqual([20, 3]);
  });

  test("that reads nothing is retried periodically, not for every message", () => {
    const scene = openScene(makeFabric);
    publishUntilSuspended(scene, 100);
    scene.rig.time.advance(2 * probeMillis);
    const writes = (count: number): number => {
      const before = scene.slow.socket.writes;
      expect(publishUntilSuspended(scene, count)).toBe(count);
      return scene.slow.socket.writes - before;
    };
    expect(writes(100)).toBeLessThan(5);
    scene.rig.time.advance(untilStuck);
    expect(writes(100)).toBe(0);
    scene.slow.socket.room = 100;
    scene.rig.time.advance(5);
    expect(scene.slow.socket.room).toBe(0);
  });

  test("that is the only receiver stalls its publisher again when it resumes reading", () => {
    const scene = openScene(makeFabric, { maxPending: 8 * 1024 * 1024 });
    scene.healthy.socket.hangUp();
    publishUntilSuspended(scene, 100);
    scene.rig.time.advance(untilStuck);
    expect(publishUntilSuspended(scene, 100)).toBeGreaterThan(50);
    // Only the probe sees this progress.
    for (let millis = 0; millis < 4; millis++) {
      scene.slow.socket.room += 1000;
      scene.rig.time.advance(1);
    }
    for (let round = 0; round < 20; round++) {
      publishUntilSuspended(scene, 50);
      scene.rig.time.advance(45);
    }
    expect([scene.publisher.socket.isPaused, scene.slow.socket.isEnded]).toEqual([true, false]);
  });

  test("with slow but steady progress is never marked as stuck", () => {
    const scene = openScene(makeFabric);
    scene.healthy.socket.hangUp();
    let sent = 0;
    for (let round = 0; round < 20; round++) {
      sent += publishUntilSuspended(scene, 1000);
      expect(scene.publisher.socket.isPaused).toBeTrue();
      scene.slow.socket.room += 1000;
      scene.rig.time.advance(10);
    }
    expect(sent * body.length).toBeLessThan(nearLimitBytes + 2 * body.length);
    expect(scene.rig.broker.connections.open.size).toBe(2);
  });

  test("is not disconnected for a short pause, however small max_pending is", () => {
    const scene = openScene(makeFabric, { maxPending: 2 * 1024 * 1024 });
    publishUntilSuspended(scene, 100);
    scene.rig.time.advance(2 * probeMillis);
    publishUntilSuspended(scene, 100);
    expect(scene.publisher.socket.isPaused).toBeTrue();
    expect(scene.slow.socket.isEnded).toBeFalse();
  });

  test("that is the only receiver and reads in bursts is not disconnected", () => {
    const scene = openScene(makeFabric, { maxPending: 8 * 1024 * 1024 });
    scene.healthy.say("UNSUB 1\r\n");
    // Every 40 ms the receiver reads 14 messages at once, while 16 are published gradually.
    for (let round = 0; round < 200; round++) {
      for (let gulp = 0; gulp < 7; gulp++) {
        scene.slow.socket.makeRoom(2 * body.length);
      }
      for (let step = 0; step < 8; step++) {
        publishUntilSuspended(scene, 2);
        scene.rig.time.advance(5);
      }
    }
    expect(scene.slow.socket.isEnded).toBeFalse();
    expect(scene.rig.broker.connections.open.size).toBe(3);
  });

  test("that is the only receiver survives a long pause, but does not stall its publisher for longer", () => {
    const scene = openScene(makeFabric, { maxPending: 4 * 1024 * 1024 });
    scene.healthy.socket.hangUp();
    for (let millis = 0; millis < stuckMillis - 100; millis += 50) {
      publishUntilSuspended(scene, 100);
      scene.rig.time.advance(50);
    }
    expect(scene.publisher.socket.isPaused).toBeTrue();
    expect(scene.slow.socket.isEnded).toBeFalse();
    expect(publishUntilDisconnected(scene)).toBeLessThan(200 + minFillMillis);
  });

  test("survives repeated short pauses under any load", () => {
    const scene = openScene(makeFabric, { maxPending: 4 * 1024 * 1024 });
    publishUntilSuspended(scene, 10);
    scene.rig.time.advance(100);
    for (let round = 0; round < 3; round++) {
      scene.slow.socket.makeRoom(Number.POSITIVE_INFINITY);
      scene.rig.time.advance(1);
      scene.slow.socket.room = 0;
      for (let step = 0; step < 10; step++) {
        publishUntilSuspended(scene, 100);
        scene.rig.time.advance(10);
      }
      expect(publishUntilSuspended(scene, 100)).toBeLessThan(5);
    }
    expect(scene.slow.socket.isEnded).toBeFalse();
  });

  test("is disconnected when more than max_pending is buffered", () => {
    const scene = openScene(makeFabric, { maxPending: 2 * 1024 * 1024 });
    publishUntilSuspended(scene, 100);
    publishUntilDisconnected(scene);
    expect(scene.slow.socket.isEnded).toBeTrue();
    expect(scene.rig.broker.connections.closed().map((record) => record.reason)).toEqual([
      "Slow Consumer (Pending Bytes)",
    ]);
    expect(scene.rig.broker.status().slowConsumers).toBe(1);
    expect(scene.rig.log.has("Slow Consumer Detected: MaxPending of 2097152 Exceeded")).toBeTrue();
    expect(scene.publisher.say("PING\r\n")).toBe("PONG\r\n");
  });

  test("is disconnected if it reads nothing until the write deadline", () => {
    const scene = openScene(makeFabric, { writeDeadlineMillis: 500 });
    scene.publisher.say(publish);
    scene.rig.time.advance(450);
    expect(scene.slow.socket.isEnded).toBeFalse();
    scene.rig.time.advance(100);
    expect(scene.slow.socket.isEnded).toBeTrue();
    expect(scene.rig.broker.connections.closed().map((record) => record.reason)).toEqual([
      "Slow Consumer (Write Deadline)",
    ]);
    expect(scene.rig.log.has("Slow Consumer Detected: WriteDeadline of 500ms exceeded")).toBeTrue();
  });

  test("that is disconnected releases the publishers that it stalled", () => {
    const scene = openScene(makeFabric);
    publishUntilSuspended(scene, 100);
    scene.slow.socket.hangUp();
    scene.rig.time.turn();
    expect(scene.publisher.socket.isPaused).toBeFalse();
    expect(scene.publisher.say("PING\r\n")).toBe("PONG\r\n");
  });

  test("stalls no publisher if no_fast_producer_stall is set", () => {
    const scene = openScene(makeFabric, { noFastProducerStall: true });
    expect(publishUntilSuspended(scene, 60)).toBe(60);
    expect(scene.rig.broker.status().stalledClients).toBe(0);
  });

  test("with write_timeout close must read all pending data within the deadline, even if it makes progress", () => {
    const scene = openScene(makeFabric, { writeDeadlineMillis: 300, writeTimeout: "close" });
    scene.publisher.say(publish);
    for (let round = 0; round < 20 && !scene.slow.socket.isEnded; round++) {
      scene.slow.socket.room += 10;
      scene.rig.time.advance(30);
    }
    expect(scene.slow.socket.isEnded).toBeTrue();
  });

  test("causes no harm when its stalled publisher disconnects", () => {
    const scene = openScene(makeFabric);
    publishUntilSuspended(scene, 100);
    scene.publisher.socket.hangUp();
    scene.slow.socket.makeRoom(Number.POSITIVE_INFINITY);
    scene.rig.time.advance(100);
    expect(scene.rig.broker.connections.open.size).toBe(2);
    expect(scene.rig.broker.slowConsumers.blockedCount).toBe(0);
  });

  test("that publishes to itself is not stalled forever", () => {
    const rig = openRig(makeFabric);
    const client = rig.client();
    client.connect();
    client.say("SUB a 1\r\n");
    client.socket.room = 0;
    for (let count = 0; count < 100 && !client.socket.isPaused; count++) {
      client.say(publish);
    }
    expect(client.socket.isPaused).toBeTrue();
    rig.time.advance(untilStuck);
    expect(client.socket.isPaused).toBeFalse();
  });
});
