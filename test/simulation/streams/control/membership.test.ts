// Tests the procedures that change the members of the meta group: removing a running server, and
// linking clusters that have each formed a group.

import { describe, expect, test } from "bun:test";
import { seeds } from "../../../support/seeds.ts";
import { type SiteLink, TwoSites } from "../support/two-sites.ts";

describe("removing a running server", () => {
  test.each([
    ["follower", 4, 1],
    ["leader", 4, 1],
    ["follower", 2, 0],
    ["leader", 2, 0],
  ] as const)("keeps a quorum without a %s of %d, with %d down", async (role, size, down) => {
    for (const isStoppedAtOnce of [false, true]) {
      const world = await new TwoSites("none", size, 0).form();
      world.delay(size, 10);
      const leader = world.leaderAmong(world.all);
      const others = world.all.filter((one) => one !== leader);
      for (const index of others.splice(0, down)) {
        world.kill(index);
      }
      await world.run(2000);
      const [removed = 0, ...rest] = role === "leader" ? [leader, ...others] : [...others, leader];
      expect(await world.remove(leader, removed)).toMatchObject({ success: true });
      if (isStoppedAtOnce) {
        world.kill(removed);
      } else {
        expect(
          await world.millisUntil(() => world.at(removed).jetStream.engine === null),
        ).toBeFinite();
      }
      await world.run(3000);
      await world.expectUnited(rest);
    }
  });

  test("does not strand a leaf node that connects to it", async () => {
    const world = new TwoSites("leaf nodes", 2, 1);
    await world.form(world.all, "leaf nodes");
    expect(await world.remove(1, 0)).toMatchObject({ success: true });
    await world.run(3000);
    world.kill(2);
    world.start(2, world.configOf(2).replaceAll("account:", "no_randomize: true, account:"));
    await world.expectUnited([1, 2]);
  });

  test("is refused if the others would have no quorum, or if there are none", async () => {
    const world = await new TwoSites("none", 3, 0).form();
    await world.fill(0, "S", 3);
    world.kill(2);
    await world.run(3000);
    expect(JSON.stringify(await world.remove(0, 1))).toContain("would have no quorum");
    expect(await world.remove(0, 2)).toMatchObject({ success: true });
    expect(await world.remove(0, 1)).toMatchObject({ success: true });
    await world.run(8000);
    expect(await world.remove(0, 0)).toMatchObject({ error: { err_code: 10041 } });
    await world.expectUnited([0]);
    await world.expectKept([0], "S");
  });
});

const links: readonly SiteLink[] = ["gateways", "one-way gateways", "leaf nodes", "routes"];

describe("a meta group without streams", () => {
  test.each([...links])("gives way over %s, and a member that was down follows", async (link) => {
    const world = await new TwoSites(link, 2, 3).form();
    await world.fill(0, "S", 2);
    world.kill(4);
    await world.connect([0, 1, 2, 3]);
    await world.expectUnited([0, 1, 2, 3]);
    await world.connect([0, 1, 2, 3], 0);
    await world.connect([4]);
    await world.expectUnited();
    await world.expectKept(world.all, "S");
    expect([...(await world.checks(0)), ...(await world.checks(4))]).not.toContain("wrong_store");
  });

  test("names a leaf server that was down and returns without the hub's remotes", async () => {
    const world = await new TwoSites("leaf nodes", 2, 3).form();
    world.kill(4);
    await world.connect([0, 1, 2, 3]);
    await world.expectUnited([0, 1, 2, 3]);
    world.start(4);
    await world.run(5000);
    expect(await world.doctor(4)).toContainEqual(
      expect.objectContaining({
        check: "wrong_store",
        subject: "server 's4'",
        problem: expect.stringContaining("has no link to that group's leader"),
      }),
    );
    await world.expectUnited([0, 1, 2, 3]);
    await world.connect([4]);
    await world.expectUnited();
    expect(await world.checks(4)).not.toContain("wrong_store");
  });

  test.each([
    ["last", [2, 3, 4]],
    ["first", [4, 2, 3]],
  ])("keeps a leaf server without remotes that a rolling restart stops %s", async (_, order) => {
    const world = await new TwoSites("leaf nodes", 2, 3).form();
    await world.connect([0, 1, 2, 3], 3000);
    for (const index of order) {
      world.kill(index);
      await world.run(6000);
      world.start(index, world.configOf(index, index === 4 ? "none" : "leaf nodes"));
      await world.run(3000);
    }
    await world.expectUnited(world.west);
    expect(world.groupOf(2)).not.toBe(world.groupOf(0));
  });

  test("either gives way or keeps a stream that is being created", async () => {
    const outcomes = new Set<boolean>();
    for (const leadMillis of [10, -10]) {
      const world = await new TwoSites("none", 2, 0).form();
      world.delay(2, 20);
      const leader = world.leaderAmong(world.all);
      const group = world.groupOf(leader);
      const client = world.client(leader, "a");
      await world.run(1000);
      const rival = { streamGroup: "M-other", isGroupEmpty: false, dissolvedGroups: [] };
      const { cluster } = world.at(leader).jetStream.engine ?? {};
      world.host(leader).timers.after(20 + leadMillis, () => cluster?.meetRival(rival));
      await world.run(20);
      const config = JSON.stringify({ name: "S", num_replicas: 2 });
      const reply = await world.finish(client.request("$JS.API.STREAM.CREATE.S", config, "", 5000));
      await world.run(1000);
      const isCreated = reply?.body.includes('"config"') === true;
      expect(world.all.map((index) => world.groupOf(index) === group)).toEqual([
        isCreated,
        isCreated,
      ]);
      outcomes.add(isCreated);
      // The other group is never reached, so servers that have left bootstrap again.
      await world.expectUnited();
    }
    expect(outcomes.size).toBe(2);
  });

  test.each([1, 2])("of %d leaf servers extends a hub that starts later", async (size) => {
    const world = new TwoSites("leaf nodes", 2, size);
    await world.form(world.west, "leaf nodes");
    await world.form(world.east, "leaf nodes");
    await world.expectUnited();
  });
});

describe("a leaf cluster without streams in which one server has the hub's remotes", () => {
  async function withOneUplink(): Promise<TwoSites> {
    const world = await new TwoSites("leaf nodes", 2, 3).form();
    await world.connect([...world.east, 2]);
    await world.run(6000);
    return world;
  }

  /** Does what a server of 1.8 did when it reached the hub. */
  async function stranded(): Promise<TwoSites> {
    const world = await withOneUplink();
    const hub = { streamGroup: world.groupOf(0), isGroupEmpty: false, dissolvedGroups: [] };
    world.at(2).jetStream.engine?.cluster?.meetRival(hub);
    await world.run(15_000);
    await world.connect([2]);
    world.kill(3);
    world.start(3);
    await world.run(5000);
    const findings = await world.doctor(3);
    expect(findings.map(({ advice }) => advice).join()).toContain(
      "to return to a separate JetStream",
    );
    return world;
  }

  test("keeps its meta group until the others have them too", async () => {
    const world = await withOneUplink();
    await world.expectUnited(world.west);
    expect(world.groupOf(2)).not.toBe(world.groupOf(0));
    await world.connect([3, 4]);
    await world.expectUnited();
  });

  test("and that has joined nevertheless recovers when the others get them", async () => {
    const world = await stranded();
    await world.connect([3, 4]);
    await world.expectUnited();
  });

  test("and that has joined nevertheless can return to its own JetStream", async () => {
    const world = await stranded();
    for (const index of world.west) {
      world.kill(index);
    }
    for (const index of world.west) {
      const config = world.configOf(index, index === 2 ? "leaf nodes" : "none");
      world.start(index, config.replace("/data", "/data/new, extension_hint: no_extend"));
    }
    await world.expectUnited(world.west);
    expect(await world.remove(0, 2)).toMatchObject({ success: true });
    await world.expectUnited(world.east);
  });
});

test.each([
  [
    "the hub",
    "password: s }",
    'password: s, permissions: { publish: { deny: ["$JSC.>", "$JS.API.>"] } } }',
  ],
  ["the leaf node", 'account: "$SYS"', 'account: "$SYS", deny_exports: ["$MIDGE.>"]'],
])("a leaf cluster keeps its group if %s restricts the system link", async (_, from, to) => {
  const world = await new TwoSites("leaf nodes", 2, 2).form();
  await world.run(1000);
  const group = world.groupOf(2);
  for (const index of world.all) {
    world.kill(index);
    world.start(index, world.configOf(index).replace(from, to));
  }
  await world.run(4000);
  expect(world.groupOf(2)).toBe(group);
  for (const index of world.all) {
    expect(await world.checks(index)).not.toContain("wrong_store");
  }
});

test.each(["gateways", "leaf nodes"] as const)(
  "two groups with streams stay separate over %s until the doctor's advice is followed",
  async (link) => {
    const world = await new TwoSites(link, 2, 2).form();
    await world.fill(0, "EAST", 2);
    await world.fill(2, "WEST", 2);
    await world.connect();
    await world.run(5000);
    await world.expectKept(world.east, "EAST");
    await world.expectKept(world.west, "WEST");
    for (const index of world.all) {
      expect(await world.adviceFor(index, /^wrong_store .*separate meta group/)).toContain(
        "delete the streams",
      );
    }
    await world.request(2, "$JS.API.STREAM.DELETE.WEST");
    await world.expectUnited(world.all, 45_000);
    await world.expectKept(world.all, "EAST");
    expect([...(await world.checks(0)), ...(await world.checks(2))]).not.toContain("wrong_store");
  },
);

test.each([...seeds(4)])(
  "drawn procedures leave one meta group with its data, seed %d",
  async (seed) => {
    const world = new TwoSites(
      links[seed % links.length] ?? "gateways",
      3,
      2 + ((seed >> 2) % 2),
      seed,
    );
    const { random } = world.simulation;
    world.delay(world.all.length, random.pick([0, 2, 15]));
    await world.form();
    const hasStream = random.below(3) > 0;
    if (hasStream) {
      await world.fill(0, "S", 3);
    }
    const waiting = [...world.all];
    while (waiting.length > 0) {
      await world.connect(
        waiting.splice(random.below(waiting.length), 1),
        random.pick([0, 300, 3000]),
      );
      if (random.below(3) === 0) {
        const crashed = random.pick(world.all);
        world.losePower(crashed);
        world.start(crashed);
      }
    }
    await world.expectUnited(world.all, 45_000);
    if (!hasStream) {
      await world.fill(0, "S", 3);
    }
    for (let round = 0; round < 2; round++) {
      const down = random.pick(world.west);
      const removed = random.pick(world.all.filter((one) => one !== down));
      const rest = world.all.filter((one) => one !== down && one !== removed);
      world.kill(down);
      await world.run(4000);
      expect(await world.remove(random.pick(rest), removed)).toMatchObject({ success: true });
      const isRemoved = (): boolean => world.at(removed).jetStream.engine === null;
      await world.run(random.pick([0, 300, 3000]));
      const crashed = random.pick(rest);
      world.losePower(crashed);
      world.start(crashed);
      await world.run(3000);
      await world.expectKept(rest, "S");
      world.start(down);
      expect(await world.millisUntil(isRemoved, 20_000), "the removal ends").toBeFinite();
      await world.run(2000);
      await world.connect([removed]);
      await world.expectUnited();
    }
    await world.expectKept(world.all, "S");
  },
);
