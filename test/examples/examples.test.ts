// Runs the JavaScript programs in examples/ and checks their output.

import { describe, expect, test } from "bun:test";
import { join } from "node:path";
import { root } from "../architecture/source-files.ts";
import { foundNode, node } from "../support/find-node.ts";
import { assertWorkerOutput, runExample, withChatPage } from "./run-example.ts";

describe.skipIf(!foundNode)("the examples for Node.js", () => {
  test("the service responds after an instance has drained", async () => {
    expect(await runExample(node, "service.mjs")).toEqual([
      expect.stringMatching(/^(?:first|second): hello, Ada$/),
      expect.stringMatching(/^(?:first|second): hello, Bob$/),
      "second: hello, Zoë",
    ]);
  });

  test("the worker retries in order and leaves dead letters", async () => {
    assertWorkerOutput(await runExample(node, "worker/demo.mjs"));
  });

  test("an urgent job and another tenant's job overtake a flood", async () => {
    expect(await runExample(node, "job-queue/demo.mjs")).toEqual([
      "jobs.urgent.acme: done, after 0 of 5000 earlier jobs",
      expect.stringMatching(/^jobs\.normal\.bob: done, after \d{1,2} of 5000 earlier jobs$/),
    ]);
  });

  test("the inbox discards a duplicate and rejects a wrong signature", async () => {
    expect(await runExample(node, "webhook-inbox.mjs")).toEqual([
      "accepted: opened",
      "rejected: invalid signature",
      "accepted: closed",
    ]);
  });

  test("the hub receives the readings from an outage", async () => {
    expect(await runExample(node, "edge.mjs")).toEqual([
      "hub received plant.7.temp 21.5",
      "outage: the hub has 1 of 3 readings",
      "hub received plant.7.temp 22.0",
      "hub received plant.7.temp 22.5",
    ]);
  });

  test("the test suite passes", async () => {
    expect(await runExample(node, "--test", "--test-reporter=tap", "test-suite.mjs")).toContain(
      "# pass 2",
    );
  });
});

test("the manual shows the definitions of the job queue example", async () => {
  const read = (path: string): Promise<string> => Bun.file(join(root, path)).text();
  const definitions = (await read("examples/job-queue/definitions.conf")).replace(/^#.*\n/, "");
  expect((await read("docs/job-queues.md")).replace(/^ {3}/gm, "")).toContain(definitions);
});

test("the chat example serves its bundled page and the WebSocket URL", async () => {
  await withChatPage(async (url) => {
    expect(await (await fetch(url)).text()).toMatch(/src="[^"]+\.js"/);
    expect(await (await fetch(`${url}websocket-url`)).text()).toStartWith("ws://127.0.0.1:");
  });
});

test("the in-process connection carries a request and its reply", async () => {
  expect(await runExample(process.execPath, "in-process.ts")).toEqual(["42"]);
});
