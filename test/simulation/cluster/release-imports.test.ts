// A cluster's import that an earlier release has begun is completed from its `remainder` files.
// test/support/write-release-files.ts generated the stores.

import { expect, test } from "bun:test";
import { importConfig, startImport, writeStore } from "../../support/imported-servers.ts";
import { readFixture } from "../../support/release-fixtures.ts";
import { ConfiguredServers, ip } from "./configured-servers.ts";

/** The third server was declared lost. Returns the cluster and a function that calls its API. */
async function resumeImport(
  started: readonly number[],
  config = importConfig,
): Promise<{
  servers: ConfiguredServers;
  api: (subject: string, body?: string) => Promise<unknown>;
}> {
  const files = await readFixture("a1602891-importing");
  const servers = new ConfiguredServers();
  for (const at of started) {
    writeStore(servers, at, files);
    servers.start(at, config);
  }
  const client = servers.client(0, "a");
  await servers.run(5000);
  const api = async (subject: string, body = ""): Promise<unknown> =>
    JSON.parse((await servers.finish(client.request(`$JS.API.${subject}`, body)))?.body ?? "null");
  return { servers, api };
}

test("an R3 memory stream is imported with two replicas, and gets the third from a later server", async () => {
  const { servers, api } = await resumeImport([0, 1]);
  const withFollowers = (count: number): object => ({
    config: { storage: "memory", num_replicas: 3 },
    cluster: { replicas: Array.from({ length: count }, () => ({ current: true })) },
  });
  expect(await api("STREAM.INFO.MEMORY")).toMatchObject(withFollowers(1));
  expect(await api("CONSUMER.NAMES.MEMORY")).toMatchObject({ consumers: ["kept"] });
  servers.start(2, importConfig);
  await servers.run(10_000);
  expect(await api("STREAM.INFO.MEMORY")).toMatchObject(withFollowers(2));
});

test("a memory stream is imported although its account has too many streams", async () => {
  const config = importConfig.replace("A { jetstream: enabled", "A { jetstream { max_streams: 1 }");
  const { api } = await resumeImport([0, 1, 2], config);
  expect(await api("CONSUMER.NAMES.MEMORY")).toMatchObject({ consumers: ["kept"] });
  expect(await api("STREAM.CREATE.NEW", '{"name":"NEW","storage":"memory"}')).toMatchObject({
    error: { err_code: 10027 },
  });
});

test("an import of commit a1602891 creates its memory stream, and refuses the lost server", async () => {
  // The third server is an empty replacement.
  const { servers, api } = await resumeImport([0, 1, 2]);
  expect(await api("STREAM.INFO.MEMORY")).toMatchObject({ config: { storage: "memory" } });
  expect(await api("CONSUMER.NAMES.MEMORY")).toMatchObject({ consumers: ["kept"] });
  expect(await api("STREAM.NAMES")).toMatchObject({ total: 15 });
  expect(await api("STREAM.INFO.PLAIN")).toMatchObject({ state: { messages: 21, last_seq: 24 } });
  servers.kill(2);
  servers.simulation.machine(ip(2)).disk.removeDirectory("/data");
  startImport(servers, 2);
  await servers.run(2000);
  expect(servers.complaints(2)).toContainEqual(expect.stringContaining("was declared lost"));
});
