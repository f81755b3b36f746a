// Tests that test processes which run at the same time never choose the same port.

import { expect, test } from "bun:test";
import { freePort } from "./held-ports.ts";

test("another process takes none of this process's ports, even while they are unused", () => {
  const own = new Set(Array.from({ length: 400 }, freePort));
  // With the same process ID, the other process tries the same block first.
  const program = `Object.defineProperty(process, "pid", { value: ${process.pid} });
    console.log(JSON.stringify(require("./held-ports.ts").freePorts(20)))`;
  const { stdout } = Bun.spawnSync([process.execPath, "-e", program], { cwd: import.meta.dir });
  const others = JSON.parse(stdout.toString()) as number[];
  expect(others.filter((port) => !own.has(port))).toHaveLength(20);
});
