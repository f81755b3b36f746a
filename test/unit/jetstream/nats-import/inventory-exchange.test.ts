import { expect, test } from "bun:test";
import type { ServerInventory } from "../../../../src/jetstream/nats-import/cluster-plan.ts";
import { membershipOf } from "../../../../src/jetstream/nats-import/inventory-exchange.ts";

/** Each letter of `peers` is the ID of a server. */
function server(peer: string, peers: string, index = 9): ServerInventory {
  const assignments = peers === "" ? null : { term: 1, index, streams: [] };
  return { peer, serverName: peer, peers: [...peers], assignments, streams: [] };
}

test.each([
  ["was removed while it was down", server("d", "abcd", 1), "ab"],
  ["was removed and deleted its meta group", server("d", ""), "ab"],
  ["lost its meta group", server("c", ""), "abc"],
  ["missed the replacement of another", server("c", "acx", 1), "abc"],
  ["was renamed", server("d", "abc"), "abd"],
])("all servers agree on the members if one %s", (_, odd, expected) => {
  const all = [server("a", "abc"), server("b", "abc"), odd];
  for (const { peer } of all) {
    const { peers, members } = membershipOf(peer, all);
    expect([peers.join(""), members.map((one) => one.peer).join("")]).toEqual(["abc", expected]);
  }
});

test("another cluster with the same system account is ignored", () => {
  const own = server("a", "ab", 1);
  expect(membershipOf("a", [own, server("x", "xy")])).toEqual({
    peers: ["a", "b"],
    members: [own],
  });
});
