import { expect, spyOn, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { BunDisk } from "../../../../src/host/disk/bun-disk.ts";
import { FileRemoval } from "../../../../src/host/disk/file-removal.ts";

test.each([false, true])(
  "a rename does not open its target, which an SMB share would refuse to replace: queued %p",
  (isQueued) => {
    const directory = mkdtempSync(join(tmpdir(), "midge-replaced-"));
    using cleanup = new DisposableStack();
    cleanup.defer(() => rmSync(directory, { recursive: true }));
    const plain = new BunDisk();
    plain.queuesChanges = isQueued;
    const disk = plain.withQueue();
    const [from, to] = [join(directory, "new"), join(directory, "old")];
    writeFileSync(from, "new");
    writeFileSync(to, new Uint8Array(2_000_000));
    using keepOpen = spyOn(FileRemoval.prototype, "keepOpen");
    disk.rename(from, to);
    disk.queue?.close();
    expect(keepOpen).not.toHaveBeenCalled();
    expect(readFileSync(to, "utf8")).toBe("new");
  },
);
