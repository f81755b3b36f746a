// Builds this server's report for the dashboard's cluster status: its key metrics and its findings.

import type { Gradual } from "../../base/gradual.ts";
import { bigNanosPerMilli } from "../../base/time-units.ts";
import type { Finding } from "../../monitor/diagnosis/diagnostic.ts";
import type { LocalDiagnosis } from "../../monitor/diagnosis/local-diagnosis.ts";
import type { ServerView } from "../../monitor/server-view.ts";
import { productVersion } from "../../protocol/version.ts";

/** One failed server can cause a finding for every stream. Further findings of a check are only counted. */
const maxFindingsPerCheck = 100;

export function* serverReport(view: ServerView, diagnosis: LocalDiagnosis): Gradual<object> {
  const findings: Finding[] = [];
  const counts: Record<string, number> = {};
  yield* diagnosis.run((finding) => {
    const count = (counts[finding.check] ?? 0) + 1;
    counts[finding.check] = count;
    if (count <= maxFindingsPerCheck) {
      findings.push(finding);
    }
  });
  const { connections, received, sent } = view.traffic();
  const { residentBytes, cpuPercent } = view.process();
  const stored = view.jetStreamStats();
  const stats = {
    version: productVersion,
    start: Number(view.startNanos / bigNanosPerMilli),
    is_meta_leader: view.jetStream()?.context.cluster?.status.isLeading ?? false,
    connections,
    in_msgs: received.messages,
    out_msgs: sent.messages,
    mem: residentBytes,
    cpu: cpuPercent,
    stored: stored === null ? undefined : stored.storage + stored.memory,
  };
  return { stats, findings, counts, others: diagnosis.roster.others() };
}
