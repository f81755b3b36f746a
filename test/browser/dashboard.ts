// Runs the checks of the dashboard, OIDC logins, the HTTP gateway and WebSocket in a real browser:
// `bun run test:browser`. They are separate from the other tests because not every machine has a
// browser. A directory given as the argument receives screenshots.

import { BrowserChecks } from "./browser-checks.ts";
import { checkCluster } from "./cluster.ts";
import { checkDevelopment } from "./development.ts";
import { checkFilters } from "./filters.ts";
import { checkHttpGateway } from "./http-gateway.ts";
import { checkIncident } from "./incident.ts";
import { launchBrowser } from "./launch-browser.ts";
import { checkLoad } from "./load.ts";
import { checkLogins } from "./logins.ts";
import { checkOidc } from "./oidc.ts";
import { checkReading } from "./reading.ts";
import { checkSearching } from "./searching.ts";
import { checkTenants } from "./tenants.ts";
import { checkUnusualContent } from "./unusual-content.ts";
import { checkWebsocket } from "./websocket.ts";

async function countFailures(): Promise<number> {
  await using browser = await launchBrowser();
  if (browser === null) {
    return 0;
  }
  const checks = new BrowserChecks(browser, process.argv[2]);
  await checkReading(checks);
  await checkLogins(checks);
  await checkOidc(checks);
  await checkTenants(checks);
  await checkLoad(checks);
  await checkFilters(checks);
  await checkSearching(checks);
  await checkDevelopment(checks);
  await checkIncident(checks);
  await checkUnusualContent(checks);
  await checkCluster(checks);
  await checkHttpGateway(checks, browser);
  await checkWebsocket(checks);
  return checks.failed;
}

process.exit((await countFailures()) === 0 ? 0 : 1);
