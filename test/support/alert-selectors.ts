// Finds the alerts that report a check, according to deploy/alerts.yaml and according to the table
// of checks.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { type CheckName, checks } from "../../src/monitor/diagnosis/checks.ts";

/** /metrics does not count notes. */
export const alertedSeverities = ["error", "warning"] as const;

interface AlertRule {
  readonly alert: string;
  /** The label matchers of `midge_diagnostics`. A rule that reads another metric has none. */
  readonly matchers: readonly Matcher[];
}

interface Matcher {
  readonly label: string;
  readonly pattern: string;
  readonly isNegated: boolean;
}

const { groups } = Bun.YAML.parse(
  readFileSync(join(import.meta.dir, "../../deploy/alerts.yaml"), "utf8"),
) as { groups: { rules: { alert: string; expr: string }[] }[] };

export const alertRules: readonly AlertRule[] = groups.flatMap(({ rules }) =>
  rules.map(({ alert, expr }) => {
    const [, selector = ""] = /midge_diagnostics\{(.*?)\}/.exec(expr) ?? [];
    const matchers = Array.from(
      selector.matchAll(/(\w+)(=~|!~|!=|=)"(.*?)"/g),
      ([, label = "", operator = "", pattern = ""]) => ({
        label,
        pattern,
        isNegated: operator.startsWith("!"),
      }),
    );
    return { alert, matchers };
  }),
);

export function matchesWhole(pattern: string, value: string): boolean {
  return new RegExp(`^(?:${pattern})$`).test(value);
}

/**
 * The alerts whose label matchers select this series. test/compare/promtool.ts tests the rest of
 * each rule.
 */
export function alertsFor(labels: Readonly<Record<string, string>>): readonly string[] {
  const selects = ({ label, pattern, isNegated }: Matcher): boolean =>
    matchesWhole(pattern, labels[label] ?? "") !== isNegated;
  return alertRules
    .filter(({ matchers }) => matchers.length > 0 && matchers.every(selects))
    .map(({ alert }) => alert);
}

/** The alert that the table of checks names, or none. */
export function declaredAlerts(check: CheckName, severity: "error" | "warning"): readonly string[] {
  const { alert } = checks[check];
  const name = alert === null || typeof alert === "string" ? alert : alert[severity];
  return name === null ? [] : [name];
}
