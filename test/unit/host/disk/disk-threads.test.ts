// Checks that disk I/O does not wait for the other jobs of the runtime's thread pool.

import { expect, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileCall } from "../../../../src/host/disk/disk-threads.ts";
import { lacks } from "../../../support/system-features.ts";

const source = join(import.meta.dir, "../../../../src");

/** Opening a FIFO without a writer blocks a thread, as a lookup does without a name server. */
const programWith = (fillPool: string): string => `
  import { BunHost } from ${JSON.stringify(join(source, "host/bun-host.ts"))};
  import fs from "node:fs";
  const { disk, network } = new BunHost();
  const hang = () => fs.promises.open("fifo", "r");
  Bun.dns.lookup = hang;
  for (let job = 0; job < 200; job++) ${fillPool};
  await new Promise(setImmediate);
  disk.makeDirectory("store");
  const file = disk.openFile("store/file", "create");
  file.writeAll([new Uint8Array(2_000_000)], 0);
  const failures = [
    await new Promise((done) => file.sync(done)),
    await new Promise((done) => disk.syncDirectory("store", done)),
    await new Promise((done) => disk.prefetch("store/file", 0, 1_000_000, done)),
    await new Promise((done) => disk.removeInBackground("store", done)),
  ];
  fs.writeSync(1, JSON.stringify([failures, disk.exists("store")]));
  process.kill(process.pid, "SIGKILL");`;

test.skipIf(lacks("FIFOs")).each([
  ["an embedding program has filled the pool", {}, "hang()"],
  [
    "lookups have filled a large pool",
    { UV_THREADPOOL_SIZE: "128" },
    'network.resolve(job + ".test")',
  ],
])("disk I/O completes although %s", (_, env, fillPool) => {
  const cwd = mkdtempSync(join(tmpdir(), "midge-pool-"));
  Bun.spawnSync(["mkfifo", "fifo"], { cwd });
  const command = [process.execPath, "-e", programWith(fillPool)];
  const { stdout, stderr } = Bun.spawnSync(command, { cwd, env, timeout: 20_000 });
  rmSync(cwd, { recursive: true });
  expect(`${stdout}${stderr}`).toBe("[[null,null,null,null],false]");
});

test.skipIf(lacks("FIFOs"))(
  "a call uses its caller's buffer, reports system errors, and overtakes a blocked one",
  async () => {
    const cwd = mkdtempSync(join(tmpdir(), "midge-pool-"));
    Bun.spawnSync(["mkfifo", "fifo"], { cwd });
    const blocked = fileCall("open", join(cwd, "fifo"), "r");
    const descriptor = await fileCall("open", join(cwd, "file"), "w+");
    const bytes = new Uint8Array(new ArrayBuffer(6));
    bytes.set([1, 2, 3]);
    expect(await fileCall("write", descriptor, bytes.subarray(1), 0, 2, 0)).toBe(2);
    expect(await fileCall("read", descriptor, bytes, 3, 3, 0)).toBe(2);
    expect([...bytes]).toEqual([1, 2, 3, 2, 3, 0]);
    expect(await fileCall("stat", join(cwd, "missing")).catch(({ code }) => code)).toBe("ENOENT");
    for (const open of [
      descriptor,
      await fileCall("open", join(cwd, "fifo"), "w"),
      await blocked,
    ]) {
      await fileCall("close", open);
    }
    rmSync(cwd, { recursive: true });
  },
);

test("no other file of the disk port imports an asynchronous call of node:fs", () => {
  const cwd = join(source, "host/disk");
  const imports = [...new Bun.Glob("*.ts").scanSync({ cwd })]
    .filter((name) => name !== "disk-threads.ts")
    .flatMap((name) => [
      ...readFileSync(join(cwd, name), "utf8").matchAll(/^import ([^;]+) from "node:fs/gm),
    ])
    .flatMap(([, names]) => names?.match(/\w+/g) ?? []);
  expect(imports).toContain("openSync");
  expect(imports.filter((name) => !/Sync$|^constants$/.test(name))).toEqual([]);
});
