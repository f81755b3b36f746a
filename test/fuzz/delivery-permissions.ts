// Generates client and link permissions for the delivery fuzzer.

import type { PermissionsSpec } from "../../src/wasm/fabric.ts";
import type { Dice } from "./delivery-dice.ts";
import { validPattern } from "./delivery-vocabulary.ts";

export function permissionsSpec(dice: Dice): PermissionsSpec {
  const spec = {
    publishAllow: dice.onceIn(3) ? null : dice.many(0, 4, () => validPattern(dice)),
    publishDeny: dice.onceIn(2) ? [] : dice.many(1, 3, () => validPattern(dice)),
    subscribeDeny: dice.onceIn(2) ? [] : dice.many(1, 3, () => validPattern(dice)),
    subscribeAllow: dice.onceIn(3) ? dice.many(0, 4, () => validPattern(dice)) : null,
    responses: dice.onceIn(2) ? { max: dice.below(3), millis: dice.pick([0, 5, 1000]) } : null,
    inspected: dice.many(0, 2, () => validPattern(dice)),
    inboxes: dice.onceIn(4) ? dice.many(0, 3, () => validPattern(dice)) : null,
  };
  return { ...spec, readable: spec.inboxes };
}
