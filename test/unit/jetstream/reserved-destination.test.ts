// Tests that a destination configured by a user can never be a subject on which the server itself
// acts.

import { expect, test } from "bun:test";
import type { ConsumerConfig } from "../../../src/jetstream/consumer/config/consumer-config.ts";
import { isReservedDestination } from "../../../src/jetstream/reserved-destination.ts";
import { seconds } from "./consumer/consumer-rig.ts";
import { EngineRig } from "./engine-rig.ts";

const deleteVictim = "$JS.API.STREAM.DELETE.V";
const letterKey = "midge.dead_letter.subject";
const push = { ackPolicy: "none", maxAckPending: 0 } as const;

/** A stream S with one empty message, a stream V, and a listener on the subject that deletes V. */
class Rig extends EngineRig {
  readonly deletions = this.heard(deleteVictim);

  constructor() {
    super();
    this.start().turn();
    this.create({});
    this.create({ name: "V", subjects: ["v"] });
    this.publish("s.1");
  }

  publish(subject: string, body = "", reply = ""): void {
    this.client().publish(subject, body, { reply });
    this.time.advance(100);
  }

  /** Returns the error code, or 0 on success. */
  ask(request: string, body: object): number {
    const answers = this.heard("answer");
    this.publish(`$JS.API.${request}`, JSON.stringify(body), "answer");
    return JSON.parse(new TextDecoder().decode(answers[0]?.body)).error?.err_code ?? 0;
  }

  askConsumer(config: object): number {
    const whole = { durable_name: "C", ack_policy: "none", ...config };
    return this.ask("CONSUMER.CREATE.S.C", { stream_name: "S", config: whole });
  }

  /**
   * Creates a consumer as if it were recovered from disk, without the validation of an API request.
   */
  async store(config: Partial<ConsumerConfig>): Promise<void> {
    expect(this.addConsumer("S", config).failure).toBeNull();
    this.log.lines.length = 0;
    await this.restart();
  }

  get warnings(): readonly string[] {
    return this.log.lines.filter((line) => line.includes("reserved by the server"));
  }
}

test.each([
  ...["$JS.API", "$JS.API.INFO", "$JS.hub.API", "$JS.hub.API.INFO", "$JS.ACK.S.C.1.1.1.1.1"],
  ...["$JS.FC.x", "$JS.SNAPSHOT.ACK.x", "$JS.EVENT.ADVISORY.x", "_R_.x", "_GR_.a.b.c", "$GR.x"],
])("%s is reserved", (subject) => {
  expect(isReservedDestination(subject)).toBe(true);
});

test.each(["", "$JS.M.x", "$JS.S.x", "$JS.APIS.x", "$JS.ACKS", "$JS.a.b.API", "JS.API.x", "_R_"])(
  "'%s' is not reserved",
  (subject) => {
    expect(isReservedDestination(subject)).toBe(false);
  },
);

test("a consumer cannot be created or updated to deliver to a reserved subject", () => {
  const rig = new Rig();
  expect(rig.askConsumer({ deliver_subject: deleteVictim })).toBe(10112);
  expect(rig.askConsumer({ deliver_subject: "to" })).toBe(0);
  expect(rig.askConsumer({ deliver_subject: deleteVictim })).toBe(10112);
  expect(rig.deletions).toEqual([]);
});

test("a stored consumer with a reserved deliver subject delivers nothing, is logged once, and can be updated", async () => {
  const rig = new Rig();
  const times = { idleHeartbeatNanos: seconds(1), inactiveThresholdNanos: seconds(2) };
  await rig.store({ ...push, ...times, deliverSubject: deleteVictim });
  rig.time.advance(10_000);
  expect(rig.deletions).toEqual([]);
  expect(rig.warnings).toHaveLength(1);
  const heard = rig.heard("to");
  expect(rig.addConsumer("S", { ...push, ...times, deliverSubject: "to" }, "update")).toMatchObject(
    { isDone: true, failure: null },
  );
  rig.time.advance(100);
  expect(heard).toHaveLength(1);
});

test.each([deleteVictim, "_R_.x", "a b", "a\r\nb"])("a snapshot is not sent to %p", (subject) => {
  expect(new Rig().ask("STREAM.SNAPSHOT.S", { deliver_subject: subject })).toBe(10015);
});

test.each([
  ["r.>", "$JS.API.STREAM.DELETE.>", "r.V"],
  ["r.*.*", "{{wildcard(1)}}.API.STREAM.DELETE.{{wildcard(2)}}", "r.$JS.V"],
  ["r.*.*", "$JS.{{wildcard(1)}}.STREAM.DELETE.{{wildcard(2)}}", "r.API.V"],
])(
  "a message to be republished from %s to %s is only stored, and one warning is logged",
  (src, dest, subject) => {
    const rig = new Rig();
    const republish = { src, dest, headersOnly: false };
    expect(rig.create({ name: "R", subjects: ["r.*", "r.*.*"], republish }).failure).toBeNull();
    rig.publish(subject);
    rig.publish(subject);
    expect(rig.stream("R").access.store.state.messages).toBe(2);
    expect(rig.deletions).toEqual([]);
    expect(rig.warnings).toHaveLength(1);
  },
);

test("a reserved dead letter subject is rejected, even if a stream captures it", () => {
  const rig = new Rig();
  rig.create({ name: "E", subjects: ["$JS.EVENT.>"] });
  const metadata = { [letterKey]: "$JS.EVENT.x" };
  expect(rig.askConsumer({ ack_policy: "explicit", metadata })).toBe(10094);
});

test("a stored consumer's dead letters wait until its reserved subject is changed", async () => {
  const rig = new Rig();
  rig.create({ name: "E", subjects: ["$JS.EVENT.x", "dead"] });
  await rig.store({ metadata: { [letterKey]: "$JS.EVENT.x" } });
  const given = rig.heard("given");
  rig.publish("$JS.API.CONSUMER.MSG.NEXT.S.C", "1", "given");
  rig.publish(given[0]?.reply ?? "", "+TERM");
  rig.time.advance(120_000);
  expect(rig.stream("E").access.store.state.messages).toBe(0);
  expect(rig.warnings).toHaveLength(1);
  rig.addConsumer("S", { metadata: { [letterKey]: "dead" } }, "update");
  rig.time.advance(100);
  expect(rig.stream("E").access.store.state.messages).toBe(1);
});

test.each([
  ["$JS.ACK.S.C", "O"],
  ["_R_", "O"],
  ["other", "O x"],
])("a mirror sends no request under the prefix %s for %p, even when it is deleted", (api, name) => {
  const rig = new Rig();
  const heard = rig.heard(`${api}.>`);
  expect(rig.ask("STREAM.CREATE.M", { name: "M", mirror: { name, external: { api } } })).toBe(0);
  rig.time.advance(120_000);
  rig.remove("M");
  rig.time.advance(100);
  expect(heard).toEqual([]);
  expect(rig.warnings).toHaveLength(1);
});

test("a mirror is given no consumer under a reserved deliver prefix", () => {
  const rig = new Rig();
  const heard = rig.heard("$JS.EVENT.M.>");
  const mirror = { name: "S", external: { api: "", deliver: "$JS.EVENT" } };
  expect(rig.ask("STREAM.CREATE.M", { name: "M", mirror })).toBe(0);
  rig.time.advance(1000);
  expect(heard).toEqual([]);
  expect(rig.log.lines.join("\n")).toContain("invalid push consumer deliver subject");
});
