// Finds out whether a subject mapping would change the subject of a replayed copy. No API lists the
// mappings, so it sends trace-only messages, which no subscriber or stream receives.

import { utf8Text } from "../base/bytes.ts";
import { Timer } from "../base/timer.ts";
import type { ReceivedMessage } from "../client/client-connection.ts";
import { Fields, isJsonObject, parseJsonObject } from "../formats/json-fields.ts";
import { headerBlock } from "../protocol/headers.ts";
import type { BackupApi } from "./backup-api.ts";
import { backupError } from "./backup-deps.ts";
import { maxRoundMessages } from "./replay-publisher.ts";

const timeoutMillis = 5000;
/** The kind of connection in the ingress event of the first server. */
const clientKind = 0;
const payload: Uint8Array = new Uint8Array(0);

interface Mapping {
  readonly from: string;
  readonly to: string;
}

interface Round {
  readonly mappings: Mapping[];
  /** The probes for which the first server has not sent its trace. */
  untraced: number;
  /** All traces that are still due. Each trace announces those of the next servers. */
  due: number;
  end(): void;
}

export class MappingCheck implements Disposable {
  readonly #api: BackupApi;
  readonly #headers: Uint8Array;
  readonly #subscription: Disposable;
  readonly #timer = new Timer();
  #round: Round | null = null;
  #hasTraces = true;

  constructor(api: BackupApi) {
    const { client } = api.login;
    const inbox = client.newInbox();
    this.#api = api;
    this.#headers = headerBlock([
      ["Nats-Trace-Dest", inbox],
      ["Nats-Trace-Only", "true"],
    ]);
    this.#subscription = client.subscribe(inbox, {
      onMessage: (trace) => this.#take(trace),
      onError: () => this.#round?.end(),
    });
  }

  [Symbol.dispose](): void {
    this.#timer.close();
    this.#subscription[Symbol.dispose]();
  }

  /** Rejects with ServerError if a mapping changes one of the subjects. */
  async requireUnmapped(subjects: readonly string[]): Promise<void> {
    for (let at = 0; at < subjects.length; at += maxRoundMessages) {
      const kept = await this.#probe(subjects.slice(at, at + maxRoundMessages));
      // A mapping that has kept a subject may be weighted, and change it only for some messages.
      const repeats = Math.floor(maxRoundMessages / kept.length);
      await this.#probe(kept.flatMap((subject) => new Array<string>(repeats).fill(subject)));
    }
  }

  /** Returns the subjects that were mapped to themselves. */
  async #probe(subjects: readonly string[]): Promise<readonly string[]> {
    if (subjects.length === 0 || !this.#hasTraces) {
      return [];
    }
    const { deps, login } = this.#api;
    const { promise, resolve } = Promise.withResolvers<void>();
    const { length } = subjects;
    const round: Round = { mappings: [], untraced: length, due: length, end: resolve };
    this.#round = round;
    const probes = subjects.map((subject) => ({ subject, headers: this.#headers, payload }));
    login.client.postAll(probes, () => "");
    this.#timer.start(deps.timers, timeoutMillis, resolve);
    await promise;
    this.#round = null;
    const change = round.mappings.find(({ from, to }) => from !== to);
    if (change !== undefined) {
      throw backupError(
        `a subject mapping would change the stored subject ${change.from} to ${change.to}: suspend the mapping, or select other subjects with --subject`,
      );
    }
    if (!isComplete(round)) {
      this.#hasTraces = false;
      deps.warn(
        "cannot check for subject mappings, because a message trace has not arrived: a copy whose subject is mapped would be stored again by the next replay",
      );
    }
    return round.mappings.map(({ from }) => from);
  }

  #take(message: ReceivedMessage): void {
    const round = this.#round;
    const parsed = parseJsonObject(utf8Text(message.payload));
    if (round === null || !parsed.ok) {
      return;
    }
    const trace = new Fields(parsed.value);
    const events = trace.array("events").filter(isJsonObject);
    const ingress = events.find(({ type }) => type === "in");
    const from = ingress?.["subj"];
    const to = events.find(({ type }) => type === "sm")?.["to"];
    if (typeof from === "string" && typeof to === "string") {
      round.mappings.push({ from, to });
    }
    round.untraced -= Number(ingress?.["kind"] === clientKind);
    round.due += trace.number("hops", 0) - 1;
    if (isComplete(round)) {
      round.end();
    }
  }
}

function isComplete({ untraced, due }: Round): boolean {
  return untraced <= 0 && due <= 0;
}
