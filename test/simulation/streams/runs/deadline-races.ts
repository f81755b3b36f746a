// Defines the races of `deadline-run.ts`. In each, a client sets a deadline and then acts just as
// it falls due. Its check accepts every result that some order of the timer and the request
// explains, given the reply that the client received.

import { expect } from "bun:test";
import { headerValue } from "../../../../src/protocol/headers.ts";
import type { Received } from "../../host/simulated-client.ts";
import type { StoredMessage } from "../support/replica-comparison.ts";
import { sequenceOf, success } from "../support/workload.ts";

/** The time from a race's first request to its deadline. */
export const deadlineSeconds = 4;
const repeatSeconds = 9;

/** The client of one race. */
export interface Racer {
  /** A subject token that no other race uses. */
  readonly id: string;
  /** The wall time in milliseconds. */
  now(): number;
  /** Sends a request before the faults begin, and throws unless it succeeds. */
  prepare(subject: string, body: string | object, headers?: string): Promise<Received>;
  /** Sends a request once. Returns null if no reply arrives. */
  request(subject: string, body: string | object, headers?: string): Promise<Received | null>;
  /** Resolves within one commit time of this wall time, before or after it. */
  near(deadlineMillis: number): Promise<void>;
  /** Whether the request has been handled once, which a change of leader does not guarantee. */
  readonly keepsLeader: boolean;
}

/** The final state, after all faults are healed and all deadlines have passed. */
export interface Outcome {
  messagesOn(subject: string): readonly StoredMessage[];
  readonly consumers: readonly string[];
}

export type Check = (outcome: Outcome) => void;
type Race = (racer: Racer) => Promise<Check>;

/** The streams that the races use. */
export const racedStreams: readonly { readonly name: string; readonly [key: string]: unknown }[] = [
  { name: "TIMERS", subjects: ["timer.*", "fired.*", "other.*"], allow_msg_schedules: true },
  { name: "KEYS", subjects: ["key.*"], allow_msg_ttl: true, subject_delete_marker_ttl: 1e9 },
  { name: "JOBS", subjects: ["job.*"], allow_msg_ttl: true, retention: "workqueue" },
  { name: "DEAD", subjects: ["dead.*"] },
];

const ttlHeader = `Nats-TTL: ${deadlineSeconds}\r\n`;

function scheduleHeaders(when: number | string, target: string): string {
  const text = typeof when === "string" ? when : `@at ${new Date(when).toISOString()}`;
  return `Nats-Schedule: ${text}\r\nNats-Schedule-Target: ${target}\r\n`;
}

function deadlineOf(racer: Racer): number {
  return Math.round(racer.now()) + deadlineSeconds * 1000;
}

/** Stores a one-time schedule, and returns its sequence when it is about to fire. */
async function dueSchedule(racer: Racer, due: number = deadlineOf(racer)): Promise<number> {
  const { id } = racer;
  const reply = await racer.prepare(`timer.${id}`, "old", scheduleHeaders(due, `fired.${id}`));
  await racer.near(due);
  return sequenceOf(reply);
}

function firingsOf({ id }: Racer, outcome: Outcome, body = "old"): readonly number[] {
  const firings = outcome.messagesOn(`fired.${id}`).filter((message) => message.body === body);
  expect(firings.length, "a one-time schedule has fired twice").toBeLessThan(2);
  return firings.map(({ sequence }) => sequence);
}

function expectNoFiringAfter(racer: Racer, outcome: Outcome, sequence: number): void {
  const later = firingsOf(racer, outcome).filter((firing) => firing > sequence);
  expect(later, "a schedule has fired after its replacement").toEqual([]);
}

function headerOf({ headers }: StoredMessage, name: string): string {
  return headerValue(Buffer.from(headers, "latin1"), name) ?? "";
}

const leaveSchedule: Race = async (racer) => {
  await dueSchedule(racer);
  return (outcome) => expect(firingsOf(racer, outcome), "a schedule is lost").toHaveLength(1);
};

const repeatSchedule: Race = async (racer) => {
  const { id } = racer;
  const headers = scheduleHeaders(`@every ${repeatSeconds}s`, `fired.${id}`);
  await racer.prepare(`timer.${id}`, "", headers);
  return (outcome) => {
    const firings = outcome.messagesOn(`fired.${id}`);
    expect(firings.length, "a repeating schedule has stopped").toBeGreaterThan(1);
    let nextMillis = 0;
    for (const firing of firings) {
      const millis = Number(firing.timeNanos / 1_000_000n);
      expect(millis, "a repeating schedule has fired early").toBeGreaterThanOrEqual(nextMillis);
      nextMillis = Date.parse(headerOf(firing, "Nats-Schedule-Next"));
    }
  };
};

const postponeSchedule: Race = async (racer) => {
  const { id } = racer;
  await dueSchedule(racer);
  const headers = scheduleHeaders(deadlineOf(racer), `fired.${id}`);
  const sequence = sequenceOf(await racer.request(`timer.${id}`, "new", headers));
  return (outcome) => {
    const firings = firingsOf(racer, outcome, "new");
    if (sequence > 0) {
      expect(firings, "an acknowledged schedule has not fired").toHaveLength(1);
      expectNoFiringAfter(racer, outcome, sequence);
    } else {
      expect([...firings, ...firingsOf(racer, outcome)], "a schedule is lost").not.toBeEmpty();
    }
  };
};

const cancelSchedule: Race = async (racer) => {
  const { id } = racer;
  const headers =
    `Nats-Schedule-Next: purge\r\nNats-Scheduler: timer.${id}\r\n` +
    `Nats-Expected-Last-Subject-Sequence: ${await dueSchedule(racer)}\r\n` +
    `Nats-Expected-Last-Subject-Sequence-Subject: timer.${id}\r\n`;
  const isAcknowledged = sequenceOf(await racer.request(`other.${id}`, "", headers)) > 0;
  return (outcome) => {
    const isCancelled = isAcknowledged || outcome.messagesOn(`other.${id}`).length > 0;
    const fault = isCancelled ? "a cancelled schedule has fired" : "a schedule is lost";
    expect(firingsOf(racer, outcome), fault).toHaveLength(isCancelled ? 0 : 1);
  };
};

const overwriteSchedule: Race = async (racer) => {
  const subject = `timer.${racer.id}`;
  await dueSchedule(racer);
  const sequence = sequenceOf(await racer.request(subject, "plain"));
  return (outcome) => {
    if (sequence > 0) {
      expectNoFiringAfter(racer, outcome, sequence);
      expect(outcome.messagesOn(subject).at(-1)?.body, "a message is lost").toBe("plain");
    }
  };
};

/** A second schedule fires onto the subject of the first, just before that is due. */
const fireOntoSchedule: Race = async (racer) => {
  const { id } = racer;
  const due = deadlineOf(racer);
  await racer.prepare(`other.${id}`, "off", scheduleHeaders(due - 1, `timer.${id}`));
  await dueSchedule(racer, due);
  return (outcome) => {
    const last = outcome.messagesOn(`timer.${id}`).at(-1);
    expect(last?.body, "a message fired onto a schedule is lost").toBe("off");
    expectNoFiringAfter(racer, outcome, last?.sequence ?? 0);
  };
};

function removalCheck(racer: Racer, isRemoved: boolean, isMissed: boolean): Check {
  return (outcome) => {
    const firings = firingsOf(racer, outcome);
    if (isRemoved) {
      expect(firings, "a removed schedule has fired").toEqual([]);
    } else if (isMissed && racer.keepsLeader) {
      expect(firings, "a schedule is lost").toHaveLength(1);
    }
  };
}

const deleteSchedule: Race = async (racer) => {
  const request = { seq: await dueSchedule(racer), no_erase: true };
  const reply = await racer.request("$JS.API.STREAM.MSG.DELETE.TIMERS", request);
  return removalCheck(
    racer,
    success(reply) !== null,
    /not found|no message/.test(`${reply?.body}`),
  );
};

const purgeSchedule: Race = async (racer) => {
  await dueSchedule(racer);
  const reply = await racer.request("$JS.API.STREAM.PURGE.TIMERS", { filter: `timer.${racer.id}` });
  const { purged } = JSON.parse(success(reply) ?? "{}");
  return removalCheck(racer, purged === 1, purged === 0);
};

function reasonsOn(subject: string, outcome: Outcome): readonly string[] {
  return outcome.messagesOn(subject).map((one) => headerOf(one, "Nats-Marker-Reason") || one.body);
}

/** The key has two revisions, which expire together. */
const leaveKey: Race = async (racer) => {
  const subject = `key.${racer.id}`;
  await Promise.all(["first", "second"].map((body) => racer.prepare(subject, body, ttlHeader)));
  return (outcome) =>
    expect(reasonsOn(subject, outcome), "an expired key has no marker").toEqual(["MaxAge"]);
};

const renewKey: Race = async (racer) => {
  const subject = `key.${racer.id}`;
  const due = deadlineOf(racer);
  const sequence = sequenceOf(await racer.prepare(subject, "old", ttlHeader));
  await racer.near(due);
  const headers = `Nats-TTL: 1h\r\nNats-Expected-Last-Subject-Sequence: ${sequence}\r\n`;
  const isRenewed = sequenceOf(await racer.request(subject, "new", headers)) > 0;
  return (outcome) => {
    const allowed = isRenewed ? ["new"] : ["new", "MaxAge"];
    expect(reasonsOn(subject, outcome).join(), "a key is wrong").toBeOneOf(allowed);
  };
};

/** Creates a worker with a dead letter subject, and a job. Returns the job's sequence. */
async function expiringJob(racer: Racer): Promise<{ sequence: number; due: number }> {
  const { id } = racer;
  const config = {
    durable_name: id,
    ack_policy: "explicit",
    filter_subject: `job.${id}`,
    dead_letter_subject: `dead.${id}`,
  };
  await racer.prepare(`$JS.API.CONSUMER.CREATE.JOBS.${id}`, { stream_name: "JOBS", config });
  const due = deadlineOf(racer);
  return { sequence: sequenceOf(await racer.prepare(`job.${id}`, "job", ttlHeader)), due };
}

function jobCheck({ id }: Racer, letters: readonly number[]): Check {
  return (outcome) => {
    expect(outcome.messagesOn(`job.${id}`), "an expired job stays").toEqual([]);
    const { length } = outcome.messagesOn(`dead.${id}`);
    expect(length, "a job has the wrong number of dead letters").toBeOneOf([...letters]);
  };
}

const leaveJob: Race = async (racer) => {
  await expiringJob(racer);
  return jobCheck(racer, [1]);
};

/** An acknowledgement is also confirmed if the dead letter is already on its way. */
const acknowledgeJob: Race = async (racer) => {
  const { due } = await expiringJob(racer);
  const job = await racer.prepare(`$JS.API.CONSUMER.MSG.NEXT.JOBS.${racer.id}`, "1");
  await racer.near(due);
  const isInTime = (await racer.request(job.reply, "+ACK"))?.headers === "" && racer.now() < due;
  return jobCheck(racer, isInTime ? [0] : [0, 1]);
};

const deleteJob: Race = async (racer) => {
  const { sequence, due } = await expiringJob(racer);
  await racer.near(due);
  const reply = await racer.request("$JS.API.STREAM.MSG.DELETE.JOBS", { seq: sequence });
  return jobCheck(racer, success(reply) !== null && racer.now() < due ? [0] : [0, 1]);
};

/** A push consumer has no grace period, so its deadline is known. */
const renewConsumer: Race = async (racer) => {
  const { id } = racer;
  const subject = `$JS.API.CONSUMER.CREATE.DEAD.${id}`;
  const request = (action: string, seconds: number): object => ({
    stream_name: "DEAD",
    action,
    config: {
      durable_name: id,
      deliver_subject: `unused.${id}`,
      inactive_threshold: seconds * 1e9,
    },
  });
  const due = deadlineOf(racer);
  await racer.prepare(subject, request("create", deadlineSeconds));
  await racer.near(due);
  const isRenewed = success(await racer.request(subject, request("update", 3600))) !== null;
  return ({ consumers }) => {
    if (isRenewed) {
      expect(consumers, "a renewed consumer is deleted").toContain(id);
    }
  };
};

export const races: Readonly<Record<string, Race>> = {
  leaveSchedule,
  repeatSchedule,
  postponeSchedule,
  cancelSchedule,
  overwriteSchedule,
  fireOntoSchedule,
  deleteSchedule,
  purgeSchedule,
  leaveKey,
  renewKey,
  leaveJob,
  acknowledgeJob,
  deleteJob,
  renewConsumer,
};
