// Tests the match cache for subjects with a common prefix, which the twin does not have. It only
// affects speed, so only the statistics reveal when it stops working.

import { describe, expect, test } from "bun:test";
import { wasmImplementationsFound } from "./fabric-implementations.ts";
import { Stage } from "./fabric-stage.ts";

const requests: readonly (readonly [string, string, (index: number) => string])[] = [
  ["acknowledgements, as a consumer subscribes to them", "$JS.ACK.S.C.*.*.*.*.*", acknowledgement],
  ["acknowledgements in the longer form", "$JS.ACK.S.C.>", acknowledgement],
  ["inboxes", "_INBOX.one.*", (index) => `_INBOX.one.${index}`],
];

function acknowledgement(index: number): string {
  return `$JS.ACK.S.C.1.${index}.${index}.1795390340000001007.${100 - index}`;
}

for (const implementation of wasmImplementationsFound) {
  describe(`the match cache (${implementation.name})`, () => {
    for (const [name, pattern, subjectOf] of requests) {
      test(name, () => {
        const here = new Stage(implementation.create(1));
        here.client().send(`SUB ${pattern} 1\r\n`);
        here.publish(subjectOf(0), "");
        const before = here.fabric.interestStatistics().cacheHits;
        for (let index = 1; index <= 20; index++) {
          expect(here.publish(subjectOf(index), "")).toBe(1);
        }
        expect(here.fabric.interestStatistics().cacheHits - before).toBe(20);
      });
    }
  });
}
