// Writes the replicas' copies of long pull requests to a file in the background, so that they
// outlast a crash of all replicas. A restored copy is used only if its replica is elected before
// any leader has sent a report.

import type { Gradual } from "../../../base/gradual.ts";
import { failureOf } from "../../../base/server-error.ts";
import type { ReplicaId } from "../../../replication/replica-id.ts";
import { ReplacedFile } from "../../../storage/file/replaced-file.ts";
import { bytes, decode, encode, list, record, text } from "../../codec.ts";
import type { OpenPull } from "../../stream/receiver-state.ts";
import { type NamedStream, nameOf, type StreamName } from "../../stream/stream-name.ts";
import type { ReceiverCopy } from "./copies/receiver-copy.ts";
import { decodeSavedStates, encodeSavedStates } from "./copies/receiver-report.ts";
import type { PullFileDeps } from "./pull-file-deps.ts";

const fileName = "pull-checkpoint";
/** A larger checkpoint of pull requests is written less often than once a second. */
const maxBytesPerSecond = 128 * 1024;
const stepPulls = 256;
/** After a failed write, the next attempt waits this many rounds. */
const retryRounds = 10;

interface Part {
  readonly replica: string;
  readonly states: Uint8Array;
}

interface LongPulls {
  readonly stream: StreamName;
  readonly pulls: readonly OpenPull[];
}

const fileCodec = list(record<Part>({ replica: text(), states: bytes }));

export class PullCheckpoint {
  readonly #deps: PullFileDeps;
  readonly #file: ReplacedFile;
  #found: Map<string, Part[]> = new Map();
  /**
   * The replicas with requests: in the file, and in the current round. Null if the file must be
   * written again.
   */
  #written: Map<ReplicaId, LongPulls> | null = new Map();
  #noted: Map<ReplicaId, LongPulls> = new Map();
  #parts: readonly Part[] = [];
  #writing: Promise<void> | null = null;
  #skippedRounds = 0;
  #isClosed = false;

  constructor(deps: PullFileDeps) {
    const { storage, directory, sealer } = deps;
    const content = (): Uint8Array => encode(fileCodec, this.#parts);
    this.#deps = deps;
    this.#file = new ReplacedFile(storage, directory, fileName, content, sealer);
    const failure = failureOf(() => {
      const stored = this.#file.read();
      this.#parts = (stored && decode(fileCodec, stored)) ?? [];
      this.#found = Map.groupBy(this.#parts, ({ replica }) => replica);
      this.#written = this.#parts.length > 0 ? null : this.#written;
    });
    if (failure !== null) {
      storage.log.warn(`JetStream could not restore the waiting pull requests: ${failure.message}`);
    }
  }

  /**
   * Loads the replica's saved requests into `copy`. Call this before the replica joins its group.
   */
  restore(id: ReplicaId, copy: ReceiverCopy | undefined): void {
    for (const part of this.#found.get(`${id}`) ?? []) {
      const streams = decodeSavedStates(part.states, this.#deps.storage.clock, Infinity);
      copy?.restore(streams.flatMap(({ states }) => states));
    }
    this.#found.delete(`${id}`);
  }

  /**
   * Collects a replica's long requests. Call this once a second for each replica, then `endRound`.
   */
  note(id: ReplicaId, stream: NamedStream, copy: ReceiverCopy | undefined): void {
    const pulls = copy?.longPulls(this.#deps.storage.clock.monotonicMillis());
    if (pulls !== undefined && pulls.length > 0) {
      this.#noted.set(id, { stream: nameOf(stream), pulls });
    }
  }

  *endRound(): Gradual<void> {
    const [noted, written] = [this.#noted, this.#written];
    this.#noted = new Map();
    const isSame =
      noted.size === written?.size &&
      noted.entries().every(([id, { pulls }]) => written.get(id)?.pulls === pulls);
    if (this.#skippedRounds-- > 0 || isSame || this.#writing !== null) {
      return;
    }
    const parts: Part[] = [];
    for (const [id, { stream, pulls }] of noted) {
      for (let at = 0; at < pulls.length; at += stepPulls) {
        const some = { ...stream, states: pulls.slice(at, at + stepPulls) };
        parts.push({
          replica: `${id}`,
          states: encodeSavedStates([some], this.#deps.storage.clock),
        });
        yield;
      }
    }
    if (!this.#isClosed) {
      this.#written = noted;
      this.#writing = this.#write(parts);
    }
  }

  /** Empties the file, because a clean stop passes the requests on or saves them exactly. */
  async close(): Promise<void> {
    this.#isClosed = true;
    const isEmpty = this.#parts.length === 0 && this.#written !== null;
    await (isEmpty ? this.#writing : this.#write([]));
  }

  /** A failure is not logged, because the journal is on the same disk and reports its own. */
  async #write(parts: readonly Part[]): Promise<void> {
    this.#parts = parts;
    const length = parts.reduce((sum, { states }) => sum + states.length, 0);
    const failure = await new Promise((resolve) => this.#file.replace(resolve));
    this.#writing = null;
    this.#written = failure === null ? this.#written : null;
    this.#skippedRounds = failure === null ? Math.floor(length / maxBytesPerSecond) : retryRounds;
  }
}
