import { expect, spyOn, test } from "bun:test";
import { BackgroundCollector } from "../../../src/host/background-collector.ts";

test.skipIf(process.platform !== "linux").each([
  [2, 2],
  [50, 1],
])("with a heap of %d MiB on a slow machine, %d of two collections block", (heap, blocking) => {
  let readings = 0;
  const external = 2 ** 32;
  const usage = { ...process.memoryUsage(), external, heapUsed: external + heap * 2 ** 20 };
  using _usage = spyOn(process, "memoryUsage").mockReturnValue(usage);
  using _clock = spyOn(performance, "now").mockImplementation(() => 100 * readings++);
  using collections = spyOn(Bun, "gc").mockImplementation(() => undefined);
  const collector = new BackgroundCollector(true);
  collector.collect();
  collector.collect();
  expect(collections).toHaveBeenCalledTimes(blocking);
});
