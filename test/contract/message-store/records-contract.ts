// Defines the tests of `readRecords`: batches built from a store's records contain exactly the
// messages that single reads return.

import { describe, expect, test } from "bun:test";
import { DeliveryBatch, maxAllowanceBytes } from "../../../src/base/delivery-batch.ts";
import { type MessageStore, runOfOne } from "../../../src/jetstream/store/message-store.ts";
import { MessageView } from "../../../src/jetstream/store/message-view.ts";
import { SubjectFilter } from "../../../src/jetstream/store/subject-filter.ts";
import { plainImplementation, wasmImplementationsFound } from "../fabric/fabric-implementations.ts";
import { bytes, Stage, text } from "../fabric/fabric-stage.ts";
import { Dice, newMessage, type OpenStore } from "./message-store-contract.ts";

/** Appends messages of varied sizes, some with headers or a TTL, and removes a few in between. */
function fill(store: MessageStore, dice: Dice, count: number): void {
  for (let index = 0; index < count; index++) {
    const sequence = store.state.lastSequence + 1;
    const headers = bytes(dice.below(4) === 0 ? `NATS/1.0\r\nN: ${sequence}\r\n\r\n` : "");
    const body = bytes(`${sequence};`.repeat(dice.below(200) === 0 ? 4000 : dice.below(60)));
    store.append(
      runOfOne(
        newMessage({
          sequence,
          subject: `s.${dice.below(100)}`,
          timeMicros: 1_700_000_000_000_000 + sequence,
          restNanos: dice.below(1000),
          headerBytes: headers,
          headerLength: headers.length,
          bodyBytes: body,
          bodyLength: body.length,
          expiresMicros: dice.below(10) === 0 ? 1_900_000_000_000_000 : 0,
        }),
      ),
    );
    if (dice.below(400) === 0) {
      store.remove(sequence - dice.below(Math.min(sequence, 300)), dice.below(2) === 0);
    }
  }
}

function framesOfReads(store: MessageStore): string {
  const view = new MessageView();
  let frames = "";
  for (let from = 0, sent = 1; store.next(SubjectFilter.all, from, view); sent++) {
    const { sequence, headerLength } = view;
    const size = headerLength + view.bodyLength;
    const [verb, sizes] = headerLength > 0 ? ["HMSG", `${headerLength} ${size}`] : ["MSG", size];
    frames += `${verb} ${view.subject} 1 A.1.${sequence}.${sent}.${view.timeNanos}.0 ${sizes}\r\n`;
    frames += `${text(view.bytes, view.headerStart, size)}\r\n`;
    from = sequence + 1;
  }
  return frames;
}

/** Returns the frames and the size of the largest batch. */
function framesOfBatches(store: MessageStore, here: Stage, dice: Dice): [string, number] {
  const client = here.client();
  client.send("SUB to 1\r\n");
  const view = new MessageView();
  const batch = new DeliveryBatch();
  Object.assign(batch, { ackPrefix: bytes("A."), consumerSequence: 1, maxMessages: 1024 });
  batch.targets[batch.targetCount++] = bytes("to");
  batch.allowances[0] = maxAllowanceBytes;
  let largest = 0;
  for (let from = 0; store.next(SubjectFilter.all, from, view);) {
    batch.firstSequence = view.sequence;
    batch.sequenceCount = store.index.nextAbsent(view.sequence) - view.sequence;
    store.readRecords(view, view.bodyLength + dice.pick([200, 9000, 60_000, 300_000]), batch);
    const count = here.fabric.deliverBatch(here.account, batch);
    expect(count).toBeGreaterThan(0);
    largest = Math.max(largest, count);
    batch.consumerSequence += count;
    from = batch.firstSequence + count;
  }
  const frames = client.received();
  client.close();
  return [frames, largest];
}

/** `damage` changes the text "<1000>" in the store's files. */
export function damagedRecordsContract(open: OpenStore, damage: () => void): void {
  test("batches skip a damaged record, and the store reports its message as lost", async () => {
    const opened = await open(1);
    const here = new Stage(plainImplementation.create(1));
    const dice = new Dice(4);
    for (let sequence = 1; sequence <= 2000; sequence++) {
      opened.store.append(
        runOfOne(
          newMessage({
            sequence,
            bodyBytes: bytes(`<${sequence}>`),
            bodyLength: `<${sequence}>`.length,
          }),
        ),
      );
    }
    await opened.commit();
    const store = (await opened.reopen?.()) ?? opened.store;
    damage();
    const [frames] = framesOfBatches(store, here, dice);
    expect(store.lost?.sequences).toEqual([1000]);
    expect(frames.match(/<\d+>/g)).toHaveLength(1999);
    expect(frames === framesOfReads(store)).toBe(true);
    await opened.dispose();
  });
}

export function recordsContract(name: string, open: OpenStore): void {
  describe(`records of a store (${name})`, () => {
    test.each([...wasmImplementationsFound])(
      "give the same frames in $name",
      async ({ create }) => {
        const opened = await open(1);
        const here = new Stage(create(1));
        const dice = new Dice(3);
        let { store } = opened;
        // After a restart the old blocks are not cached. The newest ones are not written yet.
        for (let round = 0; round < 2; round++) {
          fill(store, dice, 2500);
          const [frames, largest] = framesOfBatches(store, here, dice);
          expect(frames === framesOfReads(store)).toBe(true);
          expect(largest).toBeGreaterThan(200);
          await opened.commit();
          store = (await opened.reopen?.()) ?? store;
        }
        await opened.dispose();
      },
    );
  });
}
