// A search at the stream's leader finds the same messages as reading each one, whether they are
// local or remote.

import { expect, test } from "bun:test";
import { logIn } from "../../../src/cli/client-login.ts";
import type { Request } from "../../../src/client/client-connection.ts";
import {
  defaultQuery,
  type MessagesQuery,
  StoredMessages,
} from "../../../src/client/stored-messages.ts";
import { bodyOf, numbers, TierWorld } from "./tier-world.ts";

const count = 1000;
const deleted = [1, 77, 771, 1000];
/** After this pause, the server's cache of downloads is empty. */
const idleMillis = 35_000;

async function search({ cluster }: TierWorld, filter: Partial<MessagesQuery>, at = 0) {
  const host = cluster.simulation.machine("10.0.9.9").begin();
  using login = await logIn(host, new Map([["server", cluster.machine(at).address]]));
  const result = { found: [] as number[], searched: 0, requests: 0, error: "" };
  const request = (wanted: Request) => {
    result.requests += 1;
    return login.client.request(wanted);
  };
  let query = { ...defaultQuery, stream: "S", count: 5, ...filter };
  for (let hasMore = true; hasMore;) {
    const listing = new StoredMessages({ request }, host.clock, query);
    const page = await listing.read();
    if (!page.ok) {
      return { ...result, error: page.refusal };
    }
    const { searched, lastSearched } = listing.progress;
    result.found.push(...page.value.map(({ seq }) => seq));
    result.searched += searched;
    query = {
      ...query,
      ...(query.before > 0 ? { before: lastSearched } : { from: lastSearched + 1 }),
    };
    hasMore = listing.hasReachedLimit;
  }
  return result;
}

test.each([1, 3])(
  "a search of %d replicas takes few requests, and skips no unreadable message",
  (servers) => {
    const world = TierWorld.of(servers, 1);
    return world.cluster.play(async () => {
      await world.create({ num_replicas: servers });
      await world.publish(count);
      for (const seq of deleted) {
        await world.api("STREAM.MSG.DELETE.S", { seq, no_erase: true });
      }
      const present = numbers(1, count).filter((n) => !deleted.includes(n));
      await world.cluster.pause(idleMillis);
      world.bucket.isDown = true;
      expect((await search(world, { text: "absent" })).error).not.toBe("");
      world.bucket.isDown = false;
      await world.cluster.pause(idleMillis);
      for (const [at, subject] of ["", "s.1", "*.1"].entries()) {
        const selected = present.filter((n) => subject === "" || n % 3 === 1);
        const found = selected.filter((n) => `${n}`.startsWith("77"));
        for (const before of [count + 50, 0]) {
          const result = await search(
            world,
            { subject, before, header: "nats-msg-id: ID-77" },
            at % servers,
          );
          expect(result).toMatchObject({
            found: before > 0 ? found.toReversed() : found,
            searched: selected.length,
            error: "",
          });
          expect(result.requests).toBeLessThan(25);
        }
      }
      expect((await search(world, { text: bodyOf(500), from: 400 })).found).toEqual([500]);
    });
  },
);
