// Runs an action of many steps, and reports how far it has come, also if it stops early.

import type { Run } from "../ui/action.ts";
import { failureText } from "../ui/action-dialog.tsx";

/** `describe` words the number of finished steps. Resolves with the outcome. */
export async function stepwise(
  { signal, progress }: Run,
  describe: (done: number) => string,
  work: (onStep: () => void) => Promise<void>,
): Promise<string> {
  let done = 0;
  try {
    await work(() => progress(describe(++done)));
    return `${describe(done)}.`;
  } catch (failure) {
    const reason = failure === signal.reason ? "Cancelled." : failureText(failure);
    throw new Error(`${describe(done)}, then stopped. ${reason}`, { cause: failure });
  }
}
