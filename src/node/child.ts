// The process behind `startServer` of midge/node. Lines come by standard input: first the options, then "reload" for each
// time; one line of JSON answers each. The end of the input is the end of the server, and also comes when the parent is killed.

import { createInterface } from "node:readline";
import { createServer, type EmbeddedServer, ServerError } from "../index.ts";

function answer(value: object): void {
  process.stdout.write(`${JSON.stringify(value)}\n`);
}

/** Answers with what the work gives, or with why it was refused; null then. */
async function answered<T extends object>(
  work: () => T | Promise<T>,
  describe: (value: T) => object,
): Promise<T | null> {
  try {
    const value = await work();
    answer(describe(value));
    return value;
  } catch (failure) {
    if (!(failure instanceof ServerError)) {
      throw failure;
    }
    answer({ refusal: { code: failure.code, message: failure.message } });
    return null;
  }
}

function factsOf({ url, host, port, monitorUrl, id, name }: EmbeddedServer): object {
  return { url, host, port, monitorUrl, id, name };
}

async function serve(): Promise<void> {
  const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
  const first = await lines.next();
  if (first.done === true) {
    return;
  }
  const server = await answered(() => createServer(JSON.parse(first.value)), factsOf);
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

// A terminal interrupts the parent and all its children; the parent decides what that means.
process.on("SIGINT", () => undefined);
await serve();
process.exit(0);
