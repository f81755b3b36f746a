// Tests every leaf node authentication method in every mix of Midge and nats-server. A message
// published at the hub must reach the leaf node.

import { describe, expect, test } from "bun:test";
import { jetstreamManager } from "@nats-io/jetstream";
import { createUser } from "@nats-io/nkeys";
import { type PairOptions, startLeafnodePair } from "../support/leafnode-pair.ts";
import { TestOperator } from "../support/tokens.ts";
import { hasReference, skipNote } from "./both-servers.ts";
import { mixes } from "./leafnode-mixes.ts";

const accounts = `accounts {
  A { users: [{ user: a, password: a }] }
  B { users: [{ user: b, password: b }] }
}`;
const keys = createUser();
const seed = new TextDecoder().decode(keys.getSeed());
const asA = { user: "a", pass: "a" };
const asB = { user: "b", pass: "b" };

const ways: readonly (readonly [string, PairOptions])[] = [
  [
    "the one user of the block",
    {
      hubConfig: accounts,
      hubLeafnodes: "authorization { user: l, password: p, account: B }",
      login: "l:p",
      hubUser: asB,
    },
  ],
  [
    "one of its users",
    {
      hubConfig: accounts,
      hubLeafnodes:
        "authorization { users: [{ user: x, password: y }, { user: l, password: p, account: A }] }",
      login: "l:p",
      hubUser: asA,
    },
  ],
  [
    "a key of the block",
    {
      hubConfig: accounts,
      hubLeafnodes: `authorization { nkey: ${keys.getPublicKey()}, account: A }`,
      remote: `nkey: ${seed}`,
      hubUser: asA,
    },
  ],
  [
    "a key of an account",
    {
      hubConfig: `accounts { A { users: [{ nkey: ${keys.getPublicKey()} }, { user: a, password: a }] } }`,
      remote: `nkey: ${seed}`,
      hubUser: asA,
    },
  ],
  [
    "a hub that dials",
    {
      hubConfig: accounts,
      leafConfig: accounts,
      login: "a:a",
      remote: "account: B, hub: true",
      hubUser: asA,
      leafUser: asB,
    },
  ],
];

describe.skipIf(!hasReference)(`a leaf node authenticates${skipNote}`, () => {
  describe.each(mixes)("%s", (_name, mix) => {
    test.each(ways)("by %s", async (_way, options) => {
      await using pair = await startLeafnodePair({ ...mix, ...options });
      expect(pair.atHub.isClosed()).toBeFalse();
    });

    test("with a credentials file in operator mode", async () => {
      const operator = new TestOperator();
      const account = operator.account("A");
      const config = operator.config({ [account.id]: account.token() });
      const credentials = new TextDecoder().decode(account.credentials());
      await using pair = await startLeafnodePair({
        ...mix,
        hubConfig: config,
        leafConfig: config,
        credentials,
        remote: `account: ${account.id}, credentials: "leaf.creds"`,
      });
      expect(pair.atLeaf.isClosed()).toBeFalse();
    });

    test("and its clients use the hub's streams when they name no domain", async () => {
      const streams = 'jetstream { store_dir: "js", domain: hub }';
      await using pair = await startLeafnodePair({
        ...mix,
        hubConfig: streams,
        leafConfig: `${accounts}\ndefault_js_domain { B: hub }`,
        remote: "account: B",
        leafUser: asB,
      });
      const manager = await jetstreamManager(pair.atLeaf);
      await manager.streams.add({ name: "S", subjects: ["s"] });
      const there = await jetstreamManager(pair.atHub);
      expect((await there.streams.info("S")).config.subjects).toEqual(["s"]);
    });

    test("and its clients use the hub's streams in operator mode too", async () => {
      const operator = new TestOperator();
      const account = operator.account("A");
      await using pair = await startLeafnodePair({
        ...mix,
        hubConfig: 'jetstream { store_dir: "js", domain: hub }',
        leafConfig: `${operator.config({ [account.id]: account.token() })}
default_js_domain { ${account.id}: hub }`,
        credentials: new TextDecoder().decode(account.credentials()),
        remote: `account: ${account.id}`,
      });
      const manager = await jetstreamManager(pair.atLeaf);
      await manager.streams.add({ name: "S", subjects: ["s"] });
      const there = await jetstreamManager(pair.atHub);
      expect((await there.streams.info("S")).config.subjects).toEqual(["s"]);
    });
  });
});
