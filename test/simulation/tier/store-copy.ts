// Copies the files of a simulated server, as a backup or a snapshot of its disk does.

import { TierWorld } from "./tier-world.ts";

/** The simulations of an original and its copy take turns at this interval. */
export const stepMillis = 20;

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

/** The copy has its own network and the same bucket. The original runs whenever the copy does. */
export function startCopy(
  original: TierWorld,
  servers: readonly number[] = original.cluster.alive,
  jetStream: object = {},
): TierWorld {
  const copy = TierWorld.of(servers.length, 2, jetStream);
  Object.assign(copy.bucket, { objects: original.bucket.objects });
  copy.published = original.published;
  for (const at of servers) {
    copyDirectory(original, at, copy)();
    copy.cluster.start(at);
  }
  const { time } = original.cluster.simulation;
  copy.cluster.simulation.time.every(stepMillis, () => time.advance(stepMillis));
  return copy;
}
