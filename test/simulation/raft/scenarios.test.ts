// Tests Raft against failures known from other systems. Each file in scenarios/ is one case with
// its expected transcript. MIDGE_TRANSCRIPTS=write regenerates the transcripts; review the
// difference line by line.

import { expect, test } from "bun:test";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ScenarioPlayer } from "./scenario-player.ts";

const directory: string = join(import.meta.dir, "scenarios");
const isWriting: boolean = process.env["MIDGE_TRANSCRIPTS"] === "write";

for (const file of readdirSync(directory).sort()) {
  const path = join(directory, file);
  const text = readFileSync(path, "utf8");
  const [title = ""] = text.split("\n");
  test(title.replace(/^# /, ""), () => {
    const sent = new ScenarioPlayer().play(text);
    if (isWriting) {
      writeFileSync(path, sent);
    }
    expect(sent).toBe(isWriting ? sent : text);
  });
}
