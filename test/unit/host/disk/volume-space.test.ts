// Tests which of a volume's blocks count as free for this process.

import { expect, test } from "bun:test";
import { mayUseReservedBlocks, spaceOf } from "../../../../src/host/disk/volume-space.ts";

test("free space is counted in fragments, and a file system that reports no size is not full", () => {
  const virtiofs = { bavail: 10, bfree: 10, blocks: 20, bsize: 2 ** 20, frsize: 4096 };
  expect(spaceOf(virtiofs, false)).toEqual({ free: 40_960, total: 81_920 });
  expect(spaceOf({ bavail: 0, bfree: 0, blocks: 0, bsize: 4096 }, false).free).toBe(2 ** 40);
});

test("root's blocks count only for root, and ext4's own blocks never do", () => {
  const volume = { bavail: 0, bfree: 54_096, blocks: 1_000_000, bsize: 1024 };
  expect([spaceOf(volume, false).free, spaceOf(volume, true).free]).toEqual([0, 50_000 * 1024]);
});

const plain = { uid: 1000, options: "rw", caps: "00000000a80425fb", map: "  0   0 4294967295\n" };

test.each([
  [{}, false],
  [{ uid: 0 }, true],
  [{ uid: 0, map: "0 1000 1\n" }, false],
  [{ uid: 0, options: "rw,resuid=65534" }, false],
  [{ options: "rw,resuid=1000" }, true],
  [{ options: "rw,resgid=6" }, true],
  [{ caps: "000001ffffffffff" }, true],
])("a process with %j may use the reserved blocks: %p", (own, expected) => {
  const { uid, options, caps, map } = { ...plain, ...own };
  const files: Record<string, string> = {
    "/proc/self/status": `Uid:\t${`${uid}\t`.repeat(4)}\nGid:\t0\t0\t0\t0\nGroups:\t4 6 \nCapEff:\t${caps}\n`,
    "/proc/self/mountinfo": `1 0 8:0 / / rw - ext4 /dev/a rw,resuid=7\n2 1 8:1 / /data rw - ext4 /dev/b ${options}\n`,
    "/proc/self/uid_map": map,
  };
  expect(mayUseReservedBlocks(0x801, (path) => files[path] ?? "")).toBe(expected);
});
