// Produces the metrics that the alert rules use: the number of findings of each check, and which servers of the cluster are up.

import { checkNames } from "../diagnosis/diagnostic.ts";
import type { LocalDiagnosis } from "../diagnosis/local-diagnosis.ts";
import { labelled } from "./exposition.ts";
import type { Scrape } from "./scrape.ts";

export function* diagnosisMetrics(
  { exposition, serverLabel }: Scrape,
  diagnosis: LocalDiagnosis,
): Generator<string> {
  const counts = new Map<string, number>();
  const run = diagnosis.run(({ check, severity }) => {
    const key = `${check} ${severity}`;
    counts.set(key, (counts.get(key) ?? 0) + 1);
  });
  while (run.next().done !== true) {
    yield "";
  }
  yield* exposition.table(
    [
      {
        name: "midge_diagnostics",
        help: "Current findings of this check on this server, as listed by the doctor command",
        value: ({ check, severity }) => counts.get(`${check} ${severity}`) ?? 0,
      },
    ],
    checkNames.flatMap((check) => ["error", "warning"].map((severity) => ({ check, severity }))),
    (row) => `${serverLabel},${labelled(row)}`,
  );
  yield* exposition.table(
    [
      {
        name: "midge_peer_up",
        help: "0 if this server considers another server of the cluster to be down",
        value: ({ state }) => Number(state !== "down"),
      },
    ],
    diagnosis.roster.others(),
    ({ name }) => `${serverLabel},${labelled({ peer: name })}`,
  );
}
