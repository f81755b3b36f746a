// Makes a deployment write the files that an ordinary workload does not leave behind, and checks
// their content after an upgrade. docs/internals/storage.md describes each of them.

import { expect } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { type Deployment, hubs } from "./renaming/deployment.ts";
import { eventually, field, type Probe } from "./renaming/probe.ts";

/** An object's index has the short form from 256 subjects on. */
const tieredSubjects = 260;
/** Enough unreplicated streams for one server to share their syncs in the redo log. */
const busyStreams: readonly string[] = Array.from({ length: 12 }, (_, at) => `BUSY${at}`);
const tiered = { "midge.tier.local_bytes": "1" };

function filesMatching(deployment: Deployment, pattern: string): readonly string[] {
  const options = { cwd: deployment.directory, dot: true, absolute: true };
  return [...new Bun.Glob(`**/${pattern}`).scanSync(options)];
}

function untilWritten(deployment: Deployment, pattern: string): Promise<string> {
  return eventually(`a file ${pattern}`, () => filesMatching(deployment, pattern)[0]);
}

async function addStream(client: Probe, name: string, more: object = {}): Promise<void> {
  await client.api(`STREAM.CREATE.${name}`, { name, subjects: [`${name}.*`], ...more });
}

async function addConsumer(client: Probe, stream: string, more: object = {}): Promise<void> {
  const config = { durable_name: "C", ack_policy: "explicit", ack_wait: 1e9, ...more };
  await client.api(`CONSUMER.CREATE.${stream}.C`, { stream_name: stream, config });
}

/** Damages the second of three messages while the servers are stopped. */
async function loseMessage(deployment: Deployment): Promise<void> {
  const client = await deployment.client(0);
  await addStream(client, "LOST");
  for (const body of ["1", "x".repeat(2000), "3"]) {
    await client.request("LOST.a", body);
  }
  await Promise.all(hubs.map((at) => deployment.servers[at]?.[Symbol.asyncDispose]()));
  const segment = await untilWritten(deployment, "LOST/messages/*.log");
  const bytes = readFileSync(segment);
  writeFileSync(segment, bytes.fill(0xff, 1000, 1010));
  await Promise.all(hubs.map((at) => deployment.start(at)));
  await untilWritten(deployment, "LOST/messages/lost");
}

/** The servers must be stopped right afterwards, while they still have their redo logs. */
export async function createFormats(deployment: Deployment): Promise<void> {
  await loseMessage(deployment);
  const client = await deployment.client(0);
  await addStream(client, "TIERED", { metadata: tiered, compression: "s2" });
  const subjects = Array.from({ length: tieredSubjects }, (_, at) => `TIERED.${at + 1}`);
  await Promise.all(subjects.map((subject) => client.request(subject, subject)));
  await untilWritten(deployment, "TIERED/messages/tier/*.subjects");

  await addStream(client, "MEMORY", { storage: "memory" });
  await addConsumer(client, "MEMORY");
  await addStream(client, "ORDERED");
  await addConsumer(client, "ORDERED", { metadata: { "midge.order.key": "subject" } });
  for (const [at, key] of [..."aaba"].entries()) {
    await client.request(`ORDERED.${key}`, `${key}${at + 1}`);
  }
  await client.request("$JS.API.CONSUMER.MSG.NEXT.ORDERED.C", "1");
  const other = await client.request("$JS.API.CONSUMER.MSG.NEXT.ORDERED.C", "1");
  await client.request(other.reply ?? "");

  await addStream(client, "PULLED", { num_replicas: 3 });
  await addConsumer(client, "PULLED");
  client.collect("worker");
  const pull = JSON.stringify({ batch: 1, expires: 3600e9 });
  client.connection.publish("$JS.API.CONSUMER.MSG.NEXT.PULLED.C", pull, { reply: "worker" });
  await untilWritten(deployment, "pull-checkpoint");

  await addStream(client, "DELETED", { metadata: tiered });
  await client.request("DELETED.a", "1");
  await untilWritten(deployment, "DELETED/messages/tier/*.index");
  deployment.bucket.intercept = (): Response => new Response("", { status: 503 });
  await client.api("STREAM.DELETE.DELETED");
  await untilWritten(deployment, ".deletions");

  for (const name of busyStreams) {
    await addStream(client, name);
  }
  for (const body of ["1", "2", "3"]) {
    await Promise.all(busyStreams.map((name) => client.request(`${name}.a`, body)));
  }
  await untilWritten(deployment, ".redo.*");
}

export async function expectFormats(deployment: Deployment): Promise<void> {
  const client = await deployment.client(0);
  const stateOf = async (name: string): Promise<unknown> =>
    field(await client.api(`STREAM.INFO.${name}`), "state");
  expect(await stateOf("LOST")).toMatchObject({ messages: 2, lost: { msgs: [2] } });
  for (const name of busyStreams) {
    expect(await stateOf(name)).toMatchObject({ messages: 3 });
  }
  expect(await stateOf("TIERED")).toMatchObject({ num_subjects: tieredSubjects });
  const stored = await client.api("STREAM.MSG.GET.TIERED", { last_by_subj: "TIERED.7" });
  expect(field(stored, "message.data")).toBe(btoa("TIERED.7"));
  expect(await client.api("CONSUMER.INFO.MEMORY.C")).toMatchObject({ name: "C" });
  for (const body of ["a1", "a2", "a4"]) {
    const job = await client.request("$JS.API.CONSUMER.MSG.NEXT.ORDERED.C", "1");
    expect(job.string()).toBe(body);
    await client.request(job.reply ?? "");
  }
  await client.request("PULLED.a", "1");
  expect((await client.request("$JS.API.CONSUMER.MSG.NEXT.PULLED.C", "1")).string()).toBe("1");
}
