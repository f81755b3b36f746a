// Tests `midge definitions` and the safe updates of `midge apply` with generated streams.

import { test } from "bun:test";
import {
  checkAdditions,
  checkNewArchive,
  checkPlainAges,
  checkSplits,
  checkUndeclaredCopies,
} from "../support/definitions/file-edits.ts";
import { checkLiveEdits } from "../support/definitions/live-edits.ts";
import { checkEstates, checkUnusualEntries } from "../support/definitions/round-trip.ts";
import { checkUpdates } from "../support/definitions/update-run.ts";
import { scaled, seeds } from "../support/seeds.ts";
import { serverCommand } from "../support/server-process.ts";

const limitMillis = 120_000 + scaled(120_000);

test(
  "the printed definitions of an estate match it, and create it again",
  () => checkEstates(serverCommand(), seeds(6)),
  limitMillis,
);

test(
  "printed definitions have buckets and Midge's settings, and no ephemeral or internal entries",
  () => checkUnusualEntries(serverCommand()),
  limitMillis,
);

test(
  "updates that pass without --force lose and repeat no message, and can be undone",
  () => checkUpdates(serverCommand(), seeds(8)),
  limitMillis,
);

test(
  "one apply moves a subject and storage to a new stream, whatever depends on that stream",
  () => checkSplits(serverCommand(), seeds(40)),
  limitMillis,
);

test(
  "a new stream gets the subject and storage of a stream that is scaled down",
  () => checkSplits(serverCommand(), seeds(12), 3),
  limitMillis,
);

test(
  "an interest stream keeps the first messages of a subject that is added with its consumer",
  () => checkAdditions(serverCommand(), seeds(24)),
  limitMillis,
);

test.each([
  [1, 20],
  [3, 3],
])(
  "declared readers get each message that is acknowledged while a file is applied (R%d)",
  (size, count) => checkLiveEdits(serverCommand(), seeds(count), size),
  limitMillis,
);

test(
  "a copy that changes to limits retention keeps the first messages of an added subject",
  () => checkNewArchive(serverCommand()),
  limitMillis,
);

test(
  "a copy that connects during the creation of an interest stream gets a durable consumer",
  () => checkUndeclaredCopies(serverCommand()),
  limitMillis,
);

test(
  "a server starts with any plain ages, and stores only those that are nanoseconds",
  () => checkPlainAges(serverCommand(), seeds(40)),
  limitMillis,
);
