// Implements `bun run build`, which builds the committed artefacts: the WASM modules in wasm/ and
// the dashboard in frontend-bundle/. With --check, it changes nothing, and exits with code 1 if a
// committed artefact differs from a fresh build.

import { isPageCurrent, makePage } from "./frontend-bundle.ts";
import { makeModules, modulesThatDiffer } from "./modules.ts";
import { installDependencies } from "./setup.ts";

async function check(): Promise<void> {
  const different = modulesThatDiffer();
  for (const name of different) {
    process.stdout.write(`build: wasm/${name} is not what assembly/ gives: run "bun run build"\n`);
  }
  const isCurrent = await isPageCurrent();
  if (!isCurrent) {
    process.stdout.write(
      'build: frontend-bundle/ is not what frontend/ gives: run "bun run build"\n',
    );
  }
  process.exitCode = different.length === 0 && isCurrent ? 0 : 1;
}

async function make(): Promise<void> {
  const text = makeModules() ? "made wasm/ from assembly/: commit both" : "wasm/ is up to date";
  process.stdout.write(`build: ${text}\n`);
  const page = (await makePage())
    ? "made frontend-bundle/ from frontend/: commit both"
    : "frontend-bundle/ is up to date";
  process.stdout.write(`build: ${page}\n`);
}

installDependencies();
try {
  if (process.argv.includes("--check")) {
    await check();
  } else {
    await make();
  }
} catch (failure) {
  process.stderr.write(`build: ${failure instanceof Error ? failure.message : failure}\n`);
  process.exitCode = 1;
}
