// Renders the Health panel, which lists the findings of the whole cluster. They are the same as
// those of the doctor command.

import type { JSX } from "preact";
import type { ClusterStatus, Finding } from "../api/responses.ts";
import type { Polled } from "../api/use-polled.ts";
import { count, Name, Panel, plural, visible } from "../ui/format.tsx";
import { linkTo } from "../ui/route.ts";

/** Further findings of the same check are collapsed. */
const expandedPerCheck = 2;

function FindingItem({ finding }: { readonly finding: Finding }): JSX.Element {
  const { severity, subject, problem, advice, asset } = finding;
  const name = <Name text={subject} />;
  return (
    <li class={`finding-${severity}`}>
      <strong>
        {severity}: {asset === undefined ? name : <a href={linkTo("stream", ...asset)}>{name}</a>}
      </strong>
      <span>{visible(problem)}</span>
      <span class="quiet">{visible(advice)}</span>
    </li>
  );
}

function FindingList({ findings }: { readonly findings: readonly Finding[] }): JSX.Element {
  return (
    <ul class="findings">
      {findings.map((finding, index) => (
        <FindingItem key={`${index} ${finding.subject}`} finding={finding} />
      ))}
    </ul>
  );
}

function problemsIn({ findings }: ClusterStatus): readonly Finding[] {
  return findings.filter(({ severity }) => severity !== "note");
}

/** Shows the number of problems in the header of every page. */
export function HealthBadge({ value, error }: Polled<ClusterStatus>): JSX.Element | null {
  const problems = value === null || error !== "" ? [] : problemsIn(value);
  return problems.length === 0 ? null : (
    <a class={`badge finding-${problems[0]?.severity}`} href="#/">
      {plural(problems.length, "problem")}
    </a>
  );
}

export function Health({ value, error }: Polled<ClusterStatus>): JSX.Element {
  if (value === null || error !== "") {
    return (
      <Panel title="Health">
        <p class={error === "" ? "quiet" : "error"}>
          {error === ""
            ? "Checking…"
            : "Unknown, because this server is not responding. Open the dashboard of another server."}
        </p>
      </Panel>
    );
  }
  const checked = value.servers.filter(({ stats }) => stats !== undefined).length;
  const scope = value.account === "" ? "" : " in your account";
  const noProblems =
    checked === value.servers.length ? (
      <p class="healthy">No problems found{scope}.</p>
    ) : (
      <p>Some servers could not be checked. No problems were found{scope} on the others.</p>
    );
  const groups = Map.groupBy(value.findings, ({ check }) => check);
  return (
    <Panel title="Health" note={`${checked} of ${plural(value.servers.length, "server")} checked`}>
      {problemsIn(value).length === 0 ? noProblems : null}
      {Array.from(groups, ([check, findings]) => (
        <div key={check}>
          <FindingList findings={findings.slice(0, expandedPerCheck)} />
          {findings.length <= expandedPerCheck ? null : (
            <details>
              <summary>{count(findings.length - expandedPerCheck)} more like this</summary>
              <FindingList findings={findings.slice(expandedPerCheck)} />
            </details>
          )}
        </div>
      ))}
      {scope && <p class="quiet">Problems of the servers are shown to the system account.</p>}
    </Panel>
  );
}
