// Runs other projects' test suites against Midge on port 4222, which they expect: bun
// test/compare/neighbours.ts [name ...]. Needs Go, which fetches the projects. MIDGE_SERVER names
// another server.

import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ServerProcess } from "../support/server-process.ts";
import { go, hasGo, moduleDirectory } from "./go-modules.ts";

interface Project {
  readonly module: string;
  readonly version: string;
  readonly test: readonly string[];
}

const projects: Readonly<Record<string, Project>> = {
  watermill: {
    module: "github.com/ThreeDotsLabs/watermill-nats/v2",
    version: "v2.1.3",
    test: ["-short", "-parallel=20", "./pkg/nats", "./pkg/jetstream"],
  },
  centrifugo: {
    module: "github.com/centrifugal/centrifugo/v6",
    version: "v6.9.1",
    test: ["-tags=integration", "-run=Nats", "./internal/natsbroker", "./internal/consuming"],
  },
};

interface TestEvent {
  readonly Action: string;
  readonly Package: string;
  readonly Test?: string;
}

function play(name: string, { module, version, test }: Project): boolean {
  const directory = mkdtempSync(join(tmpdir(), "midge-neighbour-"));
  try {
    cpSync(moduleDirectory(directory, module, version), join(directory, "module"), {
      recursive: true,
    });
    Bun.spawnSync(["chmod", "-R", "u+w", directory]);
    const events = go(join(directory, "module"), [
      "test",
      "-json",
      "-count=1",
      "-timeout=10m",
      ...test,
    ])
      .split("\n")
      .filter((line) => line.startsWith("{"))
      .map((line) => JSON.parse(line) as TestEvent);
    const namesOf = (action: string): string[] =>
      events.filter(({ Action }) => Action === action).map((event) => event.Test ?? event.Package);
    const passed = events.filter((event) => event.Action === "pass" && event.Test !== undefined);
    const failed = namesOf("fail");
    process.stdout.write(`${name} ${version}: ${passed.length} passed, ${failed.length} failed\n`);
    process.stdout.write(failed.map((one) => `  ${one}\n`).join(""));
    return failed.length === 0 && passed.length > 0;
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

if (!hasGo) {
  process.stdout.write("Go is not installed: nothing was played\n");
  process.exit(0);
}
const wanted = process.argv.slice(2);
let isWell = true;
for (const [name, project] of Object.entries(projects)) {
  if (wanted.length === 0 || wanted.includes(name)) {
    await using _ = await ServerProcess.start({ port: 4222, config: "jetstream { store_dir: s }" });
    isWell = play(name, project) && isWell;
  }
}
process.exitCode = isWell ? 0 : 1;
