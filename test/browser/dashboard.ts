// Runs the checks of the dashboard, OIDC logins, the HTTP gateway and WebSocket in a real browser.
// They are separate from the other tests because not every machine has a browser. Usage:
// `bun run test:browser [PART...] [--with TRAIT,...] [--check TEXT] [--screenshots DIRECTORY]`.

import { parseArgs } from "node:util";
import type { Browser } from "playwright-core";
import { BrowserChecks } from "./browser-checks.ts";
import { checkBuckets } from "./buckets.ts";
import { checkCluster } from "./cluster.ts";
import { checkConfirmations } from "./confirmations.ts";
import { checkDefinitions } from "./definitions.ts";
import { checkDependents } from "./dependents.ts";
import { checkDialogs } from "./dialogs.ts";
import { checkEmptyServer } from "./empty-server.ts";
import { checkExports } from "./exports.ts";
import { checkFilters } from "./filters.ts";
import { checkHttpGateway } from "./http-gateway.ts";
import { checkIncident } from "./incident.ts";
import { checkInterruptions } from "./interruptions.ts";
import { checkJobQueues } from "./job-queues.ts";
import { launchBrowser } from "./launch-browser.ts";
import { checkLoad } from "./load.ts";
import { checkLogins } from "./logins.ts";
import { checkOidc } from "./oidc.ts";
import { checkOutcomes } from "./outcomes.ts";
import { checkReading } from "./reading.ts";
import { checkRecovery } from "./recovery.ts";
import { checkSearching } from "./searching.ts";
import { checkSecondClient } from "./second-client.ts";
import { checkServices } from "./services.ts";
import { checkStreamPage } from "./stream-page.ts";
import { checkTenants } from "./tenants.ts";
import { checkTopics } from "./topics.ts";
import { checkTruePages } from "./true-pages.ts";
import { checkTypedInput } from "./typed-input.ts";
import { checkUnusualContent } from "./unusual-content.ts";
import { checkWebsocket } from "./websocket.ts";
import { allTraits, inWorkplace, type Trait, type Workplace } from "./workplace.ts";

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { with: { type: "string" }, check: { type: "string" }, screenshots: { type: "string" } },
});

type Part = (checks: BrowserChecks, browser: Browser) => Promise<void>;

function choose<T extends string>(noun: string, known: readonly T[], name: string): T {
  const found = known.find((one) => one === name);
  if (found === undefined) {
    throw new Error(`there is no ${noun} "${name}". Choose from: ${known.join(", ")}`);
  }
  return found;
}

/** For checks that assume one server, passwords and HTTP. */
function simple(work: (place: Workplace) => Promise<void>): Part {
  return (checks) => inWorkplace(checks, [], work);
}

/** Runs the checks without traits and then with all of them, unless `--with` names some. */
function portable(work: (place: Workplace) => Promise<void>): Part {
  return async (checks) => {
    const named = values.with?.split(",").filter(Boolean);
    const chosen = named?.map((name) => choose("trait", allTraits, name));
    const setups: readonly (readonly Trait[])[] = chosen ? [chosen] : [[], allTraits];
    for (const traits of setups) {
      process.stdout.write(`browser: with ${traits.join(", ") || "no traits"}\n`);
      await inWorkplace(checks, traits, work);
    }
  };
}

const parts: Readonly<Record<string, Part>> = {
  reading: checkReading,
  logins: checkLogins,
  oidc: checkOidc,
  tenants: checkTenants,
  load: checkLoad,
  filters: checkFilters,
  searching: checkSearching,
  "empty-server": portable(checkEmptyServer),
  services: simple(checkServices),
  "stream-page": simple(checkStreamPage),
  dialogs: portable(checkDialogs),
  confirmations: portable(checkConfirmations),
  dependents: portable(checkDependents),
  definitions: simple(checkDefinitions),
  exports: simple(checkExports),
  buckets: simple(checkBuckets),
  "second-client": portable(checkSecondClient),
  outcomes: simple(checkOutcomes),
  "true-pages": portable(checkTruePages),
  "typed-input": portable(checkTypedInput),
  "job-queues": portable(checkJobQueues),
  topics: checkTopics,
  recovery: checkRecovery,
  interruptions: checkInterruptions,
  incident: checkIncident,
  "unusual-content": checkUnusualContent,
  cluster: checkCluster,
  "http-gateway": checkHttpGateway,
  websocket: checkWebsocket,
};

async function countFailures(): Promise<number> {
  const known = Object.keys(parts);
  const chosen = positionals.map((name) => choose("part", known, name));
  await using browser = await launchBrowser();
  if (browser === null) {
    return 0;
  }
  const checks = new BrowserChecks(browser, values.screenshots, values.check);
  for (const name of chosen.length > 0 ? chosen : known) {
    await parts[name]?.(checks, browser);
  }
  return checks.failed;
}

process.exit((await countFailures()) === 0 ? 0 : 1);
