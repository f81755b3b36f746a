// Tests slow consumers. A subscriber that stops reading is disconnected with the right reason and
// its memory is released, while other subscribers lose nothing. How long a subscriber may pause
// depends on time, so test/unit/broker/connection covers that.

import { describe, expect, test } from "bun:test";
import { RawClient } from "../support/raw-client.ts";
import { ServerProcess } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

const mebibyte = 1024 * 1024;
/** Only a failing test waits this long. */
const patienceMillis = 60_000;
const testMillis = 120_000;
const body: string = "x".repeat(32 * 1024);
const frame: string = `PUB load ${body.length}\r\n${body}\r\n`;
const frameBytes: Uint8Array = Uint8Array.from(frame, (character) => character.charCodeAt(0));
const deliveredLength: number = `MSG load 1 ${body.length}\r\n${body}\r\n`.length;

async function closedReasons(server: ServerProcess): Promise<string> {
  return JSON.stringify(await server.page("/connz?state=closed"));
}

/**
 * Publishes `count` frames, staying at most a few megabytes ahead of what the kernel has accepted.
 */
async function publish(client: RawClient, count: number): Promise<void> {
  for (let sent = 0; sent < count; sent += 1) {
    client.send(frameBytes);
    if (client.unsentBytes > 4 * mebibyte) {
      await waitUntil("room to send", () => client.unsentBytes < mebibyte, patienceMillis);
    }
  }
  await waitUntil("all sent", () => client.unsentBytes === 0, patienceMillis);
}

/** Rounds down, because the received bytes include any PING that the server has sent meanwhile. */
function messagesOf(client: RawClient): number {
  return Math.floor(client.receivedBytes / deliveredLength);
}

async function listener(server: ServerProcess): Promise<RawClient> {
  const client = await RawClient.open(server.port);
  client.send("SUB load 1\r\n");
  await client.roundTrip(patienceMillis);
  client.forget();
  client.countOnly();
  return client;
}

describe("a client that stops reading", () => {
  test(
    "is disconnected at write_deadline, and the healthy one gets every message",
    async () => {
      await using server = await ServerProcess.start({
        monitoring: true,
        config: 'write_deadline: "500ms"',
      });
      using healthy = await listener(server);
      using stalled = await listener(server);
      using publisher = await RawClient.open(server.port);
      stalled.stopReading();
      // The next messages are published only when the healthy client has the previous ones, so its
      // socket never fills.
      let count = 0;
      const reasons = await waitUntil(
        "the disconnection",
        async () => {
          count += 2;
          await publish(publisher, 2);
          await waitUntil(
            "the healthy client's messages",
            () => messagesOf(healthy) >= count,
            patienceMillis,
          );
          const text = await closedReasons(server);
          return text.includes("Slow Consumer") && text;
        },
        patienceMillis,
      );
      expect(reasons).toMatch(/"Slow Consumer \((?:Write Deadline|Pending Bytes)\)"/);
      expect(messagesOf(healthy)).toBe(count);
      expect((await server.page("/varz"))["slow_consumers"]).toBe(1);
    },
    testMillis,
  );

  test(
    "is disconnected at max_pending if write_deadline is long",
    async () => {
      await using server = await ServerProcess.start({
        monitoring: true,
        config: "max_pending: 100KB\nmax_payload: 90KB\nwrite_deadline: 60s",
      });
      using stalled = await RawClient.open(server.port);
      stalled.send("SUB bulk 1\r\n");
      await stalled.roundTrip(patienceMillis);
      using publisher = await RawClient.open(server.port);
      stalled.stopReading();
      // One message is below the limit and two exceed it, so the server has no chance to stall the
      // publisher.
      const size = 70 * 1024;
      const bulk = `PUB bulk ${size}\r\n${"x".repeat(size)}\r\n`;
      await waitUntil(
        "the cut",
        async () => {
          publisher.send(bulk.repeat(8));
          await publisher.roundTrip(patienceMillis);
          return (await closedReasons(server)).includes('"Slow Consumer (Pending Bytes)"');
        },
        patienceMillis,
      );
    },
    testMillis,
  );

  test(
    "uses bounded memory, which is released when it is disconnected",
    async () => {
      await using server = await ServerProcess.start({
        monitoring: true,
        config: 'write_deadline: "1s"\nmax_pending: 32MB\nno_fast_producer_stall: true',
      });
      using publisher = await RawClient.open(server.port);
      const round = async (): Promise<number> => {
        using stalled = await listener(server);
        const cutsBefore = (await closedReasons(server)).split("Slow Consumer").length;
        stalled.stopReading();
        await publish(publisher, 1500);
        const peak = server.memoryBytes();
        await waitUntil(
          "the cut",
          async () => (await closedReasons(server)).split("Slow Consumer").length > cutsBefore,
          patienceMillis,
        );
        await publisher.roundTrip(patienceMillis);
        return peak;
      };
      await round();
      const first = server.memoryBytes();
      const peaks: number[] = [];
      for (let number = 0; number < 8; number += 1) {
        peaks.push(await round());
      }
      // Eight outboxes of 32 MB would take 256 MB. The margin allows for garbage that is not yet
      // collected.
      expect((Math.max(...peaks) - first) / mebibyte).toBeLessThan(192);
      await waitUntil(
        "the memory's return",
        () => server.memoryBytes() - first < 32 * mebibyte,
        patienceMillis,
      );
    },
    testMillis,
  );
});

describe("a client that reads slowly", () => {
  test(
    "gets every message, and its publisher continues",
    async () => {
      await using server = await ServerProcess.start({
        monitoring: true,
        config: "write_deadline: 10m",
      });
      using slow = await listener(server);
      using publisher = await RawClient.open(server.port);
      // This fills the socket many times over. It stays below max_pending, so no pause of this
      // process can disconnect the client.
      const count = 1900;
      slow.stopReading();
      const sending = publish(publisher, count);
      let isReading = false;
      await waitUntil(
        "every message",
        () => {
          isReading = !isReading;
          if (isReading) {
            slow.readAgain();
          } else {
            slow.stopReading();
          }
          return slow.isClosed || messagesOf(slow) >= count;
        },
        patienceMillis,
      );
      await sending;
      await publisher.roundTrip(patienceMillis);
      expect(slow.isClosed).toBe(false);
      expect(messagesOf(slow)).toBe(count);
      expect((await server.page("/varz"))["slow_consumers"]).toBe(0);
    },
    testMillis,
  );
});
