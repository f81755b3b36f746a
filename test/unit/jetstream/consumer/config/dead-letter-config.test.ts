// Tests which dead-letter subjects a consumer may be configured with.

import { expect, test } from "bun:test";
import { decodeConsumerRequest } from "../../../../../src/jetstream/consumer/config/consumer-config-json.ts";
import {
  checkDeadLetters,
  deadLetterSubjectOf,
} from "../../../../../src/jetstream/consumer/config/dead-letter-config.ts";
import { plainConfig } from "../../stream/stream-rig.ts";
import { askedConfig } from "../consumer-rig.ts";

const own = { ...plainConfig, subjects: ["orders.>"] };
const streams = [own, { ...plainConfig, name: "DEAD", subjects: ["dead.*"] }];

function refusal(subject: string, config: Partial<typeof askedConfig> = {}): string | null {
  const metadata = { "midge.dead_letter.subject": subject };
  const fault = checkDeadLetters({ ...askedConfig, metadata, ...config }, own, streams);
  return fault === null ? null : fault.description.replace("consumer dead letter subject ", "");
}

test("a subject that a stream captures is accepted, even in the consumer's own stream if its filter excludes it", () => {
  expect(refusal("dead.orders")).toBeNull();
  expect(refusal("orders.dead", { filterSubject: "orders.new" })).toBeNull();
  expect(refusal("")).toBeNull();
});

test.each([
  ["dead.>", {}, "must be a valid subject without wildcards"],
  ["dead..x", {}, "must be a valid subject without wildcards"],
  ["nowhere", {}, "is not covered by any stream of the account"],
  ["orders.dead", {}, "forms a cycle: the consumer would receive its own dead letters"],
  [
    "orders.dead",
    { filterSubjects: ["orders.a", "orders.*"] },
    "forms a cycle: the consumer would receive its own dead letters",
  ],
  ["dead.orders", { ackPolicy: "none" }, "requires ack policy explicit or all"],
] as const)("%s is refused", (subject, config, why) => {
  expect(refusal(subject, config)).toBe(why);
});

test("a stream that sources from the dead letter stream is rejected as a cycle", () => {
  const metadata = { "midge.dead_letter.subject": "dead.orders" };
  const origin = {
    name: "DEAD",
    optStartSequence: 0n,
    optStartTimeNanos: null,
    subjectTransforms: [],
    external: null,
    consumer: null,
  };
  const checked = (filterSubject: string, wanted = ""): string | undefined => {
    const taking = { ...own, sources: [{ ...origin, filterSubject }] };
    const config = { ...askedConfig, metadata, filterSubject: wanted };
    return checkDeadLetters(config, taking, streams)?.description;
  };
  expect(checked("")).toContain("forms a cycle");
  expect(checked("dead.*")).toContain("forms a cycle");
  expect(checked("dead.others")).toBeUndefined();
  expect(checked("", "orders.new")).toBeUndefined();
});

test("the request's dead_letter_subject is stored in the metadata", () => {
  const config = { durable_name: "C", dead_letter_subject: "dead.orders", metadata: { a: "b" } };
  const text = JSON.stringify({ stream_name: "S", config });
  const decoded = decodeConsumerRequest(text, { isStrict: true });
  expect(decoded.ok && decoded.value.config.metadata).toEqual({
    a: "b",
    "midge.dead_letter.subject": "dead.orders",
  });
  expect(decoded.ok && deadLetterSubjectOf(decoded.value.config)).toBe("dead.orders");
});
