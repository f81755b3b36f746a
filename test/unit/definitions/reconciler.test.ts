import { expect, test } from "bun:test";
import { utf8Text } from "../../../src/base/bytes.ts";
import { accepted, refused } from "../../../src/base/result.ts";
import { utf8Bytes } from "../../../src/base/text.ts";
import { timeoutError } from "../../../src/client/client-connection.ts";
import type { Change } from "../../../src/definitions/comparison.ts";
import { differencesOf } from "../../../src/definitions/differences.ts";
import { readDefinitionsFile } from "../../../src/definitions/read-definitions.ts";
import { Reconciler, type Requester } from "../../../src/definitions/reconciler.ts";
import { Simulation } from "../../simulation/host/simulation.ts";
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

test.each([
  ["succeeds if the stored configuration is the one that was sent", "a", true, []],
  ["fails if another client has stored other settings", "b", true, ["exists", "exists"]],
  ["fails if it was sent only once", "a", false, ["exists", "exists"]],
])("a creation that is refused as existing %s", async (_name, subject, isResent, errors) => {
  const streams = [
    { name: "S", subjects: ["a"] },
    { name: "T", consumers: [{ name: "c", filter_subject: "a" }] },
  ];
  const ports = memoryPorts({ "d.json": JSON.stringify({ streams }) });
  const { assets } = readDefinitionsFile("d.json", ports);
  const changes = assets.map((definition) => ({ kind: "missing", definition }) as const);
  const responses: Readonly<Record<string, object>> = {
    "$JS.API.STREAM.CREATE.S": { error: { err_code: 10_058, description: "exists" } },
    "$JS.API.CONSUMER.CREATE.T.c": { error: { err_code: 10_148, description: "exists" } },
    "$JS.API.STREAM.INFO.S": { config: { subjects: [subject] } },
    "$JS.API.CONSUMER.INFO.T.c": { config: { filter_subject: subject } },
  };
  const reconciler = new Reconciler({
    pause: () => Promise.resolve(),
    retries: { host: new Simulation(1).machine("10.0.0.1").begin(), onSilence: "resend" },
    request: async (request) => {
      if (isResent) {
        request.resend?.onResend();
      }
      const payload = utf8Bytes(JSON.stringify(responses[request.subject] ?? {}));
      return accepted([{ status: 0, headers: [], payload }]);
    },
  });
  const outcomes = await reconciler.perform(changes, assets, () => undefined);
  expect(outcomes.flatMap(({ failure }) => failure?.description ?? [])).toEqual(errors);
});

const refusal = { error: { err_code: 10_052, description: "sealed" } };

test.each([
  ["succeeds if the other copy does", [refusal, { config: { sealed: true } }], []],
  ["fails if both copies are refused", [refusal, refusal], ["sealed"]],
  ["fails with that reason if the other copy is lost", [refusal], ["sealed"]],
])("a resent update whose first response is a refusal %s", async (_name, responses, errors) => {
  const ports = memoryPorts({ "d.json": '{ "streams": [{ "name": "S", "sealed": true }] }' });
  const { assets } = readDefinitionsFile("d.json", ports);
  const config = { name: "S" };
  const changes = assets.map((definition): Change => {
    const differences = differencesOf(definition, config);
    return { kind: "different", definition, config, differences, isInterrupted: false };
  });
  const reconciler = new Reconciler({
    pause: () => Promise.resolve(),
    retries: { host: new Simulation(1).machine("10.0.0.1").begin(), onSilence: "resend" },
    request: async ({ resend, accepts }) => {
      resend?.onResend();
      const payload = responses
        .map((response) => utf8Bytes(JSON.stringify(response)))
        .find((one) => accepts?.(one) ?? true);
      return payload ? accepted([{ status: 0, headers: [], payload }]) : refused(timeoutError);
    },
  });
  const outcomes = await reconciler.perform(changes, assets, () => undefined);
  expect(outcomes.flatMap(({ failure }) => failure?.description ?? [])).toEqual(errors);
});
