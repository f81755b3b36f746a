// Runs the edits of a definitions file whose outcome depends on the server that stores the streams,
// against Midge or nats-server.

import { expect } from "bun:test";
import { jetstream } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { createServer, type Definitions } from "../../../src/index.ts";
import { apply } from "../apply-scenario.ts";
import { freePorts } from "../held-ports.ts";
import { ServerProcess } from "../server-process.ts";
import { waitUntil } from "../wait-until.ts";
import { waitMillis } from "./accounts.ts";

/** The server must have the stream OLD with the subject `a.>`, and less than 1 GB of storage. */
export async function checkRejectedMove(url: string): Promise<void> {
  const connection = await connect({ servers: url });
  await using _closing = { [Symbol.asyncDispose]: () => connection.close() };
  const streamOf = async (subject: string) => (await jetstream(connection).publish(subject)).stream;
  const streamsOfSubjects = () => Promise.all(["a.x", "a.y", "a.z"].map(streamOf));
  const split = (max_bytes: string): Definitions => ({
    streams: [
      { name: "OLD", subjects: ["a.x"], description: "split" },
      { name: "Y", subjects: ["a.y"] },
      { name: "Z", subjects: ["a.z"], max_bytes },
    ],
  });
  expect(await apply(url, split("1GB"), "--force")).toMatch(
    /cannot create stream Z.*subject a\.z was given back to stream OLD.*exit 1$/s,
  );
  expect(await streamsOfSubjects()).toEqual(["OLD", "Y", "OLD"]);

  const warning = /warning: subject a\.z moves from stream OLD to stream Z/;
  expect(await apply(url, split("1MB"), "--dry-run")).toMatch(warning);
  const output = await apply(url, split("1MB"));
  expect(output).toMatch(warning);
  expect(output).not.toContain("description");
  expect(output).toEndWith("exit 0");
  expect(await streamsOfSubjects()).toEqual(["OLD", "Y", "Z"]);
}

export function withSourceFilter(filter_subject: string): Definitions {
  return {
    streams: [
      { name: "S", subjects: ["s.*"] },
      { name: "COPY", sources: [{ name: "S", filter_subject }] },
    ],
  };
}

/** Widens a source's filter through a Midge leaf node, on a hub that `command` starts. */
export async function checkSourceEditThroughLeaf(
  command: readonly string[],
  expected: RegExp,
): Promise<void> {
  const [port] = freePorts(1);
  await using _hub = await ServerProcess.start({
    command,
    config: `jetstream { store_dir: js, domain: hub }, leafnodes { listen: "127.0.0.1:${port}" }`,
  });
  await using leaf = await createServer({
    config: `leafnodes { remotes: [{ url: "nats://127.0.0.1:${port}" }] }`,
  });
  const run = (filter: string) => apply(leaf.url, withSourceFilter(filter), "--js-domain", "hub");
  await waitUntil("the link", async () => (await run("s.a")).endsWith("exit 0"), waitMillis);
  expect(await run("s.*")).toMatch(expected);
}
