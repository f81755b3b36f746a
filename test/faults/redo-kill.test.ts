// Kills a real server whose streams share syncs, and then removes from their files what a power
// failure could have lost.

import { expect, test } from "bun:test";
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, truncateSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { RawJetStream } from "../support/jetstream-raw.ts";
import { runProgram, ServerProcess } from "../support/server-process.ts";

const names: readonly string[] = Array.from({ length: 8 }, (_, at) => `S${at}`);

/** Publishes one message to every stream in a single write, and waits for all acknowledgements. */
async function publishToAll(js: RawJetStream, body: string): Promise<void> {
  js.client.forget();
  js.client.send(
    names.map((name) => `PUB ${name} answer.p ${body.length}\r\n${body}\r\n`).join(""),
  );
  for (const name of names) {
    await js.client.until(`"stream":"${name}"`, 30_000);
  }
}

test.each([
  ["plain", ""],
  ["encrypted", 'key: "a key"'],
])(
  "%s messages that only the redo log made durable survive",
  async (_kind, key) => {
    const store = mkdtempSync(join(tmpdir(), "midge-redo-"));
    const root = join(store, "jetstream");
    const options = { config: `jetstream { store_dir: ${JSON.stringify(store)}\n${key} }` };
    const logs = names.map((name) => join(root, "$G/streams", name, "messages/0000000001.log"));
    const redoFiles = (): string[] => readdirSync(root).filter((name) => name.startsWith(".redo"));
    try {
      await using first = await ServerProcess.start(options);
      using js = await RawJetStream.open(first.port);
      for (const name of names) {
        await js.addStream({ name });
      }
      await publishToAll(js, "creates the files");
      const synced = logs.map((path) => statSync(path).size);
      await publishToAll(js, "shares a sync");
      first.signal("SIGKILL");
      await first.exited(30_000);
      expect(readFileSync(join(root, ".redo.0")).includes("shares a sync")).toBe(key === "");
      for (const [at, path] of logs.entries()) {
        truncateSync(path, synced[at]);
      }
      if (key === "") {
        const { code } = await runProgram(["doctor", store], store, 60_000);
        expect([code, redoFiles()]).toEqual([0, [".redo.0"]]);
        expect(logs.map((path) => statSync(path).size)).toEqual(synced);
      }
      await using second = await ServerProcess.start(options);
      using again = await RawJetStream.open(second.port);
      for (const name of names) {
        expect(await again.messages(name)).toBe(2);
      }
      await publishToAll(again, "syncs the files");
      await publishToAll(again, "shares again");
      second.signal("SIGTERM");
      await second.exited(30_000);
      expect(redoFiles()).toEqual([]);
      expect(second.log()).not.toMatch(/\[(?:ERR|WRN)\] JetStream: \//);
    } finally {
      rmSync(store, { recursive: true, force: true });
    }
  },
  120_000,
);

test("the ID of a removed message survives a power failure that loses its journal", async () => {
  const store = mkdtempSync(join(tmpdir(), "midge-ids-"));
  const options = { flags: ["-js", "-sd", store] };
  const publish = (js: RawJetStream, id: string): Promise<string> => {
    const headers = `NATS/1.0\r\nNats-Msg-Id: ${id}\r\n\r\n`;
    js.client.forget();
    js.client.send(`HPUB S answer.p ${headers.length} ${headers.length}\r\n${headers}\r\n`);
    return js.client.until("}\r\n", 30_000);
  };
  try {
    await using first = await ServerProcess.start(options);
    using js = await RawJetStream.open(first.port);
    await js.addStream({ name: "S", max_msgs: 1 });
    for (const id of ["a", "b", "c"]) {
      await publish(js, id);
    }
    first.signal("SIGKILL");
    await first.exited(30_000);
    for (const name of ["ids.0", "ids.1"]) {
      rmSync(join(store, "jetstream/$G/streams/S", name), { force: true });
    }
    await using second = await ServerProcess.start(options);
    using again = await RawJetStream.open(second.port);
    for (const [at, id] of ["a", "b", "c"].entries()) {
      expect(await publish(again, id)).toMatch(new RegExp(`"seq": ?${at + 1},"duplicate": ?true`));
    }
    expect(await publish(again, "d")).not.toContain("duplicate");
  } finally {
    rmSync(store, { recursive: true, force: true });
  }
}, 120_000);
