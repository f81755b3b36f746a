// Declares what the two files that keep pull requests across a restart need from the server.

import type { Clock } from "../../../ports/clock.ts";
import type { Log } from "../../../ports/log.ts";
import type { Sealer } from "../../../storage/crypto/sealing.ts";
import type { AtomicDisk } from "../../../storage/file/atomic-file.ts";

export interface PullFileDeps {
  readonly storage: AtomicDisk & { readonly clock: Clock; readonly log: Log };
  readonly directory: string;
  /** Set if the store is encrypted. */
  readonly sealer?: Sealer | null | undefined;
}
