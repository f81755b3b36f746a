// Measures how long applications pause when the server that leads everything steps down, restarts
// or is killed. bench/maintenance runs them. `bun run bench failover PATH` measures publishers.

import { join } from "node:path";
import { commandInArguments, root } from "../support/arguments.ts";
import { executableOf, generator, outputOf } from "../support/generators.ts";
import { compare, type Figures, failed, type Row } from "../support/harness.ts";

const maxSeconds = 120;

/**
 * The figures have names such as "publish stayed errors". A client "went" if its own server
 * stopped, and otherwise "stayed".
 */
export function failoverRow(event: string, apps: readonly string[]): Row {
  return {
    name: `failover by ${event}`,
    measure(server): Figures {
      const { text } = outputOf([
        ...["env", "-C", join(root, "bench", "maintenance")],
        ...["timeout", "--foreground", `${maxSeconds}`, generator("maintenance")],
        ...["-events", event, "-apps", apps.join(), "-rounds", "1", executableOf(server)],
      ]);
      const figures: Record<string, number> = {};
      for (const line of text.split("\n").filter((one) => one.startsWith(`${event} `))) {
        const [, app, side, , errors, wrong, pause] = line.split(/ +/);
        figures[`${app} ${side} pause, s`] = Number(pause);
        figures[`${app} ${side} errors`] = Number(errors);
        figures[`${app} ${side} wrong results`] = Number(wrong);
      }
      // The exit code also reports long pauses, which are a result here.
      return /^\d+ passed/m.test(text) ? figures : failed(text);
    },
  };
}

if (import.meta.main) {
  const rows = ["stepdown", "term", "kill"].map((event) => failoverRow(event, ["publish"]));
  await compare(rows, [{ name: "Server", command: commandInArguments() }], 3);
}
