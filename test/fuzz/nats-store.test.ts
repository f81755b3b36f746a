// Fuzzes the reader of nats-server stores. It damages one file of a real store, in half of the
// cases with the checksums made valid again, and then checks or imports the store.

import { expect, test } from "bun:test";
import { dirname } from "node:path";
import { defaultJetStreamOptions } from "../../src/config/options/jetstream-options.ts";
import { BunHost } from "../../src/host/bun-host.ts";
import type { Host } from "../../src/ports/host.ts";
import { StoreImport } from "../../src/server/store-import.ts";
import { SimulatedRandom } from "../simulation/host/simulated-random.ts";
import { natsHashOf } from "../support/nats-hash.ts";
import { readKeptStore, temporaryDirectory, unpack } from "../support/nats-stores/kept-stores.ts";
import { scaled, seedOr } from "../support/seeds.ts";

const seed = seedOr(1);
const rounds = scaled(60);
const realHost: Host = new BunHost("midge");

function damage(original: Buffer, random: SimulatedRandom): Buffer {
  const bytes = Buffer.from(original);
  // Lengths and counts are mostly near the start.
  const at = random.below(Math.max(random.isOne(2) ? bytes.length : Math.min(bytes.length, 40), 1));
  const end = Math.min(at + 1 + random.below(9), bytes.length);
  const changes: readonly (() => Buffer)[] = [
    () => bytes.fill((bytes[at] ?? 0) ^ (1 << random.below(8)), at, Math.min(at + 1, end)),
    () => bytes.fill(random.pick([0, 0x7f, 0x80, 0xff, 0x39]), at, end),
    () => bytes.subarray(0, at),
    () => Buffer.concat([bytes.subarray(0, at), random.bytes(end - at), bytes.subarray(at)]),
    () => Buffer.concat([bytes.subarray(0, at), bytes.subarray(end)]),
  ];
  return random.pick(changes)();
}

/** Makes the checksums of a plaintext file valid. Returns the files to write. */
function withChecksums(path: string, bytes: Buffer): Record<string, Buffer> {
  const [, name = ""] = /(?:streams|_js_)\/([^/]+)/.exec(path) ?? [];
  const [, block] = /(\d+)\.blk$/.exec(path) ?? [];
  if (path.endsWith(`${name}/meta.inf`)) {
    const sum = Buffer.alloc(8);
    sum.writeBigUInt64LE(natsHashOf(name).of(bytes));
    return { [path]: bytes, [`${dirname(path)}/meta.sum`]: Buffer.from(sum.toString("hex")) };
  }
  if (/index\.db$|\/snap\./.test(path) && bytes.length >= 8) {
    bytes.writeBigUInt64LE(natsHashOf(name).of(bytes.subarray(0, -8)), bytes.length - 8);
  }
  for (let at = 0; block !== undefined && at + 30 <= bytes.length;) {
    const record = bytes.subarray(at, at + Math.max(bytes.readUInt32LE(at) % 2 ** 31, 30));
    const subjectEnd = 22 + record.readUInt16LE(20);
    const content = record.subarray(subjectEnd + (record.readInt32LE(0) < 0 ? 4 : 0), -8);
    const sum = natsHashOf(`${name}-${block}`).of(
      record.subarray(4, 20),
      record.subarray(22, subjectEnd),
      content,
    );
    record.writeBigUInt64LE(sum, record.length - 8);
    at += record.length;
  }
  return { [path]: bytes };
}

interface Outcome {
  readonly streams: readonly object[];
  readonly problems: readonly string[];
}

async function read(
  files: Readonly<Record<string, string>>,
  isImported: boolean,
  host = realHost,
): Promise<Outcome> {
  using root = temporaryDirectory();
  unpack({ files, view: {} }, root.path);
  const [streams, problems]: [object[], string[]] = [[], []];
  const work = new StoreImport({
    host,
    options: { ...defaultJetStreamOptions, key: "not a secret" },
    configuration: null,
    directory: `${root.path}/s0`,
    listener: {
      note: () => undefined,
      stream: (one) => streams.push(one),
      problem: ({ text }) => problems.push(text),
    },
  });
  await (isImported ? work.run(true) : work.check());
  return { streams, problems };
}

test.each(["2.15", "2.15-cluster", "2.12-aes"])(
  "a damaged store of %s causes no exception and no silent loss",
  async (name) => {
    const random = new SimulatedRandom(seed);
    const all = Object.entries(readKeptStore(name).files).filter(([path]) =>
      path.startsWith("s0/"),
    );
    const targets = all.filter(
      ([path]) => /streams\/|_meta_/.test(path) && !/thw|sched|obs.*sum/.test(path),
    );
    let reported = 0;
    for (let round = 0; round < rounds; round++) {
      const [path, content] = random.pick(targets);
      const [asset = ""] = /^.*(?:streams|_js_)\/[^/]+\//.exec(path) ?? [];
      const files = Object.fromEntries(all.filter(([other]) => other.startsWith(asset)));
      const bytes = damage(Buffer.from(content, "latin1"), random);
      const isForged = random.isOne(2);
      const changed = Object.entries(isForged ? withChecksums(path, bytes) : { [path]: bytes });
      const damaged = {
        ...files,
        ...Object.fromEntries(changed.map(([at, one]) => [at, one.toString("latin1")])),
      };
      // Writing costs syncs, so only damage that can pass the checksums is imported.
      const outcome = await read(damaged, isForged && /blk$|o\.dat$/.test(path));
      if (outcome.problems.length > 0) {
        reported++;
      } else if (!isForged) {
        expect({ path, ...outcome }).toEqual({ path, ...(await read(files, false)) });
      }
    }
    expect(reported).toBeGreaterThan(rounds / 4);
  },
  600_000,
);

function hostWithFree(freeIn: (directory: string) => number): Host {
  const space = (path: string): object => ({ free: freeIn(path), total: 2 ** 40 });
  const disk = new Proxy(realHost.disk, {
    get: (real, key) =>
      key === "space" ? space : (Reflect.get(real, key)?.bind?.(real) ?? Reflect.get(real, key)),
  });
  return new Proxy(realHost, {
    get: (real, key) => (key === "disk" ? disk : Reflect.get(real, key)),
  });
}

test("a disk without enough free space is refused before anything is written", async () => {
  const host = hostWithFree(() => 1_000_000);
  await expect(read(readKeptStore("2.15").files, true, host)).rejects.toThrow(
    "not enough free space",
  );
});

test("the import warns if its copy lowers the default storage limit below the streams' size", async () => {
  const host = hostWithFree((directory) =>
    realHost.disk.exists(`${directory}/midge-data.tmp/jetstream`) ? 1000 : 1e9,
  );
  const { problems } = await read(readKeptStore("2.15").files, true, host);
  expect(problems).toEqual([expect.stringContaining("set max_file_store")]);
});
