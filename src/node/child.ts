// Runs the child process of midge/node. It reads lines from stdin: first what to start, then
// requests such as "reload" or "stop 1". It responds to each with one line of JSON. The servers
// stop when stdin closes, which also happens if the parent is killed.

import { createInterface } from "node:readline";
import {
  createCluster,
  createServer,
  type EmbeddedServer,
  type LocalCluster,
  ServerError,
} from "../index.ts";

type Started = EmbeddedServer | LocalCluster;

/** JSON keeps the data of `status` and drops its methods. */
function sendReply(status: Started | null, failure: ServerError | null): void {
  const refusal = failure === null ? undefined : { code: failure.code, message: failure.message };
  process.stdout.write(`${JSON.stringify({ status, refusal })}\n`);
}

function serverErrorOf(failure: unknown): ServerError {
  if (!(failure instanceof ServerError)) {
    throw failure;
  }
  return failure;
}

async function perform(started: Started, request: string): Promise<null> {
  const [verb, at] = request.split(" ");
  if (!("servers" in started)) {
    await started.reloadGradually();
  } else if (verb === "stop" || verb === "start" || verb === "restart") {
    await started.servers[Number(at)]?.[verb]();
  }
  return null;
}

async function serve(): Promise<void> {
  const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
  const first = await lines.next();
  if (first.done === true) {
    return;
  }
  const { kind, options } = JSON.parse(first.value);
  const started = await (kind === "cluster" ? createCluster : createServer)(options).catch(
    serverErrorOf,
  );
  if (started instanceof ServerError) {
    sendReply(null, started);
    return;
  }
  sendReply(started, null);
  process.on("SIGTERM", () => void started.stop().then(() => process.exit(0)));
  for await (const request of lines) {
    sendReply(started, await perform(started, request).catch(serverErrorOf));
  }
  await started.stop();
}

// A terminal sends SIGINT to the parent and all its children. Ignore it and let the parent decide.
process.on("SIGINT", () => undefined);
await serve();
process.exit(0);
