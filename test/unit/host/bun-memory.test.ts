// Tests BunMemory: copying byte ranges with the same result as `subarray` and `set`, and garbage
// collection.

import { ptr } from "bun:ffi";
import { expect, test } from "bun:test";
import { join } from "node:path";
import { BunMemory, fabricBytesFor } from "../../../src/host/bun-memory.ts";
import { usersEnvironment } from "../../support/server-process.ts";

const memory = new BunMemory();

test("a range is copied to its place, and nothing beside it", () => {
  const from = Uint8Array.from([1, 2, 3, 4, 5, 6]);
  const into = new Uint8Array(8);
  memory.copy(from, 2, 5, into, 3);
  expect([...into]).toEqual([0, 0, 0, 3, 4, 5, 0, 0]);
});

test("views count from where they begin, and an empty range copies nothing", () => {
  const all = Uint8Array.from([9, 8, 7, 6, 5, 4]);
  const into = new Uint8Array(6);
  memory.copy(all.subarray(2), 1, 3, into.subarray(1), 2);
  memory.copy(all, 3, 3, into, 0);
  expect([...into]).toEqual([0, 0, 0, 6, 5, 0]);
});

test("ranges of the same bytes may overlap", () => {
  const all = Uint8Array.from([1, 2, 3, 4, 5]);
  memory.copy(all, 0, 4, all, 1);
  expect([...all]).toEqual([1, 1, 2, 3, 4]);
});

test("a range of a WebAssembly memory is as good as any", () => {
  const wasm = new Uint8Array(new WebAssembly.Memory({ initial: 1 }).buffer);
  memory.copy(Uint8Array.from([1, 2, 3]), 0, 3, wasm, 65_533);
  expect([...wasm.subarray(65_532)]).toEqual([0, 1, 2, 3]);
});

test("memory in large pages is zero, keeps what is written, and can be given back in part", () => {
  const bytes = new Uint8Array(16 * 1024 * 1024);
  memory.preferLargePages(bytes);
  expect(bytes.every((byte) => byte === 0)).toBe(true);
  bytes.fill(7);
  memory.release(bytes, 1_000_000, 500_000);
  expect(bytes[999_999]).toBe(7);
  expect(bytes[1_500_000]).toBe(7);
  expect(bytes[1_250_000]).toBe(process.platform === "linux" ? 0 : 7);
});

test.each([4096, 16_384, 65_536])(
  "with pages of %d bytes, a release clears the whole pages in its range and nothing outside it",
  (pageBytes) => {
    const bytes = new Uint8Array(new WebAssembly.Memory({ initial: 8 }).buffer);
    const base: number = ptr(bytes);
    // As in madvise(2), an unaligned start is rejected and the length is rounded up.
    const advise = (address: number, length: number): void => {
      if (address % pageBytes === 0) {
        bytes.fill(0, address - base, address - base + Math.ceil(length / pageBytes) * pageBytes);
      }
    };
    const paged = new BunMemory(() => ({ pageBytes, advise }));
    for (let start = 0; start <= 65_536; start += 2048) {
      for (const length of [4096, 20_480, 69_632, 200_000]) {
        bytes.fill(7);
        paged.release(bytes, start, length);
        const cleared = bytes.indexOf(0) < 0 ? 0 : bytes.lastIndexOf(0) + 1 - bytes.indexOf(0);
        expect(bytes.subarray(0, start).includes(0)).toBe(false);
        expect(bytes.includes(0, start + length)).toBe(false);
        expect(cleared).toBeGreaterThan(length - 2 * pageBytes);
      }
    }
  },
);

test("the fabric leaves space for the other modules within three times the memory limit", () => {
  const mebibyte = 2 ** 20;
  const sizes = [128, 512, 1024, 2048].map((limit) => fabricBytesFor(limit * mebibyte) / mebibyte);
  expect(sizes).toEqual([256, 1280, 2560, 4096]);
});

test("garbage of any age is collected while the program runs, even when no address space is left for another WASM memory", async () => {
  const program = Bun.spawn([process.execPath, join(import.meta.dir, "collecting.ts")], {
    env: usersEnvironment(),
  });
  expect(await new Response(program.stdout).text()).toBe(
    "freed, 65536\nfull\nfull\nfull\ncollected beside many\n",
  );
  expect(await program.exited).toBe(0);
});
