// Tests which settings for ordering per key and fairness are rejected, and with what reason.

import { expect, test } from "bun:test";
import type { ConsumerConfig } from "../../../../../src/jetstream/consumer/config/consumer-config.ts";
import { checkConsumerUpdate } from "../../../../../src/jetstream/consumer/config/consumer-config-check.ts";
import {
  checkKeyOrder,
  keyOrderOf,
  keyOrderWarning,
} from "../../../../../src/jetstream/consumer/config/key-order-config.ts";
import { askedConfig } from "../consumer-rig.ts";

function ordered(key: string, more: Record<string, string> = {}): ConsumerConfig {
  return { ...askedConfig, metadata: { "midge.order.key": key, ...more } };
}

test.each<[ConsumerConfig, string]>([
  [{ ...ordered("subject"), ackPolicy: "none" }, "requires ack policy explicit"],
  [{ ...ordered("subject"), ackPolicy: "all" }, "requires ack policy explicit"],
  [{ ...ordered("subject"), sourcing: true }, "mirror or source"],
  [ordered("subject", { "midge.order.kye": "x" }), 'unknown metadata key "midge.order.kye"'],
  [ordered("subject", { "midge.order.on_failure": "stop" }), "must be continue or block"],
  [{ ...askedConfig, metadata: { "midge.order.on_failure": "block" } }, "requires midge.order.key"],
  [ordered(""), "must be subject, tokens"],
  [ordered("Subject"), "must be subject, tokens"],
  [ordered("header:"), "must name a header"],
  [ordered("header:A B"), "must name a header"],
  [ordered("tokens:"), "token positions"],
  [ordered("tokens:0"), "token positions"],
  [ordered("tokens:2,2"), "token positions"],
  [ordered("tokens:1,256"), "token positions"],
])("invalid settings %# are rejected and not in force", (config, reason) => {
  expect(checkKeyOrder(config)?.description).toContain(reason);
  expect(keyOrderOf(config)).toBeNull();
});

test("an update may change on_failure, but may not add, remove or change the key", () => {
  const refusalOf = (old: ConsumerConfig, next: ConsumerConfig): string | undefined =>
    checkConsumerUpdate(old, next, false)?.description;
  const blocking = ordered("tokens:3,2", { "midge.order.on_failure": "block" });
  expect(refusalOf(ordered("tokens:2,3"), blocking)).toBeUndefined();
  expect([
    refusalOf(ordered("tokens:2"), blocking),
    refusalOf(askedConfig, blocking),
    refusalOf(blocking, askedConfig),
  ]).toEqual(Array(3).fill("midge.order.key can not be updated"));
});

function fair(key: string, max = "", more: Record<string, string> = {}): ConsumerConfig {
  const metadata = { "midge.fair.key": key, "midge.fair.max_in_flight": max, ...more };
  return { ...askedConfig, metadata };
}

test.each<[ConsumerConfig, string]>([
  [fair("tenant"), "midge.fair.key must be subject, tokens"],
  [fair("", "2"), "requires midge.fair.key"],
  [fair("subject", "0"), "whole number from 1"],
  [fair("subject", "1.5"), "whole number from 1"],
  [{ ...fair("subject"), ackPolicy: "all" }, "requires ack policy explicit"],
  [{ ...fair("subject"), sourcing: true }, "mirror or source"],
  [fair("subject", "", { "midge.order.key": "tokens:2" }), "must name the same key"],
  [fair("subject", "2", { "midge.order.key": "subject" }), "can not be set"],
])("invalid fairness %# is rejected, and leaves ordering in force", (config, reason) => {
  expect(checkKeyOrder(config)?.description).toContain(reason);
  expect(keyOrderWarning(config)).toStartWith("delivers without fairness");
  const isOrdered = config.metadata?.["midge.order.key"] !== undefined;
  expect(keyOrderOf(config)).toEqual(
    isOrdered ? expect.objectContaining({ isStrict: true, isFair: false }) : null,
  );
});

test("an update may add, change and remove fairness, also of an ordered consumer", () => {
  const bySubject = { "midge.order.key": "subject" };
  for (const configs of [
    [askedConfig, fair("subject"), fair("header:A", "3"), fair("")],
    [ordered("subject"), fair("subject", "", bySubject)],
  ]) {
    for (const old of configs) {
      const refusals = configs.map(
        (next) => checkKeyOrder(next) ?? checkConsumerUpdate(old, next, false),
      );
      expect(refusals.filter(Boolean)).toEqual([]);
    }
  }
});
