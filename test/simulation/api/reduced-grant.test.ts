// Tests that a consumer delivers nothing that its user's current grant lacks.

import { describe, expect, test } from "bun:test";
import type { Received } from "../host/simulated-client.ts";
import { listsOfAnn, sizes, TenantWorld } from "./tenant-world.ts";

const create = "$JS.API.CONSUMER.CREATE.ORDERS.work";

/** Ann creates the consumer as a member of two teams, and returns as a member of one. */
async function afterLeavingBoard(size: number, settings: object) {
  const { world, admin } = await TenantWorld.start(size, listsOfAnn(true));
  const config = { durable_name: "work", ack_policy: "explicit", ...settings };
  const request = { stream_name: "ORDERS", config };
  const before = await world.login("ann", "token", { teams: ["sales", "board"] });
  await world.json(before, create, request);
  before.close();
  const ann = await world.login("ann", "token", { teams: ["sales"] });
  const received: Received[] = [];
  ann.subscribe("_INBOX.ann.jobs", (message) => received.push(message));
  await world.servers.run(100);
  for (const team of ["board", "sales", "board"]) {
    await world.json(admin, `orders.team.${team}.k`, team);
  }
  const take = async (): Promise<string[]> => {
    await world.servers.run(500);
    return received.splice(0).map(({ body, headers }) => body || headers.trim());
  };
  return { world, admin, ann, request, take };
}

describe.each([...sizes])("on %d servers", (size) => {
  test("a pull is rejected until the user has updated the consumer", async () => {
    const { world, ann, request, take } = await afterLeavingBoard(size, {});
    const pull = () => ann.publish("$JS.API.CONSUMER.MSG.NEXT.ORDERS.work", "9", "_INBOX.ann.jobs");
    pull();
    expect(await take()).toEqual([
      expect.stringContaining("409 Consumer filter exceeds the grant"),
    ]);
    await world.json(ann, create, request);
    pull();
    expect(await take()).toEqual(["sales"]);
  });

  test("a push consumer's messages beyond the grant are withheld", async () => {
    const { take } = await afterLeavingBoard(size, { deliver_subject: "_INBOX.ann.jobs" });
    expect(await take()).toEqual(["sales"]);
  });

  test("a consumer that does not belong to the user still delivers to her inbox", async () => {
    const { world, admin, take } = await afterLeavingBoard(size, {});
    const config = { deliver_subject: "_INBOX.ann.jobs" };
    await world.json(admin, "$JS.API.CONSUMER.CREATE.ORDERS", { stream_name: "ORDERS", config });
    expect(await take()).toEqual(["board", "sales", "board"]);
  });
});
