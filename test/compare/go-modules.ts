// Fetches public projects as Go modules. The go command verifies their checksums and caches them.

export const hasGo: boolean = Bun.which("go") !== null;

/** Runs the go command and returns its output, even if it failed. Throws if there was no output. */
export function go(directory: string, words: readonly string[]): string {
  const { exitCode, stdout, stderr } = Bun.spawnSync(["go", ...words], { cwd: directory });
  const text = stdout.toString();
  if (exitCode !== 0 && text === "") {
    throw new Error(`go ${words[0]}: ${stderr}`);
  }
  return text;
}

/** Returns the module's directory in the cache, which must not be modified. */
export function moduleDirectory(directory: string, module: string, version: string): string {
  const { Dir } = JSON.parse(go(directory, ["mod", "download", "-json", `${module}@${version}`]));
  return Dir;
}
