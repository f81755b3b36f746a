// Tests a stream that sources messages with the same `Nats-Msg-Id`, because its origin has
// accepted them again after its own duplicate window.

import { expect, setDefaultTimeout, test } from "bun:test";
import { presentIn } from "../../../support/sequences/stream-steps.ts";
import { CopySites, range } from "../support/copy-sites.ts";

setDefaultTimeout(120_000);

const ids = 20;

test.each([
  [1, 0, 2 * ids],
  [3, 0, 2 * ids],
  [3, 120e9, ids],
])(
  "with %d replicas and a duplicate window of %d ns, a stream keeps %d of its source's messages",
  async (replicas, window, kept) => {
    const sites = await CopySites.of(replicas);
    const client = sites.client(0, "a");
    await sites.create("S", { subjects: ["s"], duplicate_window: 1e9 });
    for (const _ of range(1, 2)) {
      for (const id of range(1, ids)) {
        await sites.finish(client.request("s", "", `Nats-Msg-Id: ${id}\r\n`, 5000));
      }
      await sites.run(2000);
    }
    await sites.create("ALL", { sources: [{ name: "S" }], duplicate_window: window });
    await sites.settle();
    const info = await sites.api("STREAM.INFO.ALL", { deleted_details: true });
    expect(presentIn(info)).toEqual(range(1, kept));
  },
);
