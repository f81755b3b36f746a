import { expect, test } from "bun:test";
import { accepted, refused } from "../../../src/base/result.ts";
import { utf8Bytes } from "../../../src/base/text.ts";
import { timeoutError } from "../../../src/client/client-connection.ts";
import { readDefinitionsFile } from "../../../src/definitions/read-definitions.ts";
import { Reconciler } from "../../../src/definitions/reconciler.ts";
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
  const outcomes = await reconciler.perform(changes, assets);
  expect(outcomes.filter(({ failure }) => failure === null)).toHaveLength(40);
});
