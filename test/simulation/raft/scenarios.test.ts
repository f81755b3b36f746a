// What went wrong in other systems, and must not here: each file of scenarios/ is one case, with the transcript that it gives.
// MIDGE_TRANSCRIPTS=write writes them anew; the difference is then read line by line.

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
