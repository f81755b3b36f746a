// Tests that a job is not lost on its way into an interest stream that has no consumer for it,
// whether a mirror, a source or a dead letter takes it there.

import { describe, expect, setDefaultTimeout, test } from "bun:test";
import { CopySites } from "../support/copy-sites.ts";

setDefaultTimeout(120_000);

const origin = { name: "S" };

async function putConsumer(
  sites: CopySites,
  stream: string,
  name: string,
  more = {},
): Promise<void> {
  const config = { durable_name: name, ack_policy: "explicit", ...more };
  await sites.api(`CONSUMER.CREATE.${stream}.${name}`, { stream_name: stream, config });
}

/** The numbers of messages in these streams. */
async function stored(sites: CopySites, ...names: string[]): Promise<number[]> {
  const counts: number[] = [];
  for (const name of names) {
    const { state } = await sites.api(`STREAM.INFO.${name}`);
    counts.push((state as { messages: number }).messages);
  }
  return counts;
}

/** Restarts all servers, and then changes the leader of each replicated stream. */
async function disturb(sites: CopySites, replicas: number, ...names: string[]): Promise<void> {
  await sites.restartHub();
  for (const name of replicas > 1 ? names : []) {
    await sites.api(`STREAM.LEADER.STEPDOWN.${name}`);
  }
  await sites.settle();
}

describe.each([1, 3])("an interest stream without a consumer (R%d)", (replicas) => {
  test.each([
    ["sources", "workqueue", { sources: [origin] }],
    ["mirrors", "workqueue", { mirror: origin }],
    ["sources", "interest", { sources: [origin] }],
  ])("that %s a stream with %s retention leaves the messages there", async (_, retention, copy) => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects: ["s.>"], retention });
    await sites.create("FAN", { ...copy, retention: "interest" });
    await sites.write(20, "a", 0, 3000);
    await disturb(sites, replicas, "S", "FAN");
    expect(await stored(sites, "S", "FAN")).toEqual([20, 0]);
    await putConsumer(sites, "FAN", "C");
    await sites.run(4000);
    expect(await stored(sites, "S", "FAN")).toEqual([0, 20]);
  });

  test("for one subject waits at that subject's first job, and says why", async () => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects: ["s.>"], retention: "workqueue" });
    const subject_transform = { src: "s.*", dest: "t.{{wildcard(1)}}" };
    await sites.create("FAN", { sources: [origin], retention: "interest", subject_transform });
    await putConsumer(sites, "FAN", "A", { filter_subject: "t.a" });
    await sites.write(4, "ab", 0, 13_000);
    const description = "interest stream FAN has no consumer for subject t.b";
    expect(await sites.api("STREAM.INFO.FAN")).toMatchObject({
      sources: [{ error: { description } }],
    });
    await putConsumer(sites, "FAN", "B", { filter_subject: "t.b" });
    await sites.run(4000);
    expect(await stored(sites, "S", "FAN")).toEqual([0, 4]);
  });

  test.each([
    ["sources", { sources: [origin] }],
    ["mirrors", { mirror: origin }],
  ])("for one subject that %s an interest stream copies the other subjects", async (_, copy) => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects: ["s.>"], retention: "interest" });
    await sites.create("FAN", { ...copy, retention: "interest" });
    await putConsumer(sites, "FAN", "A", { filter_subject: "s.a" });
    await sites.write(6, "ab", 0, 3000);
    expect(await stored(sites, "S", "FAN")).toEqual([0, 3]);
    await disturb(sites, replicas, "S", "FAN");
    await sites.write(6, "ab", 0, 3000);
    expect(await stored(sites, "S", "FAN")).toEqual([0, 6]);
  });

  test("still passes the messages of an origin that keeps them", async () => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects: ["s.>"] });
    await sites.create("FAN", { sources: [origin], retention: "interest" });
    await sites.write(3, "a", 0, 3000);
    expect(await sites.api("STREAM.INFO.FAN")).toMatchObject({
      state: { messages: 0, last_seq: 3 },
    });
  });

  test("takes no dead letter until it has one", async () => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects: ["s.>"], retention: "workqueue" });
    await sites.create("DEAD", { subjects: ["dead.>"], retention: "interest" });
    await putConsumer(sites, "DEAD", "OTHER", { filter_subject: "dead.other" });
    const client = sites.client(0, "a");
    await sites.run(20);
    client.subscribe("push", ({ reply }) => client.publish(reply, "+TERM"));
    const metadata = { "midge.dead_letter.subject": "dead.s" };
    await putConsumer(sites, "S", "W", { deliver_subject: "push", metadata });
    await sites.write(2);
    expect(sites.log).toContain("interest stream DEAD has no consumer for subject dead.s");
    await disturb(sites, replicas, "S", "DEAD");
    expect(await stored(sites, "S", "DEAD")).toEqual([2, 0]);
    await putConsumer(sites, "DEAD", "C");
    await sites.run(60_000);
    expect(await stored(sites, "S", "DEAD")).toEqual([0, 2]);
  });
});
