// Runs the seeded kill test: a server is repeatedly started on the same store and killed, and
// everything is checked between rounds. Periodically all consumers are drained and the streams
// emptied, so that long runs are checked as thoroughly as short ones.

import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { recordOverhead } from "../../src/storage/log/record.ts";
import { Dice } from "../fuzz/delivery-dice.ts";
import { freePort } from "../support/held-ports.ts";
import { ServerProcess, serverCommand } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";
import {
  editAssets,
  makeAndRemoveConsumers,
  makeAndRemoveStreams,
  purge,
} from "./kill-administration.ts";
import { checkAll } from "./kill-checks.ts";
import { fetchAndSettle, fetchWhileItLives, takePushed } from "./kill-consumers.ts";
import type { ConsumerLedger } from "./kill-ledger.ts";
import {
  publishBatches,
  publishBursts,
  publishExpecting,
  publishWithIds,
  putKeys,
} from "./kill-publishers.ts";
import { furnish, Round, World } from "./kill-world.ts";

export interface KillOptions {
  readonly kills: number;
  readonly seed: number;
  readonly limitMillis: number;
  /** Streams are compressed, and everything is encrypted. */
  readonly isSealed: boolean;
  /** The number of rounds between drains. */
  readonly stretch: number;
  readonly onRound: (line: string) => void;
}

export interface KillReport {
  readonly kills: number;
  readonly killsWhileStarting: number;
  readonly cleanEnds: number;
  readonly slowestStartMillis: number;
  readonly faults: readonly string[];
  readonly counts: Readonly<Record<string, number>>;
  /** Lines in the server's logs that report damage or an internal error. */
  readonly complaints: readonly string[];
}

export async function killOver(options: KillOptions): Promise<KillReport> {
  const run = new KillRun(options);
  try {
    return await run.go();
  } finally {
    await run.close();
  }
}

/** The machine may be busy with other things. */
const startMillis = 120_000;
/** The line that the server logs at startup for a file with an interrupted write. */
const cutWrite = /JetStream: (.+): truncating the last \d+ bytes, which were never acknowledged$/;
/** The kernel interrupts the write of a killed process only at a page boundary. */
const pageBytes = 4096;

/**
 * Whether the data in a file stops at a page boundary. Preallocated zeros may follow the data, and
 * the last bytes written may themselves be zeros of a record header.
 */
function stopsAtPageBoundary(path: string): boolean {
  const dataBytes = readFileSync(path).findLastIndex((byte) => byte !== 0) + 1;
  return Math.ceil(dataBytes / pageBytes) * pageBytes - dataBytes < recordOverhead;
}

class KillRun {
  readonly #options: KillOptions;
  readonly #world: World;
  readonly #directory: string = mkdtempSync(join(tmpdir(), "midge-kill-"));
  readonly #flags: readonly string[];
  readonly #complaints: string[] = [];
  #server: ServerProcess | null = null;
  /** The files in which the last kill may have interrupted a write. */
  #cutFiles: ReadonlySet<string> = new Set();
  readonly #port = freePort();
  #kills = 0;
  #killsWhileStarting = 0;
  #cleanEnds = 0;
  #slowestStart = 0;

  constructor(options: KillOptions) {
    this.#options = options;
    this.#world = new World(new Dice(options.seed), options.isSealed);
    const config = join(this.#directory, "kill.conf");
    const key = options.isSealed ? ', cipher: aes, key: "of all"' : "";
    writeFileSync(config, `jetstream { store_dir: "${join(this.#directory, "store")}"${key} }\n`);
    this.#flags = ["-c", config];
  }

  async go(): Promise<KillReport> {
    const { kills, limitMillis, stretch, onRound } = this.#options;
    const end = performance.now() + limitMillis;
    await this.#withClients(furnish);
    const { faults, dice, counts } = this.#world;
    let rounds = 0;
    while (this.#kills < kills && performance.now() < end && faults.length === 0) {
      await this.#live();
      if (dice.onceIn(5)) {
        await this.#dieWhileStarting();
      }
      await this.#withClients(checkAll);
      rounds += 1;
      const isLast = this.#kills >= kills || performance.now() > end;
      if (faults.length === 0 && (isLast || rounds % stretch === 0)) {
        await this.#withClients((round) => this.#drain(round));
      }
      const publishes = counts["publishes acknowledged"] ?? 0;
      onRound(
        `${this.#kills} kills, ${publishes} publishes, ${(performance.now() / 1000).toFixed(1)} s`,
      );
    }
    this.#world.count(
      "late copies",
      this.#world.consumers.reduce((sum, ledger) => sum + ledger.lateCopies, 0),
    );
    return {
      kills: this.#kills,
      killsWhileStarting: this.#killsWhileStarting,
      cleanEnds: this.#cleanEnds,
      slowestStartMillis: this.#slowestStart,
      faults,
      counts,
      complaints: this.#complaints,
    };
  }

  async close(): Promise<void> {
    await this.#buryServer();
    rmSync(this.#directory, { recursive: true, force: true });
  }

  /** The running server, started when there is none. */
  async #running(): Promise<ServerProcess> {
    const before = performance.now();
    this.#server ??= await ServerProcess.start({
      port: this.#port,
      flags: this.#flags,
      limitMillis: startMillis,
    });
    this.#slowestStart = Math.max(this.#slowestStart, Math.round(performance.now() - before));
    return this.#server;
  }

  async #withClients(work: (round: Round) => Promise<void>): Promise<void> {
    const server = await this.#running();
    const round = await Round.open(this.#world, server.port);
    try {
      await work(round);
    } catch (cause) {
      this.#world.faults.push(
        `${String(cause)} (server ${server.isRunning ? "up" : `down: ${server.log().slice(-3000)}`})`,
      );
    }
    round.end();
    await round.connection.close();
  }

  /** Runs all clients until the server ends, usually by being killed. */
  async #live(): Promise<void> {
    const server = await this.#running();
    const rounds = await Promise.all(
      Array.from({ length: 5 }, () => Round.open(this.#world, server.port)),
    );
    const [publishing, more, consuming, pushed, administration] = rounds;
    if (!(publishing && more && consuming && pushed && administration)) {
      return;
    }
    const world = this.#world;
    const { dice } = world;
    const stopPush = await takePushed(pushed, world.push, false);
    const everybody = Promise.all([
      publishBursts(publishing, world.events, "ev.plain", 60),
      publishBursts(publishing, world.work, "wq", 30),
      publishBursts(more, world.purged, "pu", 30),
      publishWithIds(more),
      publishBatches(more),
      publishExpecting(publishing, "ev.cas.a"),
      publishExpecting(more, "ev.cas.b"),
      putKeys(more, world.keys),
      fetchWhileItLives(consuming, world.pull, false),
      fetchWhileItLives(consuming, world.workers, true),
      fetchWhileItLives(pushed, world.workers, true),
      fetchWhileItLives(consuming, world.purgedPull, false),
      purge(administration),
      editAssets(administration),
      makeAndRemoveStreams(administration),
      makeAndRemoveConsumers(administration),
    ]);
    await Bun.sleep(dice.onceIn(4) ? dice.between(1, 80) : dice.between(100, 900));
    for (const round of rounds) {
      round.end();
    }
    if (!server.isRunning) {
      world.faults.push(`the server ended by itself: ${server.log().slice(-3000)}`);
    }
    const isClean = dice.onceIn(12);
    server.signal(isClean ? "SIGTERM" : "SIGKILL");
    await server.exited(10_000);
    this.#kills += isClean ? 0 : 1;
    this.#cleanEnds += isClean ? 1 : 0;
    await Promise.all(rounds.map((round) => round.connection.close()));
    await everybody;
    await stopPush();
    for (const ledger of world.consumers) {
      ledger.nextLife();
    }
    await this.#buryServer();
    this.#cutFiles = isClean ? new Set() : this.#possiblyTornFiles();
  }

  /** Starts the server and kills it at some point during startup. */
  async #dieWhileStarting(): Promise<void> {
    const flags = ["-a", "127.0.0.1", "-p", String(this.#port), ...this.#flags];
    const child = Bun.spawn([...serverCommand(), ...flags], {
      stdio: ["ignore", "ignore", "ignore"],
      cwd: this.#directory,
    });
    await Bun.sleep(this.#world.dice.between(50, 500));
    child.kill("SIGKILL");
    await child.exited;
    this.#kills += 1;
    this.#killsWhileStarting += 1;
    this.#cutFiles = this.#possiblyTornFiles();
  }

  /** Drains every consumer, then empties the streams and their ledgers. */
  async #drain(round: Round): Promise<void> {
    const world = this.#world;
    const stopPush = await takePushed(round, world.push, true);
    for (const ledger of [world.pull, world.workers, world.purgedPull]) {
      const settling = {
        round,
        ledger,
        isWorkQueue: ledger === world.workers,
        isDraining: true,
      };
      await drained(round, ledger, () => fetchAndSettle(settling, (came) => came >= 0));
    }
    await drained(round, world.push, () => Bun.sleep(20));
    await stopPush();
    for (const ledger of world.consumers) {
      ledger.checkDrained();
    }
    for (const ledger of [world.events, world.work, world.purged]) {
      const removal = ledger.removing(() => true);
      await round.manager.streams.purge(ledger.name);
      ledger.removed(removal);
    }
    world.messageIds = [];
    await checkAll(round);
    world.count("drainings");
  }

  #possiblyTornFiles(): ReadonlySet<string> {
    const store = join(this.#directory, "store");
    const paths = readdirSync(store, { recursive: true }).map((name) => join(store, String(name)));
    return new Set(paths.filter((path) => statSync(path).isFile() && stopsAtPageBoundary(path)));
  }

  async #buryServer(): Promise<void> {
    const server = this.#server;
    this.#server = null;
    if (server !== null) {
      for (const line of server.log().split("\n")) {
        const cut = cutWrite.exec(line)?.[1] ?? "";
        if (/\[(?:ERR|WRN|FTL)\]|rror:/.test(line) && !this.#cutFiles.has(cut)) {
          this.#complaints.push(line);
        }
      }
      await server[Symbol.asyncDispose]();
    }
  }
}

async function drained(
  round: Round,
  ledger: ConsumerLedger,
  step: () => Promise<void>,
): Promise<void> {
  const { name, stream } = ledger;
  await waitUntil(
    `the end of ${stream.name} > ${name}`,
    async () => {
      await step();
      const info = await round.manager.consumers.info(stream.name, name);
      return info.num_pending === 0 && info.num_ack_pending === 0;
    },
    30_000,
  );
}
