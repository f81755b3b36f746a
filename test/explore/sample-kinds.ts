// Explores a few kinds that fail in different ways, for explore.test.ts.

import assert from "node:assert/strict";
import { explore } from "./explore.ts";

await explore([
  { name: "throws", share: 1, run: (seed) => assert(seed !== 6, "wrong result") },
  { name: "exits", share: 1, run: (seed) => seed === 6 && process.exit(0) },
  {
    name: "rejects",
    share: 1,
    run: (seed) => void (seed === 6 && Promise.reject(new Error("late"))),
  },
  { name: "hangs", share: 1, run: (seed) => seed === 6 && Promise.withResolvers().promise },
]);
