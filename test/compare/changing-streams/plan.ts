// Draws a large stream and a few steps from a seed. A step is an operation, a change that continues
// meanwhile, and sometimes a failure. The changes affect only the stream's first messages, on
// `s.*.old`, so that results do not depend on timing.

import { SimulatedRandom } from "../../simulation/host/simulated-random.ts";
import type { Publish } from "./deployment.ts";

/** The cost of these depends most on the stream's size, so the few large streams get only them. */
const scanNames = ["rare consumer", "rare source", "watch", "idle backlog", "ack all"] as const;
const otherNames = ["purge", "counts", "duplicates", "expiry"] as const;
export type OperationName = (typeof scanNames | typeof otherNames)[number];
const operationNames: readonly OperationName[] = [...scanNames, ...otherNames];

export interface Step {
  readonly operation: OperationName;
  readonly change: "max age" | "head purges" | "key purges" | "rollups";
  readonly failure: "step-down" | "kill leader" | "kill all" | null;
  /** Selects the operation's arguments. */
  readonly variant: number;
}

export interface Plan {
  readonly replicas: number;
  readonly storage: "file" | "memory";
  readonly retention: "limits" | "interest";
  readonly messages: number;
  readonly keys: number;
  readonly hasIds: boolean;
  readonly steps: readonly Step[];
}

export const largeMessages = 250_000;
/**
 * Each step has this many old keys with this many messages each, and its change removes one key at
 * a time.
 */
export const oldKeys = 200;
export const revisions = 20;
export const oldMessages: number = oldKeys * revisions;

export function planOf(seed: number): Plan {
  const random = new SimulatedRandom(seed);
  // Large streams and clusters take several times as long, so each gets one seed in ten.
  const isLarge = seed % 10 === 0;
  const replicas = seed % 10 === 5 ? 3 : 1;
  const storage = random.isOne(5) ? "memory" : "file";
  // With the old messages, every stream exceeds the thresholds of 32,768 and 65,536 messages that
  // the store and the duplicate window have.
  const messages = isLarge ? largeMessages : 56_000;
  const failures: Step["failure"][] =
    replicas > 1 ? [null, "step-down", "kill leader"] : [null, null, null, null];
  failures.push(storage === "file" ? "kill all" : null);
  const steps = [0, 1, 2].map((at): Step => {
    const change =
      at === 0 && random.isOne(3)
        ? "max age"
        : random.pick(["head purges", "key purges", "rollups"] as const);
    // During a failure, `max_age` could not be lifted before it reaches the other messages.
    const failure = change === "max age" ? null : random.pick(failures);
    return {
      operation: random.pick(isLarge ? scanNames : operationNames),
      change,
      failure,
      variant: random.below(1000),
    };
  });
  const acks = steps.some(({ operation }) => operation === "ack all");
  const retention = random.below(4) < (acks ? 3 : 1) ? "interest" : "limits";
  // With several messages per key, a count uses the subject tree, and leaves the search for the
  // first match to the delivery.
  const largeKeys = steps.some(({ operation }) => operation === "rare consumer")
    ? 40_000
    : messages;
  const keys = isLarge ? largeKeys : random.pick([50, 5000, messages]);
  return {
    replicas,
    storage,
    retention,
    messages,
    keys,
    hasIds: !isLarge && random.isOne(3),
    steps,
  };
}

export function configOf({ replicas, storage, retention }: Plan): object {
  return {
    name: "S",
    subjects: ["s.>"],
    num_replicas: replicas,
    storage,
    retention,
    allow_rollup_hdrs: true,
    duplicate_window: 3600e9,
  };
}

export function keyOf(number: number): string {
  return (Math.imul(number, 0x9e3779b1) >>> 0).toString(16);
}

/**
 * One message in 16 is on `s.*.b`, and the others are on `s.*.a`, except for a few on `s.*.unread`,
 * which no consumer wants.
 */
export function messageOf({ keys, hasIds }: Plan, at: number): Publish {
  const kind = at % 10_000 === 1000 ? "unread" : at % 16 === 5 ? "b" : "a";
  const headers = hasIds || at % 1000 === 0 ? `Nats-Msg-Id: ${at}\r\n` : "";
  return { subject: `s.${keyOf(at % keys)}.${kind}`, headers, body: `message ${at}`.padEnd(40) };
}
