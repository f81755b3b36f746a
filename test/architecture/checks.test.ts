// Tests that the manual and the alert rules agree with the table of the doctor's checks.

import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { checkNames, checks } from "../../src/monitor/diagnosis/checks.ts";
import {
  alertedSeverities,
  alertRules,
  alertsFor,
  declaredAlerts,
  matchesWhole,
} from "../support/alert-selectors.ts";
import { root } from "./source-files.ts";

const page = (name: string): string => readFileSync(join(root, "docs", name), "utf8");

test("the manual has one row for each check, with its meaning", () => {
  const rows = page("monitoring.md")
    .split("\n\n")
    .filter((paragraph) => paragraph.startsWith("| Check |"))
    .flatMap((table) => table.trim().split("\n").slice(2))
    .map((row) => row.replaceAll(/\[([^\]]+)\]\([^)]+\)/g, "$1"));
  const declared = checkNames.map((name) => `| \`${name}\` | ${checks[name].meaning} |`);
  expect(rows.sort()).toEqual(declared.sort());
});

test("the manual's page on metrics names the checks that have no alert", () => {
  const text = page("metrics.md");
  const silent = checkNames.filter((name) => checks[name].alert === null);
  expect(silent.filter((name) => !text.includes(`\`${name}\``))).toEqual([]);
});

test("each finding is selected by the alert rule that its check names, and by no other", () => {
  const ofOtherMetrics = alertRules
    .filter(({ matchers }) => matchers.length === 0)
    .map(({ alert }) => alert);
  const series = checkNames.flatMap((check) =>
    alertedSeverities.map((severity) => ({ check, severity })),
  );
  expect(
    series.map((labels) => `${labels.check} ${labels.severity}: ${alertsFor(labels)}`),
  ).toEqual(
    series.map(({ check, severity }) => {
      const alerts = declaredAlerts(check, severity).filter(
        (name) => !ofOtherMetrics.includes(name),
      );
      return `${check} ${severity}: ${alerts}`;
    }),
  );
});

test("the alert rules name only checks that exist", () => {
  const patterns = alertRules
    .flatMap(({ matchers }) => matchers)
    .filter(({ label }) => label === "check")
    .flatMap(({ pattern }) => pattern.split("|"));
  expect(patterns).toContain("replicas_share_host");
  expect(patterns.filter((one) => !checkNames.some((name) => matchesWhole(one, name)))).toEqual([]);
});
