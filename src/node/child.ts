// Runs the child process for `startServer` of midge/node. It reads lines from stdin: first the options, then "reload" for each
// reload. It responds to each with one line of JSON. The server stops when stdin closes, which also happens if the parent is
// killed.

import { createInterface } from "node:readline";
import { createServer, type EmbeddedServer, ServerError } from "../index.ts";

function sendReply(value: object): void {
  process.stdout.write(`${JSON.stringify(value)}\n`);
}

/** Runs `work` and writes its result, or its ServerError, as the response. Returns null after a ServerError. */
async function answered<T extends object>(
  work: () => T | Promise<T>,
  describe: (value: T) => object,
): Promise<T | null> {
  try {
    const value = await work();
    sendReply(describe(value));
    return value;
  } catch (failure) {
    if (!(failure instanceof ServerError)) {
      throw failure;
    }
    sendReply({ refusal: { code: failure.code, message: failure.message } });
    return null;
  }
}

function statusOf({ url, host, port, monitorUrl, id, name }: EmbeddedServer): object {
  return { url, host, port, monitorUrl, id, name };
}

async function serve(): Promise<void> {
  const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
  const first = await lines.next();
  if (first.done === true) {
    return;
  }
  const server = await answered(() => createServer(JSON.parse(first.value)), statusOf);
  if (server === null) {
    return;
  }
  process.on("SIGTERM", () => void server.stop().then(() => process.exit(0)));
  while ((await lines.next()).done !== true) {
    await answered(
      async () => {
        await server.reloadGradually();
        return server;
      },
      () => ({}),
    );
  }
  await server.stop();
}

// A terminal sends SIGINT to the parent and all its children. Ignore it and let the parent decide.
process.on("SIGINT", () => undefined);
await serve();
process.exit(0);
