// Tests that with the ack policy "all", the acknowledgement of a later message does not cancel a
// dead letter that is still waiting.

import { describe, expect, test } from "bun:test";
import { allSeeds } from "../../../support/seeds.ts";
import type { Received, SimulatedClient } from "../../host/simulated-client.ts";
import { SimulatedRandom } from "../../host/simulated-random.ts";
import { backUp, restore } from "../support/stream-backup.ts";
import { create, next, Queue, worker } from "../support/work-queue.ts";

const dead = { name: "DEAD", subjects: ["dead"] };
const consumer = worker("", {
  ack_policy: "all",
  ack_wait: 3600e9,
  max_deliver: 1,
  dead_letter_subject: "dead",
});

/** Takes five messages, and sends these responses without waiting. "" sends none. */
async function respond(queue: Queue, responses: readonly string[]): Promise<void> {
  await queue.ask(create, consumer);
  await queue.publish("abcde");
  const client = queue.cluster.client(0);
  const taken: Received[] = [];
  await client.pull(next, "5", (message) => taken.push(message) === 5);
  for (const [at, { reply }] of taken.entries()) {
    const response = responses[at] ?? "";
    if (response !== "") {
      client.publish(reply, response);
    }
  }
  await queue.cluster.pause(1000);
}

async function expectFinished(queue: Queue, letters: string): Promise<void> {
  const { state } = JSON.parse(await queue.ask("$JS.API.STREAM.INFO.DEAD"));
  let bodies = "";
  for (let seq = 1; seq <= state.last_seq; seq++) {
    const { message } = JSON.parse(await queue.ask("$JS.API.STREAM.MSG.GET.DEAD", { seq }));
    bodies += atob(message.data);
  }
  expect(bodies).toBe(letters);
  await queue.expectStored([5]);
  const info = JSON.parse(await queue.ask("$JS.API.CONSUMER.INFO.S.W"));
  expect([info.num_ack_pending, info.ack_floor.stream_seq]).toEqual([1, 4]);
}

describe.each([1, 3])("an interest stream with %d replicas", (replicas) => {
  test.each([
    [["+TERM", "", "", "+ACK"], "a"],
    [["", "-NAK", "+ACK", "+ACK"], "b"],
    [["+TERM", "", "", "+TERM"], "ad"],
  ])("stores the dead letters of the responses %j", async (responses, letters) => {
    const queue = new Queue(replicas);
    await queue.play(async () => {
      await queue.ask("$JS.API.STREAM.CREATE.DEAD", dead);
      await respond(queue, responses);
      await expectFinished(queue, letters);
    }, "interest");
  });

  test("continues after the acknowledged messages if it is reset while a dead letter waits", async () => {
    const queue = new Queue(replicas);
    await queue.play(async () => {
      await queue.ask("$JS.API.STREAM.CREATE.DEAD", { ...dead, max_msg_size: 1 });
      await respond(queue, ["+TERM", "", "", "+ACK"]);
      expect(JSON.parse(await queue.ask("$JS.API.CONSUMER.RESET.S.W")).reset_seq).toBe(5);
      await queue.cluster.client(0).pull(next, "1", () => true);
      await queue.ask("$JS.API.STREAM.UPDATE.DEAD", dead);
      await queue.cluster.pause(11_000);
      await expectFinished(queue, "a");
    }, "interest");
  });

  test("keeps a message across a restart until its dead letter is accepted", async () => {
    const queue = new Queue(replicas);
    await queue.play(async () => {
      await queue.ask("$JS.API.STREAM.CREATE.DEAD", { ...dead, max_msg_size: 1 });
      await respond(queue, ["+TERM", "", "", "+ACK"]);
      await queue.restart("kill");
      await queue.expectStored([1, 5]);
      await queue.ask("$JS.API.STREAM.UPDATE.DEAD", dead);
      await queue.cluster.pause(11_000);
      await expectFinished(queue, "a");
    }, "interest");
  });
});

/** Kills the servers, restores the stream from a backup, or does nothing. */
async function disturb(queue: Queue, random: SimulatedRandom): Promise<void> {
  if (random.isOne(3)) {
    await queue.restart("kill");
  } else if (random.isOne(2)) {
    const backup = await backUp(queue.cluster, 0);
    await queue.ask("$JS.API.STREAM.DELETE.S");
    expect(await restore(queue.cluster, 0, backup)).not.toContain('"error"');
  }
}

test.each(allSeeds(16))(
  "waiting dead letters change neither the ack floor nor the start of a reset (seed %d)",
  async (seed) => {
    const random = new SimulatedRandom(seed);
    const queue = new Queue(random.pick([1, 3]), seed);
    const client = (): SimulatedClient => queue.cluster.client(0);
    const givenUp: Set<number> = new Set();
    let floor = 0;
    const work = async (): Promise<void> => {
      const taken: Received[] = [];
      const first = floor + 1;
      await queue.publish("abcdef");
      await client().pull(next, "6", (message) => taken.push(message) === 6);
      for (let step = 0; step < 6; step++) {
        const sequence = first + random.below(6);
        const response = random.pick(["+ACK", "-NAK", "-NAK"]);
        if (sequence <= floor || givenUp.has(sequence)) {
          continue;
        }
        await client().request(taken[sequence - first]?.reply ?? "", response);
        if (response === "+ACK") {
          floor = sequence;
        } else {
          givenUp.add(sequence);
        }
      }
    };
    const story = async (): Promise<void> => {
      await queue.ask("$JS.API.STREAM.CREATE.DEAD", { ...dead, max_msg_size: 1 });
      await queue.ask(create, consumer);
      for (let round = 0; round < 3; round++) {
        await work();
        await disturb(queue, random);
        const info = JSON.parse(await queue.ask("$JS.API.CONSUMER.INFO.S.W"));
        const reset = JSON.parse(await queue.ask("$JS.API.CONSUMER.RESET.S.W"));
        expect([info.ack_floor.stream_seq, reset.reset_seq]).toEqual([floor, floor + 1]);
        for (const retried of [...givenUp].filter((sequence) => sequence > floor)) {
          givenUp.delete(retried);
        }
      }
      await disturb(queue, random);
      await queue.ask("$JS.API.STREAM.UPDATE.DEAD", dead);
      await queue.cluster.pause(31_000);
      const { state } = JSON.parse(await queue.ask("$JS.API.STREAM.INFO.DEAD"));
      expect(state.messages).toBe(givenUp.size);
    };
    await queue.play(story, random.pick(["limits", "interest"]));
  },
  60_000,
);
