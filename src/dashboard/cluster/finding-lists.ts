// Collects a server's findings for all viewers at once: one list of all findings, and one for each
// account. Each list has its own limit, so that one account cannot displace another's findings.

import type { Finding } from "../../monitor/diagnosis/diagnostic.ts";
import { accountOf } from "../../monitor/diagnosis/finding-accounts.ts";

/**
 * One failed server can cause a finding for every stream. Further findings of a check are only
 * counted.
 */
const maxFindingsPerCheck = 100;

export interface FindingList {
  /** "" in the list of all findings. */
  readonly account: string;
  readonly findings: Finding[];
  /** By check, including the findings that are not listed. */
  readonly counts: Record<string, number>;
}

export class FindingLists {
  readonly #lists: Map<string, FindingList> = new Map();

  add(finding: Finding): void {
    for (const account of new Set(["", accountOf(finding)])) {
      const { findings, counts } = this.#lists.getOrInsertComputed(account, emptyList);
      const count = (counts[finding.check] ?? 0) + 1;
      counts[finding.check] = count;
      if (count <= maxFindingsPerCheck) {
        findings.push(finding);
      }
    }
  }

  of(account: string): FindingList {
    return this.#lists.get(account) ?? emptyList(account);
  }
}

function emptyList(account: string): FindingList {
  return { account, findings: [], counts: {} };
}
