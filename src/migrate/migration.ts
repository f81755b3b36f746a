// Runs the steps of a migration over all of its streams. A copy opens only after the origin has
// recorded that it may, and the origin reopens only after that record is withdrawn, so the two
// never accept writes at once. A guard keeps other clients from opening the closed side: the
// origin's reserves the subjects before that record is written, and the target's releases them
// after it.

import { plural } from "../base/plural.ts";
import { messageOrRethrow } from "../base/server-error.ts";
import { eachConcurrently } from "../client/concurrency.ts";
import { Fields, type JsonObject } from "../formats/json-fields.ts";
import { drainConsumers } from "./consumer-move.ts";
import {
  isClosed,
  isRetired,
  maxConcurrentStreams,
  type Plan,
  type Selection,
  type StreamPair,
  selectedNames,
  streamPairs,
} from "./migration-plan.ts";
import { markMoved, reopenOrigin, undecided } from "./origin-fence.ts";
import { migrationError, type Side } from "./side.ts";
import {
  closedMarkerOf,
  copyMarkerOf,
  growsWhileClosed,
  isMirror,
  localInputNames,
  originalConfig,
  subjectPrefix,
  temporaryPrefix,
} from "./stream-configs.ts";
import { type MoveDeps, StreamMove } from "./stream-move.ts";
import {
  createGuard,
  deleteUnusedGuard,
  releaseSubjects,
  reserveSubjects,
  rivalStreams,
} from "./subject-guard.ts";

/**
 * Writes pause for about one round of catching up, so rounds are repeated until one is this short,
 * or no longer shorter.
 */
const shortRoundMillis = 500;
const maxRounds = 10;
const deleteTimeoutMillis = 2000;

export const closedAdvice = "the origin may be closed: run cutover again, or undo";

interface Named {
  readonly name: string;
}

/** Deletes the temporary streams that an interrupted command has left. */
export async function deleteTemporaries(target: Side): Promise<void> {
  const payload = new Uint8Array(0);
  const names = await target.streamNames(`${subjectPrefix}.temporary.*`);
  // An interrupted restore cannot be deleted, but ends by itself.
  await eachConcurrently(
    names.filter((name) => name.startsWith(temporaryPrefix)),
    maxConcurrentStreams,
    (name) =>
      target.send({
        subject: `${target.prefix}.STREAM.DELETE.${name}`,
        payload,
        timeoutMillis: deleteTimeoutMillis,
      }),
  );
}

export async function copyStreams(deps: MoveDeps, plan: Plan): Promise<void> {
  if (plan.streams.some(isClosed)) {
    throw migrationError(
      "a cutover was interrupted, and the origin is closed: run cutover again, or undo",
    );
  }
  using resources = new DisposableStack();
  await fill(deps, plan, resources);
}

export async function cutOver(deps: MoveDeps, plan: Plan): Promise<void> {
  const { clock, interruption } = deps.target.deps;
  using resources = new DisposableStack();
  const closed = plan.streams.filter(isClosed).map(({ stream }) => stream);
  const mayReopen = plan.streams.every(({ stage }) => stage !== "committed");
  if (mayReopen) {
    interruption.allow();
  }
  const moves = await approach(deps, plan, resources).catch(async (failure: unknown) => {
    throw closed.length === 0
      ? failure
      : await afterReopening(deps.origin, mayReopen ? closed : null, failure);
  });
  const start = clock.monotonicMillis();
  const pause = (): string =>
    closed.length > 0
      ? "since the interrupted cutover"
      : `for ${((clock.monotonicMillis() - start) / 1000).toFixed(1)} s`;
  const writable = moves.filter((move) => !move.isMirror);
  const mirrors = moves.filter((move) => move.isMirror);
  if (writable.length > 0) {
    await switchOver(deps, plan, writable, "stream");
  }
  if (mirrors.length > 0) {
    await switchOver(deps, plan, mirrors, "mirror").catch((failure: unknown) => {
      throw migrationError(`${messageOrRethrow(failure)}; only the mirrors have yet to move`);
    });
  }
  if (moves.length > 0) {
    deps.report(
      `the target accepts writes; the streams${mirrors.length > 0 ? " and mirrors" : ""} were paused ${pause()}`,
    );
  }
  await deleteUnusedGuard(deps.target);
}

/** Does all that is possible while the origin is open. */
async function approach(
  deps: MoveDeps,
  plan: Plan,
  resources: DisposableStack,
): Promise<readonly StreamMove[]> {
  const { clock } = deps.target.deps;
  const moves = await fill(deps, plan, resources);
  await each(uncommitted(moves), (move) => move.createConsumers());
  if (plan.createsGuards) {
    await createGuard(deps.origin, await currentConfigs(deps.origin, moves));
  }
  for (let round = 1, former = Number.POSITIVE_INFINITY; round <= maxRounds; round++) {
    const start = clock.monotonicMillis();
    await each(uncommitted(moves), (move) => move.catchUp());
    const millis = clock.monotonicMillis() - start;
    if (millis < shortRoundMillis || millis > former) {
      break;
    }
    former = millis;
  }
  return moves;
}

async function fill(
  deps: MoveDeps,
  plan: Plan,
  resources: DisposableStack,
): Promise<readonly StreamMove[]> {
  const waiting = plan.streams.filter(({ stage }) => stage !== "moved");
  if (plan.createsGuards) {
    await createGuard(deps.target, configsOf(waiting));
  }
  await reserveSubjects(deps.target, configsOf(waiting));
  for (const { stream } of waiting.filter(({ copy }) => isRetired(copy))) {
    await deps.target.deleteStream(stream.name);
    deps.report(
      `${stream.name}: deleted the closed stream that an earlier migration left at the target`,
    );
  }
  const moves = waiting.map((planned) => resources.use(new StreamMove(deps, planned)));
  try {
    await each(uncommitted(moves), (move) => move.prepare());
  } catch (failure) {
    // If this fails too, undo releases the subjects.
    await releaseAbsent(deps.target, moves).catch(messageOrRethrow);
    throw failure;
  }
  await each(uncommitted(moves), (move) => move.liftLimits());
  deps.report(`copying ${plural(uncommitted(moves).length, "stream")}`);
  await each(uncommitted(moves), async (move) => {
    await move.catchUp();
    await move.save();
  });
  return moves;
}

async function switchOver(
  { origin, target, report }: MoveDeps,
  plan: Plan,
  moves: readonly StreamMove[],
  noun: string,
): Promise<void> {
  const closing = uncommitted(moves);
  let configs: readonly JsonObject[];
  try {
    report(`closing ${plural(closing.length, noun)} at the origin`);
    for (const wave of republishOrder(closing)) {
      await each(wave, (move) => move.close());
    }
    configs = await currentConfigs(origin, moves);
    await reserveSubjects(origin, configs);
    await drainConsumers(
      origin,
      closing.map(({ name }) => name),
    );
    report("copying and verifying the rest");
    // A reader's copy must not have messages beyond the end of the copy that it will read.
    for (const wave of readOrder(plan, closing, growsWhileClosed).toReversed()) {
      await each(wave, (move) => move.finish(plan.allowsDuplicates));
    }
    await each(closing, (move) => move.reserve());
    report("recording the move at the origin");
    // A mirror of a mirror inherits `mirror_direct`, so it must follow that mirror's update.
    for (const wave of readOrder(plan, closing, isMirror)) {
      await each(wave, (move) => move.commit());
    }
    await each(moves, (move) => move.requireComplete());
  } catch (failure) {
    // An earlier command may have begun to open the copies that it committed.
    throw await afterReopening(origin, closing.length === moves.length ? closing : null, failure);
  }
  origin.deps.interruption.defer();
  try {
    await releaseSubjects(target, configs);
    report(`opening ${plural(moves.length, noun)} at the target`);
    for (const group of republishOrder(moves).toReversed()) {
      for (const wave of readOrder(plan, group, () => true)) {
        await each(wave, (move) => move.open());
      }
    }
  } catch (failure) {
    throw migrationError(`${messageOrRethrow(failure)}; ${closedAdvice}`);
  }
}

/**
 * Reopens the streams, unless they are null. Returns the failure, extended by the state of the
 * origin.
 */
async function afterReopening(
  origin: Side,
  streams: readonly Named[] | null,
  failure: unknown,
): Promise<Error> {
  const { interruption } = origin.deps;
  const isInterrupted = interruption.isStopping;
  interruption.defer();
  const isOpen =
    streams !== null &&
    (await reopenAll(origin, streams).then(
      () => true,
      () => false,
    ));
  const reason = isInterrupted ? "interrupted" : messageOrRethrow(failure);
  return migrationError(
    `${reason}; ${isOpen ? "the streams that were closed are open again at the origin" : closedAdvice}`,
  );
}

/**
 * Deletes the copies and reopens the origin. If a stream has opened at the target, it changes
 * nothing, unless `isPartial`.
 */
export async function undoMigration(
  deps: MoveDeps,
  selection: Selection,
  isPartial: boolean,
): Promise<void> {
  const { origin, target, report } = deps;
  const all = (await streamPairs(deps, selection)).map((pair) => ({
    ...pair,
    name: pair.stream.name,
  }));
  if (all.some(({ stream }) => copyMarkerOf(stream.config) !== null)) {
    throw migrationError("the origin has the copies of a migration: swap --from and --to");
  }
  const moved = all
    .filter(({ stage }) => stage === "moved" || stage === "elsewhere")
    .map(({ name }) => name);
  if (moved.length > 0 && !isPartial) {
    throw migrationError(
      `cannot undo, because these streams have moved and may have newer messages: ${moved.join(", ")}. Finish the cutover and migrate back, or undo only the others with --partial. If the target has lost them, use reopen --force`,
    );
  }
  const pairs = all.filter(({ name }) => !moved.includes(name));
  for (const name of moved) {
    report(`${name}: has moved, and stays closed at the origin`);
  }
  const committed = pairs.filter(({ stage }) => stage === "committed");
  const started = pairs.filter(({ stage }) => stage !== "new");
  // An interrupted cutover may have released these subjects. If another stream has taken them
  // since, that stream guards them.
  const unguarded: StreamPair[] = [];
  await each(committed, async (pair) => {
    if ((await rivalStreams(target, originalConfig(pair.stream.config))).length === 0) {
      unguarded.push(pair);
    }
  });
  await reserveSubjects(target, configsOf(unguarded));
  await each(committed, ({ name }) => markMoved(origin, name, undecided));
  await reopenAll(origin, started);
  await each(started, async ({ name, copy }) => {
    if (copy !== null && copyMarkerOf(copy.config) !== null) {
      await target.deleteStream(name);
    }
    report(`${name}: open at the origin, and the target has no copy`);
  });
  await releaseAbsent(target, pairs);
  for (const { name, copy } of pairs) {
    if (copy !== null && (copyMarkerOf(copy.config) ?? closedMarkerOf(copy.config)) === null) {
      report(`warning: the target also has an open stream ${name}, which was left unchanged`);
    }
  }
}

/**
 * Reports copies at the target whose stream the origin lacks. The copies are not deleted, because
 * they may belong to a migration from another origin.
 */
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

/**
 * Reopens the origin without asking the target, which may be down. Only `isForced` reopens streams
 * that may have opened there.
 */
export async function reopenStreams(
  { origin, report }: Omit<MoveDeps, "target">,
  selection: Selection,
  isForced: boolean,
): Promise<void> {
  const closed: Named[] = [];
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
  await reopenAll(origin, closed);
  for (const { name } of closed) {
    report(`${name}: open at the origin`);
  }
}

async function reopenAll(origin: Side, streams: readonly Named[]): Promise<void> {
  await releaseSubjects(
    origin,
    streams.map(({ name }) => ({ name })),
  );
  // One stream that cannot open must not keep the others closed.
  const errors: string[] = [];
  const mirrors: Named[] = [];
  const reopen = async (name: string, defersMirror: boolean): Promise<void> => {
    try {
      if (!(await reopenOrigin(origin, name, defersMirror))) {
        mirrors.push({ name });
      }
    } catch (failure) {
      errors.push(`stream ${name}: ${messageOrRethrow(failure)}`);
    }
  };
  await each(streams, ({ name }) => reopen(name, true));
  await each(mirrors, ({ name }) => reopen(name, false));
  if (errors.length > 0) {
    throw migrationError(`${plural(errors.length, "stream")} did not reopen; ${errors[0]}`);
  }
  await deleteUnusedGuard(origin);
}

/**
 * Releases the subjects of the streams that have neither a copy nor a closed stream at the target.
 */
async function releaseAbsent(target: Side, streams: readonly Named[]): Promise<void> {
  const existing = new Set(await target.streamNames());
  await releaseSubjects(
    target,
    streams.flatMap(({ name }) => (existing.has(name) ? [] : { name })),
  );
  await deleteUnusedGuard(target);
}

function configsOf(pairs: readonly StreamPair[]): readonly JsonObject[] {
  return pairs.map(({ stream }) => originalConfig(stream.config));
}

/** The subjects may have changed since the plan was made. */
async function currentConfigs(
  origin: Side,
  streams: readonly Named[],
): Promise<readonly JsonObject[]> {
  const configs: JsonObject[] = [];
  await each(streams, async ({ name }) => {
    configs.push(originalConfig((await origin.stream(name)).config));
  });
  return configs;
}

/**
 * Another stream may store what a stream republishes, so the republishing streams close first and
 * open last.
 */
function republishOrder(moves: readonly StreamMove[]): readonly (readonly StreamMove[])[] {
  return [moves.filter((move) => move.republishes), moves.filter((move) => !move.republishes)];
}

/**
 * Puts each stream into a later wave than the streams that it reads and for which `matters` is
 * true. A cycle forms the last wave.
 */
function readOrder(
  plan: Plan,
  moves: readonly StreamMove[],
  matters: (input: JsonObject) => boolean,
): readonly (readonly StreamMove[])[] {
  const left = new Map(configsOf(plan.streams).map((config) => [String(config["name"]), config]));
  const isAwaited = (name: string): boolean => left.has(name) && matters(left.get(name) ?? {});
  const waves: (readonly StreamMove[])[] = [];
  while (left.size > 0) {
    const ready = [...left].flatMap(([name, config]) =>
      localInputNames(config).some(isAwaited) ? [] : name,
    );
    const names = new Set(ready.length > 0 ? ready : left.keys());
    waves.push(moves.filter(({ name }) => names.has(name)));
    for (const name of names) {
      left.delete(name);
    }
  }
  return waves;
}

function uncommitted(moves: readonly StreamMove[]): readonly StreamMove[] {
  return moves.filter((move) => !move.isCommitted);
}

async function each<Stream extends Named>(
  streams: readonly Stream[],
  work: (stream: Stream) => Promise<void>,
): Promise<void> {
  await eachConcurrently(streams, maxConcurrentStreams, (stream) =>
    work(stream).catch((failure: unknown) => {
      throw migrationError(`stream ${stream.name}: ${messageOrRethrow(failure)}`);
    }),
  );
}
