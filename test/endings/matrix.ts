// Lists the cells of the matrix of endings: every transport with every ending, in every state in
// which its input or output can wait. See docs/internals/testing.md.

import { type Cell, runCell } from "./cell-run.ts";
import { linkKinds, runLinkCell } from "./link-run.ts";
import { serverEndings } from "./site.ts";
import { profiles } from "./transports.ts";
import { runTwoWayCell } from "./two-way-run.ts";
import { waitingStates } from "./waiting-states.ts";

export interface NamedCell {
  readonly name: string;
  /** Resolves to the faults. */
  run(): Promise<string[]>;
}

function named(cell: Cell): NamedCell {
  const { profile, ending, state, isClustered, isEmbedded } = cell;
  const server = `${isEmbedded ? "embedded " : ""}${isClustered ? "cluster" : "standalone"}`;
  return { name: `${ending}, ${profile}, ${server}, ${state}`, run: () => runCell(cell) };
}

const ofServers: readonly NamedCell[] = (["peers", ...serverEndings] as const).flatMap((ending) =>
  profiles.flatMap((profile) =>
    [false, true].flatMap((isClustered) =>
      waitingStates.map((state) =>
        named({ profile, ending, state, isClustered, isEmbedded: ending === "stop()" }),
      ),
    ),
  ),
);

/** Only an embedded server has in-process clients. */
const ofInProcessClients: readonly NamedCell[] = waitingStates.map((state) =>
  named({ profile: "plain", ending: "peers", state, isClustered: false, isEmbedded: true }),
);

const ofLinks: readonly NamedCell[] = serverEndings.flatMap((ending) =>
  (["plain", "TLS"] as const).flatMap((profile) =>
    linkKinds.flatMap((link) =>
      [false, true].map((isTwoWay) => ({
        name: `${ending}, ${profile}, ${link}, thin line${isTwoWay ? ", both directions" : ""}`,
        run: () => runLinkCell({ profile, ending, link, isTwoWay }),
      })),
    ),
  ),
);

const ofTwoWayClients: readonly NamedCell[] = serverEndings.flatMap((ending) =>
  (["plain", "TLS"] as const).flatMap((profile) =>
    [false, true].map((isClustered) => ({
      name: `${ending}, ${profile}, ${isClustered ? "cluster" : "standalone"}, both directions`,
      run: () => runTwoWayCell({ profile, ending, isClustered }),
    })),
  ),
);

export const matrix: readonly NamedCell[] = [
  ...ofServers,
  ...ofInProcessClients,
  ...ofLinks,
  ...ofTwoWayClients,
];
