// Times the wait for the next chunk or acknowledgement of a backup or restore. The client may be
// behind any link, so the time that data spends queued on a working link does not count.

import type { Timer } from "../../base/timer.ts";
import type { Timers } from "../../ports/timers.ts";
import type { AccountClient } from "../client/account-client.ts";

const timeoutMillis = 5000;
const recheckMillis = 1000;
const maxExtraMillis = 120_000;

export function afterChunkTimeout(
  timer: Timer,
  { timers, accountClient }: { readonly timers: Timers; readonly accountClient: AccountClient },
  onTimeout: () => void,
): void {
  let extraMillis = 0;
  const check = (): void => {
    extraMillis += recheckMillis;
    if (extraMillis > Math.min(maxExtraMillis, accountClient.linkBacklogMillis("longest"))) {
      onTimeout();
    } else {
      timer.start(timers, recheckMillis, check);
    }
  };
  timer.start(timers, timeoutMillis, check);
}
