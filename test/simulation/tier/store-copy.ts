// Copies the files of a simulated server, as a backup or a snapshot of its disk does.

import type { TierWorld } from "./tier-world.ts";

/**
 * Copies the files of a server. The result crashes that server, or its counterpart in another
 * world, and puts them there.
 */
export function copyDirectory(
  world: TierWorld,
  at = 0,
  { cluster }: TierWorld = world,
): () => void {
  const copy = [...world.cluster.machine(at).disk.files()].map(
    ([path, bytes]) => [path, bytes.slice()] as const,
  );
  return () => {
    cluster.wipe(at);
    const { disk } = cluster.machine(at);
    for (const [path, bytes] of copy) {
      disk.makeDirectory(path.slice(0, path.lastIndexOf("/")));
      using file = disk.openFile(path, "create");
      file.write(bytes, 0, bytes.length, 0);
    }
  };
}
