// Defines the procedures that an operator performs on the streams of one estate.

import { required } from "../../../src/base/assert.ts";
import { allKeys, type CopiedEstate, type Location, subjects } from "./copied-estate.ts";

type Procedure = (estate: CopiedEstate) => Promise<void>;

async function restore(estate: CopiedEstate, isOlder: boolean): Promise<void> {
  // The backup may contain messages that the copies have not read yet.
  await estate.publish();
  const { origin, history } = estate;
  const session = estate.sessions[origin.place];
  const backup = await session.backUp(origin.name);
  if (isOlder) {
    await estate.work();
    estate.rewind(history);
  }
  await estate.send("DELETE", origin);
  await session.restore(origin.name, backup);
}

async function failOverAndBack(estate: CopiedEstate, isLagging: boolean): Promise<void> {
  const { origin, history } = estate;
  const standby: Location = {
    place: origin.place === "edge" ? "hub" : origin.place,
    name: "STANDBY",
  };
  const mirror = async (to: Location, from: Location): Promise<void> => {
    await estate.send("CREATE", to, { mirror: estate.reference(from, to.place) });
    await estate.sessions[to.place].untilStored(to.name, estate.lastSequence);
  };
  const followers = estate.sources.filter(() => !estate.dice.onceIn(3));
  const promote = async (stream: Location, former: Location): Promise<void> => {
    await estate.send("DELETE", former);
    await estate.send("UPDATE", stream, { subjects });
    for (const copy of followers) {
      await estate.point(copy, stream);
    }
  };
  await mirror(standby, origin);
  if (isLagging) {
    await estate.send("UPDATE", standby, { subjects: ["detached"] });
    await estate.work();
    estate.rewind(history);
  }
  await promote(standby, origin);
  await estate.publish(standby);
  await estate.settle(followers);
  await mirror(origin, standby);
  await promote(origin, standby);
}

/** A chained mirror whose sequences differ from the origin's needs the same repair as the first. */
export async function recreateMirror(estate: CopiedEstate): Promise<void> {
  const hasOriginSequences = estate.mirrors.every((mirror) => mirror.hasOriginSequences);
  await estate.createMirror(0);
  if (!hasOriginSequences) {
    await estate.createMirror(1);
  }
}

async function continueOrigin(estate: CopiedEstate): Promise<void> {
  await estate.send("DELETE", estate.origin);
  await estate.createOrigin(estate.lastSequence + estate.dice.pick([1, 2, 1000]));
}

async function replaceOrigin(estate: CopiedEstate): Promise<void> {
  // A start would also apply to the new origin.
  for (const copy of estate.sources.filter(({ start }) => start > 0)) {
    copy.start = 0;
    await estate.point(copy, estate.origin);
  }
  await estate.send("DELETE", estate.origin);
  estate.rewind([]);
  await estate.createOrigin(1);
}

export async function addSubject(estate: CopiedEstate): Promise<void> {
  for (const copy of estate.sources) {
    const added = allKeys.filter((key) => !copy.keys.includes(key)).slice(0, 1);
    copy.keys = [...copy.keys, ...added];
    copy.expect(estate.history.filter(({ key }) => added.includes(key)));
    await estate.point(copy, estate.origin);
  }
}

async function reorderFilters(estate: CopiedEstate): Promise<void> {
  await estate.publish();
  for (const copy of estate.sources) {
    copy.keys = copy.keys.toReversed();
    await estate.point(copy, estate.origin);
  }
}

async function addSourceAgain(estate: CopiedEstate, hasStart: boolean): Promise<void> {
  const { dice, sources, history } = estate;
  const copy = required(sources[dice.below(sources.length)], "no source");
  const { keys } = copy;
  copy.keys = [];
  await estate.point(copy, estate.origin);
  await estate.publish();
  copy.keys = keys;
  if (hasStart) {
    const others = estate.history.filter(({ sequence }) => sequence !== copy.start);
    copy.start = required(others[dice.below(others.length)], "no message").sequence;
  } else {
    copy.start = 0;
  }
  copy.expect(estate.history.slice(hasStart ? 0 : history.length));
  await estate.point(copy, estate.origin);
}

async function dropSubjectForAWhile(estate: CopiedEstate): Promise<void> {
  for (const copy of estate.sources) {
    const { keys } = copy;
    const { length } = estate.history;
    copy.keys = keys.slice(1);
    // With a start, a source that is added again would refill an empty queue.
    copy.start = 0;
    await estate.point(copy, estate.origin);
    await estate.work();
    copy.keys = keys;
    copy.expect(estate.history.slice(length).filter(({ key }) => key === keys[0]));
    await estate.point(copy, estate.origin);
  }
}

async function restoreCopies(estate: CopiedEstate): Promise<void> {
  const { hub } = estate.sessions;
  for (const { config } of [...estate.sources, ...estate.mirrors]) {
    const backup = await hub.backUp(config.name);
    await estate.send("DELETE", { place: "hub", name: config.name });
    await hub.restore(config.name, backup);
  }
}

async function purgeOrigin(estate: CopiedEstate): Promise<void> {
  await estate.send("PURGE", estate.origin);
  estate.history = [];
}

/** The procedure begins while the sources are still fetching the new subject's history. */
function afterAddingSubject(procedure: Procedure): Procedure {
  return (estate) => addSubject(estate).then(() => procedure(estate));
}

const forAnyOrigin: Readonly<Record<string, Procedure>> = {
  "restore a current backup": (estate) => restore(estate, false),
  "restore an older backup": (estate) => restore(estate, true),
  "create the origin again after its end": continueOrigin,
  "replace the origin with an unrelated stream": replaceOrigin,
  "add a subject": addSubject,
  "add two subjects": afterAddingSubject(addSubject),
  "add a subject and restore": afterAddingSubject((estate) => restore(estate, false)),
  "drop a subject for a while": dropSubjectForAWhile,
  "restore the copies": restoreCopies,
  "purge the origin": purgeOrigin,
  "reorder the filters": reorderFilters,
  "add a source again": (estate) => addSourceAgain(estate, false),
};

/** These need an origin that keeps the messages that were copied. */
const forRetainingOrigin: Readonly<Record<string, Procedure>> = {
  "fail over and back": (estate) => failOverAndBack(estate, false),
  "fail over to a lagging standby and back": (estate) => failOverAndBack(estate, true),
  "add a subject and fail over": afterAddingSubject((estate) => failOverAndBack(estate, false)),
  "create a mirror of the chain again": recreateMirror,
  "add a source again with a start": (estate) => addSourceAgain(estate, true),
};

/** Performs one or two random procedures, and checks the copies after each. */
export async function performProcedures(estate: CopiedEstate): Promise<void> {
  const choices = Object.entries({ ...forAnyOrigin, ...(!estate.isQueue && forRetainingOrigin) });
  for (let left = estate.dice.between(1, 2); left > 0; left--) {
    const [name, procedure] = required(choices[estate.dice.below(choices.length)], "no procedure");
    await estate.perform(name, async () => {
      await procedure(estate);
      await estate.work();
    });
  }
}
