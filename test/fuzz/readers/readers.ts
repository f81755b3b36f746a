// The table of input fuzzers, one for each kind of reader, and the function that runs one of them
// with a seed.

import { backupWorkload } from "./backup-workload.ts";
import { certificateWorkload, websocketWorkload } from "./handshake-workloads.ts";
import { calloutWorkload, jwtWorkload } from "./jwt-workloads.ts";
import {
  connectWorkload,
  dashboardWorkload,
  jetStreamWorkload,
  linkWorkload,
  peerWorkload,
  systemRequestWorkload,
} from "./server-workloads.ts";
import { World } from "./world.ts";

export interface Reader {
  readonly name: string;
  /** The source files in which its field names are found. */
  readonly paths: readonly string[];
  readonly workload: (world: World) => Promise<void>;
}

const jetStreamPaths = ["api/", "stream/config/", "stream/read/", "consumer/config/"].map(
  (path) => `src/jetstream/${path}`,
);

export const readers: readonly Reader[] = [
  { name: "connect", paths: ["src/protocol/connect-"], workload: connectWorkload },
  {
    name: "links",
    paths: ["src/links/link-info", "src/links/link-connect"],
    workload: linkWorkload,
  },
  { name: "jwt", paths: ["src/auth/jwt/"], workload: jwtWorkload },
  {
    name: "callout",
    paths: ["src/auth/jwt/user-", "src/auth/callout/"],
    workload: calloutWorkload,
  },
  { name: "jetstream", paths: jetStreamPaths, workload: jetStreamWorkload },
  {
    name: "backups",
    paths: ["src/jetstream/backup/", ...jetStreamPaths],
    workload: backupWorkload,
  },
  { name: "system", paths: ["src/system/", "src/monitor/"], workload: systemRequestWorkload },
  {
    name: "events",
    paths: ["src/system/", "src/broker/imports/", ...jetStreamPaths],
    workload: (world) => peerWorkload(world, false),
  },
  { name: "replication", paths: ["src/raft/"], workload: (world) => peerWorkload(world, true) },
  { name: "dashboard", paths: ["src/dashboard/"], workload: dashboardWorkload },
  { name: "certificates", paths: ["src/ports/tls"], workload: certificateWorkload },
  { name: "websocket", paths: ["src/websocket/"], workload: websocketWorkload },
];

export function repeatCommand(name: string, seed: number): string {
  return `MIDGE_SEED=${seed} bun run test test/fuzz/readers.test.ts -t ${name}`;
}

/** Returns how many inputs were damaged. Throws what it finds, with the way to repeat the run. */
export async function fuzz({ name, paths, workload }: Reader, seed: number): Promise<number> {
  using world = new World(seed, paths);
  try {
    await workload(world);
    await world.check();
    return world.mutator.count;
  } catch (cause) {
    const repeat = repeatCommand(name, seed);
    throw new Error(`${repeat}\nlatest damaged input: ${world.mutator.latest}`, { cause });
  }
}
