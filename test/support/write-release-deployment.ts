// Has a release of Midge run an encrypted and tiered cluster with non-ASCII names, and adds its
// stores and its bucket to release-stores/:
//
//   bun test/support/write-release-deployment.ts [--formats] COMMIT-deployment NAME COMMAND...
//
// NAME becomes part of the names of accounts and servers. --formats adds the files of
// stored-formats.ts. test/faults/release-deployments.test.ts opens the result.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { addFixture } from "./release-fixtures.ts";
import { Deployment, hubs } from "./renaming/deployment.ts";
import { eventually } from "./renaming/probe.ts";
import { advanceState, createState } from "./renaming/stored-state.ts";
import { mixedWord } from "./renaming/words.ts";
import { createFormats } from "./stored-formats.ts";

const hasFormats: boolean = process.argv[2] === "--formats";
const [fixture = "", name = "", ...command] = process.argv.slice(hasFormats ? 3 : 2);
const words = { name, domain: "hub", word: mixedWord };

await using deployment: Deployment = new Deployment(words, command, true);
const filesMatching = (pattern: string): string[] => [
  ...new Bun.Glob(pattern).scanSync({ cwd: deployment.directory, dot: true }),
];
await Promise.all(hubs.map((at) => deployment.start(at)));
await createState(deployment);
await advanceState(deployment, 0, 1);
await eventually("an upload", () => filesMatching("**/tier/*.index").length >= hubs.length);
await advanceState(deployment, 1, 2);
if (hasFormats) {
  await createFormats(deployment);
}
// The last server shuts down cleanly, and the others crash.
for (const [at, server] of deployment.servers.entries()) {
  server.signal(at === 2 ? "SIGTERM" : "SIGKILL");
}
await Promise.all(deployment.servers.map((server) => server.exited(60_000)));

const files: Record<string, Uint8Array> = {};
for (const path of filesMatching("**").filter((one) => !one.endsWith(".reserve"))) {
  files[`stores/${path}`] = readFileSync(join(deployment.directory, path));
}
for (const [key, bytes] of deployment.bucket.objects) {
  files[`bucket/${key}`] = bytes;
}
await addFixture(fixture, files);
