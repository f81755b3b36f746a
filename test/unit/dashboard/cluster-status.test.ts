import { expect, test } from "bun:test";
import { accepted } from "../../../src/base/result.ts";
import { clusterStatus } from "../../../src/dashboard/cluster/cluster-status.ts";

test.each([
  ["1.1.0+aa 1.1.0+aa", []],
  ["1.1.0+aa 1.1.0", []],
  ["1.1.0+aa 1.1.0+a", []],
  ["1.1.0+aa 1.0.0 1.1.0+aa", ["1.0.0 on n1; 1.1.0+aa on n0, n2"]],
  ["1.1.0+aa 1.1.0+bb", ["1.1.0+aa on n0; 1.1.0+bb on n1"]],
  ["1.1.1 1.1.10", ["1.1.1 on n0; 1.1.10 on n1"]],
])("servers of the versions %s are reported if they differ", (versions, expected) => {
  const replies = new Map(
    versions.split(" ").map((version, at) => [`n${at}`, accepted({ stats: { version } })]),
  );
  expect(clusterStatus([], replies).findings.map(({ problem }) => problem)).toEqual(
    expected.map((list) => `its servers run different versions: ${list}`),
  );
});
