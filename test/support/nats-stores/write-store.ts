// Has nats-server write a small random store, and saves it in data/ together with what nats-server
// shows after a restart:
//
//   bun test/support/nats-stores/write-store.ts NAME /path/to/nats-server

import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { Deployment } from "./deployment.ts";
import { archiveOf, keptStores } from "./kept-stores.ts";
import { fillDeployment } from "./random-store.ts";
import { viewOf } from "./store-view.ts";

const [name = "", executable = ""] = process.argv.slice(2);
const kept = keptStores[name];
if (kept === undefined) {
  throw new Error(`the name must be one of ${Object.keys(keptStores).join(", ")}`);
}
const root = mkdtempSync(join(tmpdir(), "midge-import-"));
try {
  await using deployment = new Deployment(root, kept);
  await deployment.start([executable]);
  await fillDeployment(deployment.url, { seed: 7, steps: 40, isClustered: kept.servers > 1 });
  await deployment.stop(kept.signal);
  const files = readdirSync(root, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .map((path) => [relative(root, path), readFileSync(path).toString("latin1")]);
  await deployment.start([executable]);
  const view = await viewOf(deployment.url);
  await Bun.write(
    archiveOf(name),
    Bun.gzipSync(JSON.stringify({ files: Object.fromEntries(files), view }), { level: 9 }),
  );
} finally {
  rmSync(root, { recursive: true, force: true });
}
