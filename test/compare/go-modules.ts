// Public projects as Go modules: fetched, with checksums, by the go command, which also keeps them.

export const hasGo: boolean = Bun.which("go") !== null;

/** What it wrote, also when it ended badly but said something. Throws when it said nothing. */
export function go(directory: string, words: readonly string[]): string {
  const { exitCode, stdout, stderr } = Bun.spawnSync(["go", ...words], { cwd: directory });
  const text = stdout.toString();
  if (exitCode !== 0 && text === "") {
    throw new Error(`go ${words[0]}: ${stderr}`);
  }
  return text;
}

/** The folder that has its files, which are not to be changed there. */
export function moduleDirectory(directory: string, module: string, version: string): string {
  const { Dir } = JSON.parse(go(directory, ["mod", "download", "-json", `${module}@${version}`]));
  return Dir;
}
