import { describe, expect, test } from "bun:test";
import { backgroundCause } from "../../../../src/base/load-cause.ts";
import { SnapshotSender } from "../../../../src/jetstream/api/snapshot-sender.ts";
import { SimulatedTime } from "../../../simulation/host/simulated-time.ts";
import { passing, StageAccountClient } from "./stage-account-client.ts";

const deliverSubject = "_INBOX.backup";

function sending(): {
  accountClient: StageAccountClient;
  time: SimulatedTime;
  ends: (string | null)[];
} {
  const accountClient = new StageAccountClient();
  const time = new SimulatedTime();
  const ends: (string | null)[] = [];
  new SnapshotSender({
    cause: backgroundCause,
    accountClient,
    timers: time,
    writer: {
      prepare: () => true,
      take: () => new TextEncoder().encode("all of it"),
      whenReadable: () => null,
    },
    deliverSubject,
    ackSubject: "$JS.SNAPSHOT.ACK.S.x",
    chunkBytes: 1024,
    windowBytes: 1024,
    onEnd: (failure) => ends.push(failure),
  }).start();
  return { accountClient, time, ends };
}

describe("a backup waits for the requester to subscribe", () => {
  test("and starts within milliseconds of the subscription", () => {
    const { accountClient, time, ends } = sending();
    time.advance(2);
    expect(accountClient.published).toEqual([]);
    accountClient.interest.add(deliverSubject);
    time.advance(5);
    expect(accountClient.published.map(({ body }) => body)).toEqual(["all of it", ""]);
    expect(ends).toEqual([null]);
  });

  test("but not longer than two seconds", () => {
    const { accountClient, time, ends } = sending();
    time.advance(1900);
    expect(ends).toEqual([]);
    time.advance(200);
    expect(ends).toEqual(["no interest"]);
    expect(accountClient.published.map(({ subject }) => subject)).toEqual([deliverSubject]);
  });
});

test("acknowledgements that arrive together release no more than one turn's chunks at a time", () => {
  const accountClient = new StageAccountClient();
  const time = new SimulatedTime();
  const chunk = new Uint8Array(512 << 10);
  accountClient.interest.add(deliverSubject);
  new SnapshotSender({
    cause: backgroundCause,
    accountClient,
    timers: time,
    writer: { prepare: () => true, take: () => chunk, whenReadable: () => null },
    deliverSubject,
    ackSubject: "ack",
    chunkBytes: chunk.length,
    windowBytes: 8 * chunk.length,
    onEnd: () => undefined,
  }).start();
  time.advance(10);
  for (let count = 0; count < 8; count++) {
    accountClient.arrive(passing("ack.1", new Uint8Array(0)));
  }
  time.singleTurn();
  expect(accountClient.published.length).toBeLessThanOrEqual(10);
  time.advance(10);
  expect(accountClient.published).toHaveLength(16);
});
