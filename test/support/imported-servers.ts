// Starts simulated servers on the store that a cluster of nats-server left, so that they import it.

import { dirname } from "node:path/posix";
import { type ConfiguredServers, ip } from "../simulation/cluster/configured-servers.ts";
import { readKeptStore } from "./nats-stores/kept-stores.ts";

/** The third server has been deleted from the routes. */
export const importConfig: string = `
  max_payload: 4MB
  jetstream { store_dir: /data }
  accounts {
    A { jetstream: enabled, users: [{ user: a, password: a }] }
    "Bü" { jetstream: enabled }
    SYS {}
  }
  system_account: SYS
  cluster { name: C, port: 6222, routes: [${[0, 1].map((at) => `"nats://${ip(at)}:6222"`)}] }
`;

/** Writes the files whose names begin with the server's name to its `store_dir`. */
export function writeStore(
  servers: ConfiguredServers,
  at: number,
  files: ReadonlyMap<string, Uint8Array>,
): void {
  const { disk } = servers.simulation.machine(ip(at));
  for (const [name, bytes] of files) {
    if (name.startsWith(`s${at}/`)) {
      const path = name.replace(`s${at}`, "/data");
      disk.makeDirectory(dirname(path));
      using file = disk.openFile(path, "create");
      file.write(bytes, 0, bytes.length, 0);
    }
  }
}

export function startImport(servers: ConfiguredServers, at: number): void {
  const files = Object.entries(readKeptStore("2.15-cluster").files);
  writeStore(
    servers,
    at,
    new Map(files.map(([name, text]) => [name, Buffer.from(text, "latin1")])),
  );
  servers.start(at, importConfig);
}
