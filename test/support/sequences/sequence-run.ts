// Plays sequences without breaks and with those of a variant, and shrinks a failing sequence. The
// sequences of a batch run at once on separate streams, so that they share the cost of a restart.

import { Breaks, type Deployment, lostIn, undisturbed, type Variant, variants } from "./breaks.ts";
import { type Expected, type Finding, Player } from "./player.ts";
import { drawScript, type Script, type ScriptOptions, type Step } from "./script.ts";

/** Provides stopped servers with empty stores for the duration of `use`. */
export type Deploy = (
  servers: number,
  use: (deployment: Deployment) => Promise<void>,
) => Promise<void>;

/** These steps wait for a timer themselves, so they are not delayed until just before a break. */
const slowKinds: readonly Step["kind"][] = ["fetch", "timeout", "age"];
const maxShrinkRounds = 8;

export function variantOf(seed: number): Variant {
  return variants[seed % variants.length] ?? undisturbed;
}

export function scriptOf(seed: number, variant: Variant, options: ScriptOptions = {}): Script {
  return drawScript(seed, {
    ...options,
    without: [...lostIn(variant), ...(options.without ?? [])],
  });
}

export function failuresOf({ findings }: Player): readonly Finding[] {
  return findings.filter(({ isAllowed }) => !isAllowed);
}

async function advanceToBreak(player: Player, keepsLast: boolean): Promise<void> {
  for (let kind = player.upcoming(); kind && kind !== "break"; kind = player.upcoming()) {
    if (keepsLast && player.upcoming(1) === "break" && !slowKinds.includes(kind)) {
      return;
    }
    await player.advance();
  }
}

/** Plays the scripts with the variant's breaks, and compares them with the expected results. */
export async function play(
  deploy: Deploy,
  scripts: readonly Script[],
  variant: Variant,
  expected: readonly Expected[],
  advance: typeof advanceTogether = advanceTogether,
): Promise<readonly Player[]> {
  const { servers, replicas } = variant;
  let players: readonly Player[] = [];
  await deploy(servers, async (deployment) => {
    using breaks = new Breaks(deployment, variant);
    await breaks.start();
    const dead = { name: "DEAD", subjects: ["dead.>"], num_replicas: Math.min(servers, 3) };
    await breaks.connection.required("STREAM.CREATE.DEAD", dead);
    players = scripts.map((script, at) => {
      const name = `S${String(at).padStart(4, "0")}`;
      return new Player(script, {
        breaks,
        name,
        replicas,
        expected: expected[at] ?? { trace: [] },
      });
    });
    await advance(players, breaks);
  });
  return players;
}

async function advanceTogether(players: readonly Player[], breaks: Breaks): Promise<void> {
  for (;;) {
    await Promise.all(players.map((player) => advanceToBreak(player, true)));
    // The deliveries of a consumer without acknowledgements are written within this time.
    await breaks.connection.pause(300);
    await Promise.all(players.map((player) => advanceToBreak(player, false)));
    const waiting = players.filter((player) => player.upcoming() === "break");
    if (waiting.length === 0) {
      return;
    }
    await breaks.disturbServers();
    await Promise.all(waiting.map((player) => player.advance()));
  }
}

/** For each script, returns the run without breaks if it has failed, and otherwise the variant. */
export async function playBoth(
  deploy: Deploy,
  scripts: readonly Script[],
  variant: Variant,
): Promise<readonly Player[]> {
  const references = await play(deploy, scripts, undisturbed, []);
  const players = await play(deploy, scripts, variant, references);
  return references.map((one, at) => (failuresOf(one).length > 0 ? one : (players[at] ?? one)));
}

/** Plays the scripts on nats-server without breaks, and returns the results that are expected. */
export async function askOracle(
  deploy: Deploy,
  scripts: readonly Script[],
): Promise<readonly Expected[]> {
  const advanceToEnd = async (player: Player): Promise<void> => {
    while (player.upcoming() !== undefined) {
      await player.advance();
    }
  };
  const players = await play(deploy, scripts, undisturbed, [], async (all) => {
    await Promise.all(all.map(advanceToEnd));
  });
  return players.map(({ script, trace, findings: [failure] }) => {
    // nats-server counts a job that has reached `max_deliver` until the next pull request.
    const givesUp = JSON.stringify(script).includes("max_deliver");
    const isCompared = ([key]: [string, string]): boolean =>
      !(givesUp && key.startsWith("unacknowledged:"));
    return {
      isOfOracle: true,
      trace: trace
        .slice(0, failure?.step)
        .map((seen) => Object.fromEntries(Object.entries(seen).filter(isCompared))),
      ...(failure && { failure }),
    };
  });
}

/** Removes steps for as long as a failure of the same kind remains. */
export async function shrink(deploy: Deploy, failed: Player, variant: Variant): Promise<Player> {
  const kind = failuresOf(failed)[0]?.kind;
  const stepOf = (player: Player | undefined): number | undefined =>
    player?.findings.find((finding) => finding.kind === kind)?.step;
  let shortest = failed;
  for (let round = 0; round < maxShrinkRounds; round++) {
    const script = shortest.script.slice(0, (stepOf(shortest) ?? 0) + 1);
    const playWithout = (removals: readonly (readonly number[])[]): Promise<readonly Player[]> => {
      const scripts = removals.map((steps) => script.filter((_, at) => !steps.includes(at)));
      return playBoth(deploy, scripts, variant);
    };
    const inner = [...script.keys()].slice(1, -1).reverse();
    const singles = await playWithout(inner.map((at) => [at]));
    const spare = inner.filter((_, at) => stepOf(singles[at]) !== undefined);
    if (spare.length === 0) {
      break;
    }
    const combined = await playWithout(spare.map((_, at) => spare.slice(0, at + 1)));
    shortest = combined.findLast((player) => stepOf(player) !== undefined) ?? shortest;
  }
  return shortest;
}
