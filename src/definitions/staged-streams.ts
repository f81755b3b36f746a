// Sends the rest of the staged updates, as far as each stream's readers exist. A moved subject
// leaves its former stream directly before the other one takes it.

import { required } from "../base/assert.ts";
import type { Result } from "../base/result.ts";
import type { ApiFailure } from "../client/api-request.ts";
import { shareSubjects } from "../config/subject-lists.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import type { Change } from "./comparison.ts";
import { updatedConfig } from "./differences.ts";
import { failed, type Outcome, outcomeOf, type Send } from "./outcome.ts";
import { hasOtherIntake, partOf, type StagedUpdate, type Withheld } from "./staged-updates.ts";
import type { SubjectMove } from "./subject-moves.ts";

/** A consumer or copy that does not exist as the file declares it. */
export interface MissingReader {
  /** The description names the reader. */
  readonly failure: ApiFailure;
  readonly filters: readonly string[];
}

interface Progress {
  readonly update: StagedUpdate;
  withheld: Withheld;
  /** Why a part is still withheld; null before the first attempt to send it. */
  obstacle: ApiFailure | null;
  /** The response to the latest update that this class has sent. */
  reply: Result<JsonObject, ApiFailure> | null;
}

export class StagedStreams {
  readonly #send: Send;
  readonly #progress: ReadonlyMap<Change, Progress>;
  /** The withheld moves by the stream that is to have their subjects. */
  readonly #incoming: ReadonlyMap<Change, readonly SubjectMove[]>;

  constructor(staged: readonly StagedUpdate[], send: Send) {
    this.#send = send;
    this.#progress = new Map(
      staged.map((update) => [
        update.change,
        { update, withheld: update.withheld, obstacle: null, reply: null },
      ]),
    );
    this.#incoming = Map.groupBy(
      staged.flatMap(({ withheld }) => withheld.moves),
      ({ to }) => to,
    );
  }

  /**
   * Sends the added subjects that no `missing` reader matches, and everything if none is missing.
   */
  async open({ change }: StagedUpdate, missing: readonly MissingReader[]): Promise<void> {
    const progress = this.#progressOf(change);
    const { subject_transform: transform } = { ...change.config, ...change.definition.given };
    // After a transform, the filters do not show which subjects a consumer reads.
    const filters = missing.flatMap((reader) => (transform ? [">"] : reader.filters));
    const former = progress.withheld;
    const subjects = former.subjects.filter((subject) => shareSubjects(filters, [subject]));
    // Without another late change, the subjects that have their readers complete the update.
    const isUnread = subjects.length > 0 || hasOtherIntake(change);
    const hasLateFields = former.hasLateFields && missing.length > 0 && isUnread;
    progress.obstacle = missing[0]?.failure ?? null;
    if (subjects.length === former.subjects.length && hasLateFields === former.hasLateFields) {
      return;
    }
    const moves = (this.#incoming.get(change) ?? []).filter(
      ({ subject }) => !shareSubjects(subjects, [subject]),
    );
    await Promise.all(
      [...Map.groupBy(moves, ({ from }) => from)].map(([from, own]) => this.#release(from, own)),
    );
    progress.withheld = { ...progress.withheld, subjects, hasLateFields };
    if (!(await this.#write(progress))) {
      progress.withheld = { ...former, moves: progress.withheld.moves };
    }
  }

  async #release(change: Change, moves: readonly SubjectMove[]): Promise<void> {
    const progress = this.#progressOf(change);
    const kept = progress.withheld.moves.filter((move) => !moves.includes(move));
    const released = progress.withheld.moves.filter((move) => moves.includes(move));
    progress.withheld = { ...progress.withheld, moves: kept };
    if (released.length > 0 && !(await this.#write(progress))) {
      progress.withheld = {
        ...progress.withheld,
        moves: [...progress.withheld.moves, ...released],
      };
    }
  }

  async #write(progress: Progress): Promise<boolean> {
    const { definition, config } = partOf(progress.update, progress.withheld);
    const reply = await this.#send(
      `STREAM.UPDATE.${definition.stream}`,
      updatedConfig(definition, config),
    );
    progress.reply = reply;
    return reply.ok;
  }

  /** Why the stream does not have its defined sources, if they were withheld. */
  sourcesFailureOf(change: Change): ApiFailure | null {
    const { withheld, reply, obstacle } = this.#progressOf(change);
    const rejection = reply?.ok === false ? reply.refusal : null;
    return withheld.hasLateFields ? (rejection ?? obstacle) : null;
  }

  /** Null unless the change is staged. It counts as failed while a part is withheld. */
  outcomeOf(change: Change): Outcome | null {
    const progress = this.#progress.get(change);
    if (progress === undefined) {
      return null;
    }
    const { withheld, reply } = progress;
    const failure = reply?.ok === false ? null : this.#reasonFor(progress, withheld);
    return failure === null && reply !== null
      ? outcomeOf(change, reply)
      : failed(change, failure ?? { code: null, description: "it was not sent" });
  }

  #reasonFor(
    { obstacle, update }: Progress,
    { subjects, hasLateFields, moves }: Withheld,
  ): ApiFailure | null {
    const sent = partOf(update, { subjects, hasLateFields, moves }).differences.map(
      ({ field }) => field,
    );
    const fields = update.change.differences.map(({ field }) => field);
    const lacking = [
      ...subjects,
      ...fields.filter((one) => one !== "subjects" && !sent.includes(one)),
    ];
    if (obstacle !== null && hasLateFields) {
      const description = `it does not get ${lacking.join(", ")} yet, because it would discard messages without ${obstacle.description}`;
      return { ...obstacle, description };
    }
    const [move] = moves;
    if (move === undefined) {
      return null;
    }
    const taker = this.#progressOf(move.to);
    const description = `it keeps ${move.subject} until ${move.to.definition.label} can take it`;
    return { code: taker.obstacle?.code ?? null, description };
  }

  #progressOf(change: Change): Progress {
    return required(this.#progress.get(change), "the progress of a staged update");
  }
}
