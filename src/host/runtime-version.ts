// Refuses a release of Bun that is older than the one in package.json.

import { dependencies } from "../../package.json";
import { ServerError } from "../base/server-error.ts";

/** Throws ServerError if `version` is too old. */
export function requireSupportedRuntime(version: string = Bun.version): void {
  if (Bun.semver.order(version, dependencies.bun) < 0) {
    throw new ServerError(
      "runtime",
      `Midge needs Bun ${dependencies.bun} or later, but this is Bun ${version}. ` +
        `Run "bun upgrade", or start the program with "npx bun@${dependencies.bun}".`,
    );
  }
}
