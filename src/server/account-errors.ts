// Reports configuration errors that only show when the accounts are built. Used by -t, at startup and on reload.

import { AccountRegistry } from "../accounts/account-registry.ts";
import type { Options } from "../config/options/options.ts";
import type { Random } from "../ports/random.ts";

/** Error messages for the operator, most serious first; empty if the accounts are valid. */
export function accountErrors(options: Options, random: Random): readonly string[] {
  const built = AccountRegistry.build(options, random);
  return built.ok ? [] : built.refusal;
}
