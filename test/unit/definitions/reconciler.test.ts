import { expect, test } from "bun:test";
import { utf8Text } from "../../../src/base/bytes.ts";
import { accepted, refused } from "../../../src/base/result.ts";
import { utf8Bytes } from "../../../src/base/text.ts";
import { timeoutError } from "../../../src/client/client-connection.ts";
import { readDefinitionsFile } from "../../../src/definitions/read-definitions.ts";
import { Reconciler, type Requester } from "../../../src/definitions/reconciler.ts";
import { memoryPorts } from "../config/loading.ts";

test("many interest streams are created through a link that silently drops updates", async () => {
  const streams = Array.from({ length: 20 }, (_, at) => ({
    name: `S${at}`,
    retention: "interest",
    consumers: [{ name: "c" }],
  }));
  const ports = memoryPorts({ "d.json": JSON.stringify({ streams }) });
  const { assets } = readDefinitionsFile("d.json", ports);
  const changes = assets.map((definition) => ({ kind: "missing", definition }) as const);
  const reconciler = new Reconciler({
    pause: () => Promise.resolve(),
    request: async ({ subject }) =>
      subject.includes(".UPDATE.")
        ? refused(timeoutError)
        : accepted([{ status: 0, headers: [], payload: utf8Bytes("{}") }]),
  });
  expect(await reconciler.checkPermissions(changes, assets)).toHaveLength(20);
  const outcomes = await reconciler.perform(changes, assets, () => undefined);
  expect(outcomes.filter(({ failure }) => failure === null)).toHaveLength(40);
});

test.each([
  ["Midge, through a link that silently drops pause requests", { midge_migration: {} }, 40],
  ["nats-server", {}, 0],
])("workers are not paused on %s", async (_name, info, warningCount) => {
  const streams = Array.from({ length: 40 }, (_, at) => [
    { name: `Q${at}`, retention: "workqueue", consumers: [{ name: "w" }] },
    { name: `A${at}`, sources: [{ name: `Q${at}` }] },
  ]).flat();
  const ports = memoryPorts({ "d.json": JSON.stringify({ streams }) });
  const { assets } = readDefinitionsFile("d.json", ports);
  const changes = assets.map((definition) => ({ kind: "missing", definition }) as const);
  const created: string[] = [];
  const request: Requester["request"] = async ({ subject, payload }) => {
    if (subject.includes(".CONSUMER.CREATE.")) {
      created.push(utf8Text(payload));
    }
    return subject.includes(".PAUSE.")
      ? refused(timeoutError)
      : accepted([{ status: 0, headers: [], payload: utf8Bytes(JSON.stringify(info)) }]);
  };
  const reconciler = new Reconciler({ pause: () => Promise.resolve(), request }, "$JS.API", false);
  const warnings: string[] = [];
  const outcomes = await reconciler.perform(changes, assets, (text) => warnings.push(text));
  expect(outcomes.filter(({ failure }) => failure === null)).toHaveLength(120);
  expect(created.filter((body) => !body.includes("pause_until"))).toHaveLength(40);
  expect(warnings).toHaveLength(warningCount);
});
