// Decides where a build is worse than the previous release, and lists the regressions that a
// release accepts on purpose.

/** Maps a text that names a fault, and is the same for every build that has it, to its details. */
export type Faults = Readonly<Record<string, string>>;

/** A result of bench/back-pressure. The loss is negative if the measurement failed. */
export interface CellResult {
  readonly LostPercent: number;
  readonly Delay: number;
}

/** The results of the previous release and of the new build, by cell. */
export type Grid = Readonly<Record<string, readonly [CellResult, CellResult]>>;

/** The share that a disconnected subscriber loses varies by a few points between runs. */
const maxExtraLossPercent = 10;
const maxExtraDelaySeconds = 1;

const slowLeafNode =
  "the slow leaf node is disconnected instead of delaying the healthy subscriber (docs/upgrading.md)";

/** The reasons, by the version of the previous release, so that an entry ends with its release. */
const accepted: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  "1.9.0": {
    "rate=30 mb=300 read=2 size=128000 link=leaf with=tap: loss": slowLeafNode,
    "rate=100 mb=400 read=20 size=1000000 link=leaf with=tap: loss": slowLeafNode,
  },
};

export function reasonToAccept(previousVersion: string, fault: string): string | undefined {
  return accepted[previousVersion]?.[fault];
}

/** The faults that only the new build has. The previous release runs only if that can matter. */
export async function newFaults(own: Faults, runPrevious: () => Promise<Faults>): Promise<Faults> {
  const entries = Object.entries(own);
  const earlier = entries.length === 0 ? {} : await runPrevious();
  return Object.fromEntries(entries.filter(([fault]) => !(fault in earlier)));
}

function describe({ LostPercent, Delay }: CellResult): string {
  return LostPercent < 0
    ? "no result"
    : `${LostPercent.toFixed(1)} % lost and ${Delay.toFixed(1)} s of delay`;
}

/** Loss and delay affect different clients, so less of one does not excuse more of the other. */
export function worseAspects(previous: CellResult, own: CellResult): readonly string[] {
  if (own.LostPercent < 0 || previous.LostPercent < 0) {
    return ["not measured"];
  }
  const maxLoss = previous.LostPercent === 0 ? 0 : previous.LostPercent + maxExtraLossPercent;
  return [
    ...(own.LostPercent > maxLoss ? ["loss"] : []),
    ...(own.Delay > previous.Delay + maxExtraDelaySeconds ? ["delay"] : []),
  ];
}

export function worseCells(grid: Grid): Faults {
  return Object.fromEntries(
    Object.entries(grid).flatMap(([cell, [previous, own]]) =>
      worseAspects(previous, own).map((aspect) => [
        `${cell}: ${aspect}`,
        `${describe(own)}, instead of ${describe(previous)}`,
      ]),
    ),
  );
}
