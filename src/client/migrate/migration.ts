// Runs the steps of a migration over all of its streams. A copy opens only after the origin has recorded that it may, and the origin
// reopens only after that record is withdrawn, so the two never accept writes at once.

import { plural } from "../../base/plural.ts";
import { messageOrRethrow } from "../../base/server-error.ts";
import { Fields } from "../../formats/json-fields.ts";
import { drainConsumers } from "./consumer-move.ts";
import {
  isRetired,
  maxConcurrentStreams,
  type Plan,
  type Selection,
  selectedNames,
  streamPairs,
} from "./migration-plan.ts";
import { closeOrigin, markMoved, reopenOrigin, undecided } from "./origin-fence.ts";
import { eachConcurrently, migrationError, type Side } from "./side.ts";
import { closedMarkerOf, copyMarkerOf, subjectPrefix, temporaryPrefix } from "./stream-configs.ts";
import { type MoveDeps, StreamMove } from "./stream-move.ts";

/** Writes pause for about one round of catching up, so rounds are repeated until one is this short, or no longer shorter. */
const shortRoundMillis = 500;
const maxRounds = 10;

/** Deletes the temporary streams that an interrupted command has left. */
export async function deleteTemporaries(target: Side): Promise<void> {
  const payload = new Uint8Array(0);
  for (const name of await target.streamNames(`${subjectPrefix}.temporary.*`)) {
    if (name.startsWith(temporaryPrefix)) {
      // An interrupted restore cannot be deleted, but ends by itself.
      target.client.post(
        { subject: `${target.prefix}.STREAM.DELETE.${name}`, payload },
        target.client.newInbox(),
      );
    }
  }
}

export async function copyStreams(deps: MoveDeps, plan: Plan): Promise<void> {
  if (plan.streams.some(({ stage }) => stage === "closed" || stage === "committed")) {
    throw migrationError(
      "a cutover was interrupted, and the origin is closed: run cutover again, or undo",
    );
  }
  using resources = new DisposableStack();
  await fill(deps, plan, resources);
}

export async function cutOver(deps: MoveDeps, plan: Plan): Promise<void> {
  const { clock } = deps.target.deps;
  using resources = new DisposableStack();
  const moves = await fill(deps, plan, resources);
  await each(uncommitted(moves), (move) => move.createConsumers());
  for (let round = 1, former = Number.POSITIVE_INFINITY; round <= maxRounds; round++) {
    const start = clock.monotonicMillis();
    await each(uncommitted(moves), (move) => move.catchUp());
    const millis = clock.monotonicMillis() - start;
    if (millis < shortRoundMillis || millis > former) {
      break;
    }
    former = millis;
  }
  const writable = moves.filter((move) => !move.isMirror);
  if (writable.length > 0) {
    const start = clock.monotonicMillis();
    await switchOver(deps, writable, "stream");
    const isResumed = plan.streams.some(({ stage }) => stage === "closed" || stage === "committed");
    const pause = isResumed
      ? "since the interrupted cutover"
      : `for ${((clock.monotonicMillis() - start) / 1000).toFixed(1)} s`;
    deps.report(`the target accepts writes, which were paused ${pause}`);
  }
  if (writable.length < moves.length) {
    await switchOver(
      deps,
      moves.filter((move) => move.isMirror),
      "mirror",
    );
  }
}

async function fill(
  deps: MoveDeps,
  plan: Plan,
  resources: DisposableStack,
): Promise<readonly StreamMove[]> {
  const waiting = plan.streams.filter(({ stage }) => stage !== "moved");
  for (const { stream } of waiting.filter(({ copy }) => isRetired(copy))) {
    await deps.target.deleteStream(stream.name);
    deps.report(
      `${stream.name}: deleted the closed stream that an earlier migration left at the target`,
    );
  }
  const moves = waiting.map((planned) => resources.use(new StreamMove(deps, planned)));
  await each(uncommitted(moves), (move) => move.prepare());
  deps.report(`copying ${plural(uncommitted(moves).length, "stream")}`);
  await each(uncommitted(moves), async (move) => {
    await move.catchUp();
    await move.save();
  });
  return moves;
}

async function switchOver(
  { origin, report }: MoveDeps,
  moves: readonly StreamMove[],
  noun: string,
): Promise<void> {
  const closing = uncommitted(moves);
  const advice = "the origin may be closed: run cutover again, or undo";
  try {
    report(`closing ${plural(closing.length, noun)} at the origin`);
    for (const wave of republishOrder(closing)) {
      await each(wave, ({ name }) => closeOrigin(origin, name));
    }
    await drainConsumers(
      origin,
      closing.map(({ name }) => name),
    );
    report("copying and verifying the rest");
    await each(closing, (move) => move.finish());
  } catch (failure) {
    const isReopened =
      closing.length === moves.length &&
      (await each(closing, ({ name }) => reopenOrigin(origin, name)).then(
        () => true,
        () => false,
      ));
    throw migrationError(
      `${messageOrRethrow(failure)}; ${isReopened ? `the origin's ${noun}s are open again` : advice}`,
    );
  }
  try {
    report("recording the move at the origin");
    await each(closing, (move) => move.commit());
    await each(moves, (move) => move.requireComplete());
    report(`opening ${plural(moves.length, noun)} at the target`);
    for (const wave of republishOrder(moves).toReversed()) {
      await each(wave, (move) => move.open());
    }
  } catch (failure) {
    throw migrationError(`${messageOrRethrow(failure)}; ${advice}`);
  }
}

/** Deletes the copies and reopens the origin. Changes nothing if one of the streams has opened at the target. */
export async function undoMigration(deps: MoveDeps, selection: Selection): Promise<void> {
  const { origin, target, report } = deps;
  const pairs = (await streamPairs(deps, selection)).map((pair) => ({
    ...pair,
    name: pair.stream.name,
  }));
  if (pairs.some(({ stream }) => copyMarkerOf(stream.config) !== null)) {
    throw migrationError("the origin has the copies of a migration: swap --from and --to");
  }
  const moved = pairs
    .filter(({ stage }) => stage === "moved" || stage === "elsewhere")
    .map(({ name }) => name);
  if (moved.length > 0) {
    throw migrationError(
      `cannot undo, because these streams have moved and may have newer messages: ${moved.join(", ")}. Finish the cutover and migrate back, or leave them out with --exclude. If the target has lost them, use reopen --force`,
    );
  }
  await each(
    pairs.filter(({ stage }) => stage !== "new"),
    async ({ name, stage, copy }) => {
      if (stage === "committed") {
        await markMoved(origin, name, undecided);
      }
      await reopenOrigin(origin, name);
      if (copy !== null && copyMarkerOf(copy.config) !== null) {
        await target.deleteStream(name);
      }
      report(`${name}: open at the origin, and the target has no copy`);
    },
  );
  for (const { name, copy } of pairs) {
    if (copy !== null && (copyMarkerOf(copy.config) ?? closedMarkerOf(copy.config)) === null) {
      report(`warning: the target also has an open stream ${name}, which was left unchanged`);
    }
  }
}

/** These copies are not deleted, because they may belong to a migration from another origin. */
export async function reportOrphanedCopies({ origin, target, report }: MoveDeps): Promise<void> {
  const known = new Set(await origin.streamNames());
  const others = (await target.streamNames()).filter(
    (name) => !(known.has(name) || name.startsWith(temporaryPrefix)),
  );
  await eachConcurrently(others, maxConcurrentStreams, async (name) => {
    const reply = await target.attempt(`STREAM.INFO.${name}`);
    if (reply.ok && copyMarkerOf(new Fields(reply.value).object("config") ?? {}) !== null) {
      report(
        `warning: the target has an unfinished copy of ${name}, and the origin has no such stream: delete the copy, unless another migration needs it`,
      );
    }
  });
}

/** Reopens the origin without asking the target, which may be down. Only `isForced` reopens streams that may have opened there. */
export async function reopenStreams(
  { origin, report }: Omit<MoveDeps, "target">,
  selection: Selection,
  isForced: boolean,
): Promise<void> {
  const closed: { name: string }[] = [];
  for (const name of await selectedNames(origin, selection)) {
    const marker = closedMarkerOf((await origin.stream(name)).config);
    if (marker?.movedTo && !isForced) {
      throw migrationError(
        `stream ${name} may be open at the target: stop the target, and use --force to continue without the messages stored there`,
      );
    }
    if (marker !== null) {
      closed.push({ name });
    }
  }
  await each(closed, async ({ name }) => {
    await reopenOrigin(origin, name);
    report(`${name}: open at the origin`);
  });
}

/** Another stream may store what a stream republishes, so the republishing streams close first and open last. */
function republishOrder(moves: readonly StreamMove[]): readonly (readonly StreamMove[])[] {
  return [moves.filter((move) => move.republishes), moves.filter((move) => !move.republishes)];
}

function uncommitted(moves: readonly StreamMove[]): readonly StreamMove[] {
  return moves.filter((move) => !move.isCommitted);
}

function each<Stream extends { readonly name: string }>(
  streams: readonly Stream[],
  work: (stream: Stream) => Promise<void>,
): Promise<void> {
  return eachConcurrently(streams, maxConcurrentStreams, (stream) =>
    work(stream).catch((failure: unknown) => {
      throw migrationError(`stream ${stream.name}: ${messageOrRethrow(failure)}`);
    }),
  );
}
