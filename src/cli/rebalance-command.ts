// Implements the `rebalance` command, which shows the moves that would even out the replicas in a
// cluster, and carries them out.

import { plural } from "../base/plural.ts";
import { apiErrorCode, requestApi } from "../client/api-request.ts";
import { eachConcurrently } from "../client/concurrency.ts";
import { JetStreamClient } from "../client/jetstream-client.ts";
import { Fields, isJsonObject, type JsonObject } from "../formats/json-fields.ts";
import type { Host } from "../ports/host.ts";
import { type Login, logIn } from "./client-login.ts";
import {
  type Command,
  type CommandDeps,
  type CommandLine,
  type CommandOutput,
  integerFlag,
  operands,
  printable,
} from "./command.ts";
import { loginFlags } from "./login-settings.ts";

export const rebalanceCommand: Command = {
  name: "rebalance",
  summary: "show or make the moves that even out the replicas in a cluster",
  forms: ["[--apply] [--parallel N]"],
  description:
    "Shows the moves that would give every server its share of the stream replicas. Needs a user of the system account.",
  flags: [
    { names: ["apply"], help: "carry out the moves, and report their progress" },
    {
      names: ["parallel"],
      value: "N",
      help: "move up to N replicas at once (default: 1, at most 16)",
    },
    ...loginFlags,
  ],
  run,
};

const maxParallel = 16;
const timeoutMillis = 8000;
const pollMillis = 200;
/** A move that takes longer is reported at this interval. */
const reportMillis = 10_000;
/** A move is given up when the cluster has not shown it for this long. */
const maxUnseenMillis = 30_000;
/** A plan is bounded and moves one replica of each stream, so several may be needed. */
const maxPlans = 100;
const startedCodes: readonly (number | null)[] = [
  apiErrorCode.reconfiguring,
  apiErrorCode.peerNotMember,
];

interface Move {
  readonly account: string;
  readonly stream: string;
  readonly from: string;
  readonly to: string;
}

async function run(line: CommandLine, deps: CommandDeps): Promise<number> {
  operands(line);
  const { flags } = line;
  const parallel = integerFlag(flags, "parallel", 1, maxParallel) ?? 1;
  using login = await logIn(deps.host, flags);
  return (await new Rebalance(deps.host, login, deps).run(flags.has("apply"), parallel)) ? 0 : 1;
}

class Rebalance {
  readonly #host: Host;
  readonly #login: Login;
  readonly #jetStream: JetStreamClient;
  readonly #output: CommandOutput;

  constructor(host: Host, login: Login, output: CommandOutput) {
    this.#host = host;
    this.#login = login;
    this.#output = output;
    this.#jetStream = new JetStreamClient({
      send: (request) => requestApi(login.client, request),
      prefix: `${login.prefix}.SERVER.REBALANCE`,
      timeoutMillis,
      retries: { host, onSilence: "resend" },
    });
  }

  async run(applies: boolean, parallel: number): Promise<boolean> {
    const { print, fail } = this.#output;
    for (let plans = 0; plans < maxPlans; plans++) {
      const reply = await this.#jetStream.request("PLAN", {});
      if (!reply.ok) {
        const needs = "a user of the system account, and a cluster whose meta leader supports it";
        fail(
          printable(`cannot get a plan: ${reply.refusal.description}; this command needs ${needs}`),
        );
        return false;
      }
      const moves = movesIn(reply.value);
      if (moves.length === 0) {
        print("No replica needs to move.\n");
        return true;
      }
      print(moves.map((move) => `${describe(move)}\n`).join(""));
      const hint = applies ? "" : "; run again with --apply to move them";
      print(`${plural(moves.length, "replica")} to move${hint}\n`);
      if (!(applies && (await this.#carryOut(moves, parallel)))) {
        return !applies;
      }
    }
    fail("the cluster keeps changing; run the command again");
    return false;
  }

  /** Returns false if any move failed. */
  async #carryOut(moves: readonly Move[], parallel: number): Promise<boolean> {
    let finished = 0;
    const errors = await eachConcurrently(moves, parallel, async (move) => {
      const error = await this.#move(move);
      const step = `[${++finished}/${moves.length}] ${describe(move)}`;
      if (error === null) {
        this.#output.print(`${step}: moved\n`);
      } else {
        this.#output.fail(printable(`${step}: ${error}`));
      }
      return error;
    });
    return errors.every((error) => error === null);
  }

  /** Returns null once the move is complete, or else the error. */
  async #move(move: Move): Promise<string | null> {
    const { account, stream, from, to } = move;
    const started = await this.#jetStream.request(`MOVE.${account}.${stream}`, { from, to });
    if (started.ok) {
      return await this.#follow(move, "the move was cancelled");
    }
    // The server refuses a repeated request if an earlier copy has started or completed the move.
    const { code, description, isRepeated } = started.refusal;
    return isRepeated && startedCodes.includes(code)
      ? await this.#follow(move, description)
      : description;
  }

  /** Returns null once the move is complete, or `unseenError` if the cluster does not show it. */
  async #follow(move: Move, unseenError: string): Promise<string | null> {
    const { clock, timers } = this.#host;
    const { account, stream, to } = move;
    const startedAt = clock.monotonicMillis();
    let [seenAt, reportedAt] = [startedAt, startedAt];
    for (;;) {
      await new Promise<void>((resolve) => timers.after(pollMillis, resolve));
      const reply = await this.#jetStream.requestOnce(`PROGRESS.${account}.${stream}`, {});
      const { servers, moving } = reply.ok ? reply.value : {};
      const now = clock.monotonicMillis();
      seenAt = Array.isArray(servers) && servers.includes(to) ? now : seenAt;
      if (seenAt === now && moving === false) {
        return null;
      }
      if (now - seenAt > maxUnseenMillis || this.#login.client.isClosed) {
        return reply.ok ? unseenError : reply.refusal.description;
      }
      if (now - reportedAt >= reportMillis) {
        reportedAt = now;
        const seconds = Math.round((now - startedAt) / 1000);
        this.#output.print(`${describe(move)}: still copying after ${seconds} s\n`);
      }
    }
  }
}

function movesIn({ moves }: JsonObject): readonly Move[] {
  return (Array.isArray(moves) ? moves : []).filter(isJsonObject).map((move) => {
    const fields = new Fields(move);
    const text = (key: string): string => fields.string(key, "");
    return { account: text("account"), stream: text("stream"), from: text("from"), to: text("to") };
  });
}

function describe({ account, stream, from, to }: Move): string {
  return printable(`${account} > ${stream}: ${from} -> ${to}`);
}
