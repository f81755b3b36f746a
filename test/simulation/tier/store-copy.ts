// Copies the files of a simulated server, as a backup or a snapshot of its disk does.

import type { TierWorld } from "./tier-world.ts";

/** Copies the files of the server. The result crashes the server and puts them back. */
export function copyDirectory({ cluster }: TierWorld): () => void {
  const copy = [...cluster.machine(0).disk.files()].map(
    ([path, bytes]) => [path, bytes.slice()] as const,
  );
  return () => {
    cluster.wipe(0);
    const { disk } = cluster.machine(0);
    for (const [path, bytes] of copy) {
      disk.makeDirectory(path.slice(0, path.lastIndexOf("/")));
      using file = disk.openFile(path, "create");
      file.write(bytes, 0, bytes.length, 0);
    }
  };
}
