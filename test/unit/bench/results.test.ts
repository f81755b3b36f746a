import { expect, spyOn, test } from "bun:test";
import {
  measureMissing,
  missingRuns,
  type PlannedRow,
  type Results,
} from "../../../bench/report/results.ts";

test("pairs alternate and are saved one by one, and a second call repeats only the failed one", async () => {
  using _progress = spyOn(process.stderr, "write").mockReturnValue(true);
  const results: Results = {
    checksums: [],
    builds: "",
    machine: "",
    date: "",
    pairs: 3,
    busyCores: [],
    failures: [],
    rows: {},
  };
  const events: string[] = [];
  let calls = 0;
  const rowOf = (name: string): PlannedRow => ({
    name,
    contestants: ["A", "B"].map((server) => ({ name: server, command: [] })),
    measure(server) {
      events.push(name + server.name);
      calls++;
      return calls === 8 ? { failed: 1 } : { calls };
    },
  });
  const rows = [rowOf("x"), { ...rowOf("y"), maxRuns: 1 }];
  const measure = async (): Promise<string> => {
    await measureMissing(results, rows, () => {
      events.push("save");
      return Promise.resolve();
    });
    return events.splice(0).join(" ");
  };
  expect(await measure()).toBe("xA xB save yA yB save xB xA save xA xB save");
  expect(rows.map((row) => missingRuns(results, row))).toEqual([1, 0]);
  expect(await measure()).toBe("xA xB save");
  expect(await measure()).toBe("");
  expect(results.rows["x"]?.map((run) => run["A"]?.["calls"])).toEqual([1, 6, 9]);
  expect(results.failures).toEqual(['"x" on B']);
});
