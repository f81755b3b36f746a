// Tests the import of stores that real nats-servers wrote, through the program: what clients see
// afterwards, and every way in which an import is refused or interrupted.

import { expect, test } from "bun:test";
import {
  appendFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ApiSession } from "../support/nats-stores/api-session.ts";
import { Deployment, type Layout } from "../support/nats-stores/deployment.ts";
import {
  type KeptStore,
  keptStores,
  readKeptStore,
  temporaryDirectory,
  unpack,
} from "../support/nats-stores/kept-stores.ts";
import { viewOf } from "../support/nats-stores/store-view.ts";
import { runProgram, type ServerProcess, serverCommand } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";
import { blockOf } from "../unit/jetstream/backup/old-backup.ts";

const limitMillis = 60_000;

interface Unpacked extends AsyncDisposable {
  readonly root: string;
  readonly kept: KeptStore;
  readonly deployment: Deployment;
  /** The store_dir of the first server. */
  readonly store: string;
}

function unpacked(name: string, layout: Layout = keptStores[name] ?? { servers: 1 }): Unpacked {
  const root = temporaryDirectory();
  const kept = readKeptStore(name);
  const deployment = new Deployment(root.path, layout);
  unpack(kept, root.path);
  const dispose = async (): Promise<void> => {
    await deployment[Symbol.asyncDispose]();
    root[Symbol.dispose]();
  };
  return {
    root: root.path,
    kept,
    deployment,
    store: deployment.storeOf(0),
    [Symbol.asyncDispose]: dispose,
  };
}

function expectOriginalUnchanged({ root, kept }: Unpacked): void {
  const paths = [...new Bun.Glob("s?/jetstream/**").scanSync({ cwd: root, dot: true })];
  const now = Object.fromEntries(
    paths.map((path) => [path, readFileSync(join(root, path), "latin1")]),
  );
  expect(now).toEqual(kept.files);
}

test.each(["2.12-aes", "2.10-chacha-killed"])(
  "the store of %s reads as it does through nats-server",
  async (name) => {
    await using old = unpacked(name);
    await old.deployment.start();
    expect(await viewOf(old.deployment.url)).toEqual(old.kept.view);
    expectOriginalUnchanged(old);
  },
);

// nats-server 2.9.10 wrote this store. LOG has sequences 1 and 5 left of 6, and the work queue DONE
// is empty after 6 jobs.
test("a store of 2.9 keeps its deletions and last sequences, even if an index is out of date", async () => {
  await using old = unpacked("2.9");
  const { stdout } = await runProgram(["import", old.store], old.root, limitMillis);
  expect(stdout).toContain("LOG': 2 messages, 72 B, sequences 1 to 6");
  expect(stdout).toContain("DONE': 0 messages, 0 B, last sequence 6");
  expect(stdout).toContain("0 errors, 0 warnings");
  const block = join(old.store, "jetstream/$G/streams/LOG/msgs/1.blk");
  appendFileSync(block, blockOf("LOG", 1, [{ sequence: 7, subject: "log" }]));
  const grown = await runProgram(["import", "--check", old.store], old.root, limitMillis);
  expect(grown.stdout).toContain("LOG': 3 messages");
  expect(grown.stdout).toContain("1.idx is missing or out of date");
});

// Each stream of these stores had six messages at a clean restart. The cluster was killed right
// after one more request to each.
test("a purge that is only in a Raft log is applied, or reported if it keeps some messages", async () => {
  await using old = unpacked("2.10-replica-killed");
  const { stdout } = await runProgram(["import", "--check", old.store], old.root, limitMillis);
  expect(stdout).toContain("PSUBJ': 3 messages");
  expect(stdout.match(/\w+': 1 purge is only in its Raft log/g)).toEqual([
    "PKEEP': 1 purge is only in its Raft log",
  ]);
});

test("deletions that are only in a Raft log are applied, although the index is current", async () => {
  await using old = unpacked("2.15-cluster-killed");
  const { stdout } = await runProgram(["import", old.store], old.root, limitMillis);
  expect(stdout).toContain("DELFIRST': 5 messages, 210 B, sequences 2 to 6");
  expect(stdout).toContain("DELMID': 5 messages");
  expect(stdout).toContain("0 errors");
});

test("a cluster's import stops if an acknowledged message is only in the Raft logs", async () => {
  await using old = unpacked("2.15-cluster-killed", { servers: 3 });
  const { deployment } = old;
  // The third server had not written the last message of PUB. This puts the others in the same
  // state.
  const blocksOf = (index: number): string =>
    join(deployment.storeOf(index), "jetstream/A/streams/PUB/msgs");
  for (const index of [0, 1]) {
    cpSync(blocksOf(2), blocksOf(index), { recursive: true });
  }
  const servers = await Promise.all([0, 1, 2].map((index) => deployment.startOne(index)));
  for (const server of servers) {
    await waitUntil(
      "the plan",
      () => /need a decision|this server provides/.test(server.log()),
      limitMillis,
    );
    expect(server.log()).toContain("PUB': messages after sequence 6 may have been acknowledged");
    expect(server.log()).toContain("need a decision");
  }
});

// The consumer had acknowledged 2 and 4 when its filter was widened to match 1 and 3. nats-server
// removes those at its next start.
test("a replicated work queue keeps the jobs that were skipped, and the check names them", async () => {
  await using old = unpacked("2.15-replica-skipped-jobs", { servers: 3 });
  const { stdout } = await runProgram(["import", "--check", old.store], old.root, limitMillis);
  expect(stdout).toContain(
    "EDIT': its consumers have acknowledged or skipped 2 messages that this replica still has (1, 3)",
  );
  expect(stdout).toContain("0 errors, 1 warning\n");
  const { deployment } = old;
  for (const index of [1, 2]) {
    cpSync(old.store, deployment.storeOf(index), { recursive: true });
  }
  await deployment.start();
  await deployment.replicated();
  await deployment.stop();
  await deployment.start();
  await using session = await ApiSession.open(deployment.url, "a");
  await session.require("CONSUMER.RESET.EDIT.c", { seq: 1 });
  const jobs = [await session.next("EDIT", "c"), await session.next("EDIT", "c")];
  expect(jobs.map((job) => job?.reply?.split(".")[5])).toEqual(["1", "3"]);
}, 120_000);

test("an import that is killed starts over, and a changed original stops a later start", async () => {
  await using old = unpacked("2.15");
  const { deployment, store } = old;
  const killed = Bun.spawn([...serverCommand(), "import", store], {
    stdio: ["ignore", "pipe", "ignore"],
  });
  for await (const output of killed.stdout) {
    if (Buffer.from(output).includes("stream '")) {
      killed.kill("SIGKILL");
    }
  }
  await killed.exited;
  await deployment.start();
  expect(await viewOf(deployment.url)).toEqual(old.kept.view);
  await deployment.stop("SIGKILL");
  expectOriginalUnchanged(old);
  expect(existsSync(join(store, "midge-data.tmp"))).toBeFalse();

  appendFileSync(join(store, "jetstream/A/streams/ORIGIN/msgs/1.blk"), "more");
  await expect(deployment.startOne(0)).rejects.toThrow(
    "has changed since it was imported (A/streams/ORIGIN)",
  );
  renameSync(join(store, "jetstream"), join(store, "old"));
  await deployment.start();
  await using session = await ApiSession.open(deployment.url, "a");
  // One message was published after the import.
  expect((await session.require("STREAM.INFO.ORIGIN")).state.messages).toBe(6);
});

/** Adds the entries that file managers and file systems create to each directory of `root`. */
function scatterStrays(root: string, note: string): void {
  const entries = readdirSync(root, { recursive: true, withFileTypes: true });
  const directories = entries
    .filter((entry) => entry.isDirectory())
    .map(({ parentPath, name }) => join(parentPath, name))
    .filter((path) => !/lost\+found|@eaDir/.test(path));
  for (const directory of [root, ...directories]) {
    const attributes = readdirSync(directory).map((name) => `._${name}`);
    for (const name of [".DS_Store", "Thumbs.db", ...attributes]) {
      writeFileSync(join(directory, name), note);
    }
    mkdirSync(join(directory, "lost+found"), { recursive: true });
    mkdirSync(join(directory, "@eaDir"), { recursive: true });
    writeFileSync(join(directory, "@eaDir/SYNOINDEX"), note);
  }
}

test(
  "stray files in either store change nothing, before or after the import",
  async () => {
    await using old = unpacked("2.15");
    const { deployment, store } = old;
    scatterStrays(store, "before");
    writeFileSync(join(store, "jetstream/notes.txt"), "");
    const { stdout } = await runProgram(["import", "--check", store], old.root, limitMillis);
    expect(stdout).toContain("0 errors, 1 warning\n");
    await deployment.start();
    await deployment.stop("SIGTERM");
    scatterStrays(store, "after the import");
    writeFileSync(join(store, "jetstream/A/streams/README"), "");
    const server = await deployment.startOne(0);
    await deployment.healthy();
    expect(await viewOf(deployment.url)).toEqual(old.kept.view);
    expect(server.log()).not.toMatch(/\[ERR\]|lost\+found|@eaDir/);
  },
  limitMillis,
);

test("a cluster waits for all its servers, and restores the replica counts", async () => {
  await using old = unpacked("2.15-cluster");
  const { deployment } = old;
  // This replica is behind the others.
  rmSync(join(old.store, "jetstream/A/streams/KV_settings/msgs"), { recursive: true });
  const first = await deployment.startOne(0);
  await deployment.startOne(1);
  await waitUntil(
    "the log line",
    () => first.log().includes("is waiting for all 3 servers"),
    limitMillis,
  );
  expect((await first.page("/healthz"))["status"]).not.toBe("ok");
  await deployment.startOne(2);
  await deployment.healthy();
  await deployment.replicated();
  expect(await viewOf(deployment.url)).toEqual(old.kept.view);
  expect(first.log()).toContain("stream 'A > KV_settings': its replicas differ");
}, 180_000);

test("a server without the meta group waits for the others, and its outdated replica is not used", async () => {
  await using old = unpacked("2.15-cluster");
  const { deployment, store } = old;
  for (const path of ["SYS/_js_/_meta_", "A/streams/KV_settings/msgs"]) {
    rmSync(join(store, "jetstream", path), { recursive: true });
  }
  const first = await deployment.startOne(0);
  const isWaiting = (): boolean => first.log().includes("a server that has the meta group");
  await waitUntil("the log line", isWaiting, limitMillis);
  await Promise.all([deployment.startOne(1), deployment.startOne(2)]);
  await deployment.healthy();
  await deployment.replicated();
  expect(await viewOf(deployment.url)).toEqual(old.kept.view);
}, 180_000);

test("a cluster does not leave out a stream with messages until the operator accepts that", async () => {
  await using old = unpacked("2.15-cluster");
  const { deployment, store, root } = old;
  const orphan = join(store, "jetstream/Bü/streams/KV_settings");
  cpSync(join(store, "jetstream/A/streams/KV_settings"), orphan, { recursive: true });
  const { stdout } = await runProgram(["import", "--check", store], root, limitMillis);
  expect(stdout).toContain("'Bü > KV_settings': this server's meta group does not list it");
  const servers = await Promise.all([0, 1, 2].map((index) => deployment.startOne(index)));
  for (const server of servers) {
    await waitUntil("the refusal", () => server.log().includes("need a decision"), limitMillis);
    expect(server.log()).toContain("'Bü > KV_settings': the meta group does not list it");
    expect((await server.page("/healthz"))["status"]).not.toBe("ok");
  }
  await deployment.stop();
  for (const index of [0, 1, 2]) {
    const args = ["import", "--accept", deployment.storeOf(index)];
    expect((await runProgram(args, root, limitMillis)).code).toBe(0);
  }
  await deployment.start();
  await deployment.replicated();
  expect(await viewOf(deployment.url)).toEqual(old.kept.view);
}, 180_000);

test("a cluster names the server that it waits for, and continues when that is declared lost", async () => {
  await using old = unpacked("2.15-cluster");
  const { deployment, store, root } = old;
  const logs = (server: ServerProcess, text: string): Promise<unknown> =>
    waitUntil(text, () => server.log().includes(text), limitMillis);
  const [first, second] = await Promise.all([deployment.startOne(0), deployment.startOne(1)]);
  await logs(second, "found s1, s0; missing s2 (peer ID ");
  await logs(first, "found s0, s1; missing s2");
  await runProgram(["import", "--without", "s1", store], root, limitMillis);
  await logs(first, "has responded, so it is not treated as lost");
  const mistyped = await runProgram(["import", "--without", "s7", store], root, limitMillis);
  expect(mistyped.stderr).toContain('the cluster had no server "s7"');
  expect((await runProgram(["import", "--without", "s2", store], root, limitMillis)).code).toBe(0);
  await logs(second, "JetStream import continues without s2");
  await logs(await deployment.startOne(2), "this server was declared lost");
}, 180_000);

test("the check ignores the meta group of an earlier system account, and lists the servers", async () => {
  await using old = unpacked("2.15-cluster");
  const stale = join(old.store, "jetstream/$SYS/_js_/_meta_/msgs/1.blk");
  await Bun.write(stale, blockOf("_meta_", 1, [{ sequence: 1, mark: "deletion" }]));
  const { stdout, code } = await runProgram(
    ["import", "--check", old.store],
    old.root,
    limitMillis,
  );
  expect(stdout).toContain("$SYS/_js_: this meta group of an earlier system account is ignored");
  expect(stdout).toContain("waits for all 3 servers");
  expect(code).toBe(0);
});

test("a standalone server that was once clustered does not wait for other servers", async () => {
  await using old = unpacked("2.15-cluster");
  const config = join(old.root, "server.conf");
  const check = async (text: string): Promise<string> => {
    writeFileSync(config, text);
    const args = ["import", "--check", old.store, "-c", config];
    return (await runProgram(args, old.root, limitMillis)).stdout;
  };
  expect(await check(old.deployment.configOf(0))).toStartWith("the import waits for all 3 servers");
  const streams = join(old.store, "jetstream");
  cpSync(join(streams, "A/streams/KV_settings"), join(streams, "Bü/streams/KV_settings"), {
    recursive: true,
  });
  const stdout = await check(new Deployment(old.root, { servers: 1 }).configOf(0));
  expect(stdout).toContain("the configuration is standalone");
  expect(stdout).not.toContain("waits");
  expect(stdout).not.toContain("meta group does not list it");
});

test("a replica without an index omits the messages that its Raft snapshot lists as removed", async () => {
  await using old = unpacked("2.15-cluster");
  const summaries = async (...flags: readonly string[]): Promise<string[]> => {
    const { stdout, code } = await runProgram(
      ["import", ...flags, old.store],
      old.root,
      limitMillis,
    );
    expect(code).toBe(0);
    return stdout
      .split("\n")
      .filter((line) => line.endsWith("3 replicas"))
      .sort();
  };
  const indexed = await summaries("--check");
  for (const path of new Bun.Glob("jetstream/A/streams/*/msgs/index.db").scanSync(old.store)) {
    rmSync(join(old.store, path));
  }
  expect(indexed).not.toBeEmpty();
  expect(await summaries()).toEqual(indexed);
});

test("leftover directories are listed, and are an error only if they contain messages", async () => {
  await using old = unpacked("2.15");
  const streams = join(old.store, "jetstream/A/streams");
  const check = ["import", "--check", old.store];
  cpSync(join(streams, "ORIGIN"), join(streams, ".OLD"), { recursive: true });
  await Bun.write(join(streams, "HALF/msgs/1.blk"), "");
  await Bun.write(join(streams, "QUEUE/obs/half/o.dat"), "state");
  const harmless = await runProgram(check, old.root, limitMillis);
  expect(harmless.stdout).toContain("'A > .OLD': nats-server was deleting it; its 230 bytes");
  expect(harmless.stdout).toContain("0 errors, 3 warnings");
  rmSync(join(streams, "ORIGIN/meta.inf"));
  const { stdout, code } = await runProgram(check, old.root, limitMillis);
  expect(stdout).toMatch(/^error: stream 'A > ORIGIN': meta.inf .* its 230 bytes/m);
  expect(code).toBe(1);
});

test("a stream of Midge inside the store is an error", async () => {
  await using old = unpacked("2.15");
  await Bun.write(join(old.store, "jetstream/A/streams/OWN/messages/0000000001.log"), "records");
  const { stdout, code } = await runProgram(
    ["import", "--check", old.store],
    old.root,
    limitMillis,
  );
  expect(stdout).toMatch(/^error: stream 'A > OWN': it was written by Midge.* its 7 bytes/m);
  expect(code).toBe(1);
});

test("a cluster is not imported while a nats-server with JetStream is running", async () => {
  await using old = unpacked("2.15-cluster");
  const open = (socket: Bun.Socket): void =>
    void socket.write('INFO {"server_id":"N","jetstream":true}\r\n');
  using _peer = Bun.listen({
    hostname: "127.0.0.1",
    port: old.deployment.routePorts[1] ?? 0,
    socket: { open, data: () => undefined },
  });
  await expect(old.deployment.startOne(0)).rejects.toThrow(
    "cannot be swapped one server at a time",
  );
  expect([...new Bun.Glob("*").scanSync({ cwd: old.store, onlyFiles: false })]).toEqual([
    "jetstream",
  ]);
});

test("damage is named and prevents the import, unless the operator accepts it", async () => {
  await using old = unpacked("2.15");
  const { store, root } = old;
  const sound = await runProgram(["import", "--check", store], root, limitMillis);
  expect(sound.stdout).toContain(
    "stream 'A > ORIGIN': 5 messages, 230 B, sequences 1 to 5, 0 consumers",
  );
  expect(sound.stdout).toContain("0 errors, 0 warnings");
  expect(sound.code).toBe(0);
  expectOriginalUnchanged(old);

  const block = join(store, "jetstream/A/streams/ORIGIN/msgs/1.blk");
  writeFileSync(block, readFileSync(block, "latin1").replace("copied 3", "copied X"), "latin1");
  const named = "stream 'A > ORIGIN': block 1 is damaged at offset 138";
  await expect(old.deployment.startOne(0)).rejects.toThrow(named);
  expect([...new Bun.Glob("*").scanSync({ cwd: store, onlyFiles: false })]).toEqual(["jetstream"]);

  const { stdout, code } = await runProgram(["import", "--skip-damaged", store], root, limitMillis);
  expect(stdout).toContain(named);
  expect(code).toBe(0);
  await old.deployment.start();
  await using session = await ApiSession.open(old.deployment.url, "a");
  expect((await session.require("STREAM.INFO.ORIGIN")).state).toMatchObject({
    messages: 3,
    last_seq: 5,
  });
});

test("a broken link in place of a stream's or an account's data is an error", async () => {
  await using old = unpacked("2.15");
  for (const path of ["A/streams/ORIGIN/msgs", "A/streams/QUEUE", "Bü/streams"]) {
    rmSync(join(old.store, "jetstream", path), { recursive: true });
    symlinkSync("unmounted", join(old.store, "jetstream", path));
  }
  const { stdout, code } = await runProgram(
    ["import", "--skip-damaged", old.store],
    old.root,
    limitMillis,
  );
  expect(stdout.match(/^error: .* is a broken symbolic link$/gm)).toHaveLength(3);
  expect(code).toBe(0);
});

const otherVolume = "/dev/shm";

test.skipIf(!existsSync(otherVolume) || statSync(otherVolume).dev === statSync(tmpdir()).dev)(
  "a store on another volume than its store_dir is imported only on request",
  async () => {
    await using old = unpacked("2.15");
    using cleanup = new DisposableStack();
    const volume = mkdtempSync(join(otherVolume, "midge-import-"));
    cleanup.defer(() => rmSync(volume, { recursive: true }));
    unpack(old.kept, volume);
    rmSync(join(old.store, "jetstream"), { recursive: true });
    symlinkSync(join(volume, "s0/jetstream"), join(old.store, "jetstream"));
    await expect(old.deployment.startOne(0)).rejects.toThrow("is on another volume");
    const { stdout } = await runProgram(["import", old.store], old.root, limitMillis);
    expect(stdout).toContain("0 errors, 1 warning\n");
    await old.deployment.start();
  },
);

test("an encrypted store needs its key", async () => {
  await using old = unpacked("2.12-aes");
  const without = await runProgram(["import", "--check", old.store], old.root, limitMillis);
  expect(without.stdout).toContain(
    "error: stream 'A > PLAIN': it is encrypted, and no encryption key",
  );
  expect(without.code).toBe(1);
  writeFileSync(
    join(old.root, "rotated.conf"),
    'jetstream { key: "new", prev_key: "not a secret" }',
  );
  const rotated = await runProgram(
    ["import", "--check", old.store, "-c", "rotated.conf"],
    old.root,
    limitMillis,
  );
  expect(rotated.stdout).toContain("0 errors, 0 warnings");
});
