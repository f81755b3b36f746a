import { expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { MemoryCgroup } from "../../../src/host/cgroup.ts";
import { lacks } from "../../support/system-features.ts";

const version1 = "5:cpu,cpuacct:/other\n4:memory:/docker/abc\n0::/\n";

test.skipIf(lacks("/proc")).each<[string, string, Record<string, string>, number, number]>([
  [
    "a version 2 container",
    "0::/\n",
    { "memory.max": "512", "memory.high": "max", "memory.stat": "anon 1\nsock 77\n" },
    512,
    77,
  ],
  [
    "a service in a limited slice",
    "0::/a.slice/b:c.service\n",
    { "a.slice/b:c.service/memory.max": "900", "a.slice/memory.max": "300" },
    300,
    0,
  ],
  [
    "a service with memory.high",
    "0::/b\n",
    { "b/memory.max": "900", "b/memory.high": "700" },
    700,
    0,
  ],
  [
    "a version 1 group",
    version1,
    { "memory/docker/abc/memory.limit_in_bytes": "256", "memory/other/memory.limit_in_bytes": "1" },
    256,
    0,
  ],
  [
    "a version 1 container that sees only its own group",
    version1,
    { "memory/memory.limit_in_bytes": "256" },
    256,
    0,
  ],
  [
    "an unlimited version 1 group",
    version1,
    { "memory/memory.limit_in_bytes": "9223372036854771712" },
    Number.POSITIVE_INFINITY,
    0,
  ],
  ["a system without cgroups", "", {}, Number.POSITIVE_INFINITY, 0],
])("the limit of %s is found", (_, membership, files, limitBytes, socketBytes) => {
  const root = mkdtempSync(join(tmpdir(), "midge-cgroup-"));
  try {
    for (const [name, text] of Object.entries({
      ...files,
      "../../../proc/self/cgroup": membership,
    })) {
      const path = join(root, "sys/fs/cgroup", name);
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(path, text);
    }
    const cgroup = new MemoryCgroup(root);
    expect([cgroup.limitBytes, cgroup.socketBytes()]).toEqual([limitBytes, socketBytes]);
  } finally {
    rmSync(root, { recursive: true });
  }
});
