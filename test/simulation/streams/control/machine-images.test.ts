// Starts three servers from one image of a store. They form one cluster, or none, and never
// several.

import { expect, test } from "bun:test";
import { ip } from "../../cluster/configured-servers.ts";
import {
  DiagnosedCluster,
  memberConfig,
  three,
  type Volume,
} from "../support/diagnosed-cluster.ts";

const alone = memberConfig("", []);
const standalone = alone.replace(/cluster \{.*/, "");

/** `stream` is the configuration of OLD, which gets `messages` messages. */
async function imageOf(
  config: string,
  stream: object | null = null,
  messages = 0,
): Promise<Volume> {
  const world = new DiagnosedCluster(7);
  world.start(0, config);
  await world.run(3000);
  if (stream !== null) {
    await world.request(0, "$JS.API.STREAM.CREATE.OLD", { name: "OLD", ...stream });
  }
  for (let seq = 1; seq <= messages; seq++) {
    expect(await world.request(0, "OLD")).toMatchObject({ seq });
  }
  return world.detach(0);
}

async function startedFrom(
  image: Volume,
  configOf = (_index: number): string => memberConfig(),
): Promise<DiagnosedCluster> {
  const world = new DiagnosedCluster();
  world.registerNames();
  for (const index of three) {
    world.attach(index, image);
    world.start(index, configOf(index));
  }
  await world.run(8000);
  return world;
}

async function expectOneCluster(world: DiagnosedCluster): Promise<void> {
  for (const index of three) {
    await world.request(index, "$JS.API.STREAM.CREATE.S", { name: "S", num_replicas: 3 });
    expect(await world.request(index, "S")).toMatchObject({ seq: index + 1 });
  }
  await world.expectHealthy();
}

function running(world: DiagnosedCluster): readonly number[] {
  return three.filter((index) => world.at(index).jetStream.engine !== null);
}

test.each([
  ["waited for its routes", memberConfig(), null],
  ["was a cluster of one", alone, null],
  ["was a cluster of one with an empty stream", alone, {}],
  ["was standalone with an empty stream", standalone, {}],
])("machines from an image of a server that %s form one cluster", async (_, config, stream) => {
  await expectOneCluster(await startedFrom(await imageOf(config, stream)));
});

test("machines from an image form one cluster around a seed without routes", async () => {
  const configOf = (index: number): string => memberConfig("", index === 1 ? [] : [1]);
  await expectOneCluster(await startedFrom(await imageOf(alone), configOf));
});

test.each([
  ["a standalone server", standalone],
  ["a cluster of one", alone],
  ["a cluster of one with another name", `${alone}\nserver_name: builder`],
])(
  "one server serves the messages in an image of %s, and the others keep their copies",
  async (_, config) => {
    const world = await startedFrom(await imageOf(config, {}, 2));
    for (const index of three) {
      expect(await world.request(index, "OLD")).toMatchObject({ seq: index + 3 });
    }
    const hasCopyAside = (index: number): boolean =>
      [...world.simulation.machine(ip(index)).disk.files().keys()].some(
        (path) => path.includes("/aside/") && path.includes("/OLD/messages/"),
      );
    expect(three.filter(hasCopyAside)).toHaveLength(2);
    for (const index of three.filter(hasCopyAside)) {
      expect(await world.adviceFor(index, /^wrong_store .* store was cloned/)).toContain(
        "a restart",
      );
      world.kill(index);
      world.start(index);
      await world.run(4000);
    }
    await expectOneCluster(world);
  },
);

test.each([null, {}])(
  "a member that is created again from its image rejoins (stream: %p)",
  async (stream) => {
    const image = await imageOf(alone, stream);
    const world = await startedFrom(image);
    await expectOneCluster(world);
    for (const index of [0, 1]) {
      world.attach(index, image);
      world.start(index);
      await world.run(10_000);
      await world.expectHealthy();
    }
  },
);

test("machines from an image with a memory stream do not run side by side", async () => {
  const world = await startedFrom(await imageOf(alone, { storage: "memory" }));
  expect(running(world).length).toBeLessThanOrEqual(1);
  expect(await world.adviceFor(1, /^duplicate_peer/)).toContain("empty store_dir");
});

test.each(["s", "new"])(
  "machines named %s0 to 2 from an image of a member form no cluster until they are emptied",
  async (prefix) => {
    const image = (await DiagnosedCluster.formed()).detach(0);
    const world = await startedFrom(image, (index) =>
      memberConfig(`server_name: ${prefix}${index}`),
    );
    expect(running(world).length).toBeLessThanOrEqual(1);
    for (const index of three) {
      expect(await world.get(index, "/healthz")).toContain("uses a copy of the store");
      expect(await world.adviceFor(index, /^duplicate_peer/)).toContain(
        "empty store_dir on every server",
      );
    }
    for (const index of three) {
      expect([...world.detach(index).keys()].join()).toContain("/S/messages/");
    }
    for (const index of three) {
      world.start(index);
    }
    await world.run(4000);
    await expectOneCluster(world);
  },
);

test.each([
  [
    "a wrong password",
    (index: number) =>
      memberConfig().replace(
        "port: 6222",
        `port: 6222, authorization { user: r, password: p${index} }`,
      ),
  ],
  ["another cluster name", (index: number) => memberConfig().replace("name: c", `name: c${index}`)],
  ["a duplicate name", () => memberConfig("server_name: same")],
])("a server whose routes are refused for %s does not bootstrap", async (_, configOf) => {
  const world = await startedFrom(new Map(), (index) =>
    configOf(index).replace(`n${index}.test`, ip(index)),
  );
  for (const index of three) {
    expect(world.at(index).jetStream.engine?.cluster?.identity.presentGroup).toBe("");
  }
});
