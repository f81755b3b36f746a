// Tests mirrors and sources whose origin is restored, rebuilt or reset, and sources that are
// edited. Each message must reach each copy's worker once, unless no evidence of the history is
// left.

import { describe, expect, setDefaultTimeout, test } from "bun:test";
import { extensionKeys } from "../../../../src/formats/extension-keys.ts";
import { ip } from "../../cluster/configured-servers.ts";
import { CopySites, edge, range } from "../support/copy-sites.ts";

setDefaultTimeout(120_000);

const subjects = ["s.>"];
const origin = { name: "S" };
const inDomain = (domain: string): object => ({
  ...origin,
  external: { api: `$JS.${domain}.API` },
});
const withKeys = (keys: string): object => ({
  ...origin,
  subject_transforms: [...keys].map((key) => ({ src: `s.${key}` })),
});

async function copied(replicas: number, settings: object = {}): Promise<CopySites> {
  const sites = await CopySites.of(replicas);
  await sites.create("S", { subjects, ...settings });
  await sites.createCopies(origin);
  return sites;
}

async function queued(replicas: number, source: object): Promise<CopySites> {
  const sites = await CopySites.of(replicas);
  await sites.create("S", { subjects });
  await sites.createWorked("Q", { retention: "workqueue", subjects: ["q"], sources: [source] });
  return sites;
}

describe.each([1, 3])("a changed origin (R%d)", (replicas) => {
  test("a restore repeats nothing, even if the last copied message was deleted", async () => {
    const sites = await copied(replicas);
    await sites.write(50);
    await sites.restore(await sites.backUp());
    await sites.write(2);
    await sites.expectJobs();
    await sites.api("STREAM.MSG.DELETE.S", { seq: 52 });
    await sites.restore(await sites.backUp());
    await sites.restartHub();
    await sites.write(2);
    await sites.expectJobs();
    expect(sites.sequencesOf("M")).toEqual(range(1, 54));
    expect(await sites.diagnosed(/origin/)).toEqual([]);
  });

  test("after an older backup, shifted mirrors are reported and serve no gets for the origin", async () => {
    const sites = await copied(replicas, { allow_direct: true });
    await sites.write(100);
    const backup = await sites.backUp();
    await sites.write(100);
    await sites.restore(backup);
    await sites.write(3);
    await sites.expectJobs();
    expect(await sites.diagnosed(/sequences differ .* by 100,/)).toEqual(["M", "MQ"]);
    expect(await sites.diagnosed(/repeated/)).toEqual([]);
    for (const at of range(1, 12)) {
      const body: unknown = await sites.request(at % replicas, "$JS.API.DIRECT.GET.S", {
        seq: 101,
      });
      expect(body).toBe(201);
    }
  });

  test("an origin that is rebuilt as a mirror is awaited while it is still empty", async () => {
    const sites = await copied(replicas);
    await sites.create("STANDBY", { mirror: origin });
    await sites.write(3);
    await sites.api("STREAM.DELETE.S");
    await sites.edit("STANDBY", { mirror: null, subjects });
    await sites.write(1);
    await sites.create("S", { mirror: { name: "RELAY" } });
    await sites.settle();
    await sites.create("RELAY", { mirror: { name: "STANDBY" } });
    await sites.settle();
    await sites.api("STREAM.DELETE.STANDBY");
    await sites.edit("S", { mirror: null, subjects });
    await sites.write(1);
    await sites.expectJobs();
    expect(sites.sequencesOf("M")).toEqual(range(1, 5));
  });

  test("a new origin is read whole, the old one is still recognized, and first_seq is kept", async () => {
    const sites = await copied(replicas);
    await sites.write(3);
    const backup = await sites.backUp();
    await sites.api("STREAM.DELETE.S");
    await sites.create("S", { subjects });
    await sites.write(5);
    await sites.expectJobs();
    await sites.restore(backup);
    await sites.write(1);
    await sites.expectJobs();
    await sites.api("STREAM.DELETE.S");
    await sites.create("S", { subjects, first_seq: 100 });
    await sites.write(1);
    await sites.expectJobs();
    expect(sites.sequencesOf("M")).toEqual([...range(1, 9), 100]);
    expect(await sites.diagnosed(/origin/)).toEqual([]);
  });

  test("a restored work queue does not deliver the jobs that were copied after its backup", async () => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects, retention: "workqueue" });
    // More jobs than a consumer may have unacknowledged.
    await sites.write(replicas === 1 ? 3000 : 40);
    const backup = await sites.backUp();
    await sites.createWorked("Q", { retention: "workqueue", sources: [origin] });
    await sites.write(5);
    await sites.restore(backup);
    await sites.write(2);
    await sites.expectJobs();
    expect(await sites.api("STREAM.INFO.S")).toMatchObject({ state: { messages: 0 } });
  });

  test("without evidence, messages are repeated, and the log and the doctor say so", async () => {
    const sites = await queued(replicas, origin);
    await sites.write(9);
    await sites.write(20);
    const backup = await sites.backUp();
    await sites.write(600);
    await sites.restore(backup);
    await sites.api("STREAM.PURGE.S", { seq: 20 });
    await sites.api("STREAM.MSG.DELETE.S", { seq: 29 });
    await sites.expectJobs([...range(1, 629), ...range(20, 28)]);
    expect(sites.log).toContain("there is no evidence");
    await sites.restartHub();
    expect(await sites.diagnosed(/may have repeated/)).toEqual(["Q"]);
  });

  test.each([
    ["limits", 2, 0],
    ["limits", 9, -3_600_000],
    ["interest", 2, -3_600_000],
    ["interest", 9, 0],
  ])(
    "a reset edge with %s retention loses none of %d readings (clock %d ms)",
    async (retention, count, skew) => {
      const sites = await CopySites.of(replicas);
      await sites.startEdge();
      await sites.create("S", { subjects, retention }, edge);
      // It keeps the messages of an interest stream, whose image lacks the consumers of the copies.
      const config = { durable_name: "D", ack_policy: "explicit" };
      await sites.api("CONSUMER.CREATE.S.D", { stream_name: "S", config }, edge);
      await sites.write(3, "a", edge);
      const machine = sites.simulation.machine(ip(edge));
      const image = structuredClone(machine.disk.files());
      await sites.createCopies(inDomain("edge"));
      await sites.write(5, "a", edge);
      sites.attach(edge, image);
      machine.wallOffsetMillis = skew;
      await sites.startEdge("edge", false);
      await sites.write(count, "a", edge);
      sites.kill(edge);
      machine.wallOffsetMillis = 0;
      await sites.startEdge();
      await sites.expectJobs();
    },
  );
});

describe.each([1, 3])("an edited source (R%d)", (replicas) => {
  test("copied subjects keep their position, and new subjects get their history", async () => {
    const sites = await queued(replicas, withKeys("aé"));
    await sites.write(3, "aéc");
    await sites.edit("Q", { sources: [withKeys("éa")] });
    await sites.write(3, "aéc");
    await sites.expectJobs([1, 2, 4, 5]);
    await sites.edit("Q", { sources: [withKeys("ac")] });
    await sites.write(3, "aéc");
    await sites.restartHub();
    await sites.edit("Q", { sources: [origin] });
    await sites.expectJobs([1, 2, 4, 5, 3, 6, 7, 9, 8]);
    await sites.edit("Q", { sources: [withKeys("aé"), withKeys("c")] });
    await sites.write(1, "c");
    await sites.expectJobs([1, 2, 4, 5, 3, 6, 7, 9, 8, 10]);
    expect(await sites.diagnosed(/origin/)).toEqual([]);
  });

  test("a bucket does not get a purged key back, even if it restarts while it reads a new key", async () => {
    const sites = await CopySites.of(replicas);
    const sourceOf = (keys: string): object => ({
      ...origin,
      subject_transforms: [...keys].map((key) => ({ src: `s.${key}`, dest: `b.${key}` })),
    });
    await sites.create("S", { subjects, max_msgs_per_subject: 1 });
    await sites.create("B", {
      subjects: ["b.*"],
      max_msgs_per_subject: 1,
      sources: [sourceOf("é")],
    });
    await sites.write(2, "aé");
    await sites.api("STREAM.PURGE.B");
    // The limit stops the source at the new key, which precedes the copied one.
    await sites.edit("B", { sources: [sourceOf("aé")], max_bytes: 1, discard: "new" });
    await sites.run(3000);
    await sites.restartHub();
    await sites.edit("B", { sources: [sourceOf("aé")] });
    await sites.settle();
    const info = await sites.api("STREAM.INFO.B");
    expect(info).toMatchObject({ state: { messages: 1, last_seq: 2 }, sources: [{ seq: 2 }] });
  });

  test.each([
    ["workqueue", [1, 3, 2, 4, 5]],
    ["interest", [1, 3, 4]],
  ])("an origin with %s retention loses no message during the edit", async (retention, jobs) => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects, retention });
    await sites.createWorked("Q", { retention: "workqueue", sources: [withKeys("a")] });
    await sites.write(3, "ab");
    await sites.run(2000);
    // The limit keeps the next messages at the origin.
    await sites.edit("Q", { max_bytes: 1, discard: "new" });
    await sites.write(2, "ab");
    await sites.edit("Q", { sources: [withKeys("ab")] });
    await sites.expectJobs(jobs);
  });

  const timed = { opt_start_time: "2001-01-01T00:00:00Z" };
  test.each([
    ["split", [withKeys("ab")], [withKeys("a"), withKeys("b")], false],
    ["merge", [withKeys("a"), withKeys("b")], [origin], false],
    ["wider filter with a start time", [{ ...withKeys("ab"), ...timed }], [timed], false],
    ["new start", [origin], [{ opt_start_seq: 3 }], false],
    ["split during an outage", [origin], [withKeys("a"), withKeys("b")], true],
  ])("an interest origin keeps its backlog through a %s", async (_, before, after, isDown) => {
    const sites = await CopySites.of(replicas);
    const atEdge = (source: object): object => ({ ...source, ...inDomain("edge") });
    await sites.startEdge();
    await sites.create("S", { subjects, retention: "interest" }, edge);
    await sites.createWorked("Q", { retention: "workqueue", sources: before.map(atEdge) });
    await sites.write(2, "ab", edge);
    await sites.run(2000);
    await sites.edit("Q", { max_bytes: 1, discard: "new" });
    await sites.write(4, "ab", edge);
    if (isDown) {
      sites.kill(edge);
    }
    await sites.edit("Q", { sources: after.map(atEdge) });
    if (isDown) {
      await sites.restartHub();
      await sites.startEdge();
    }
    await sites.settle();
    expect(sites.jobsOf("Q").toSorted()).toEqual(range(1, 6));
    const { state } = await sites.api("STREAM.INFO.S", null, edge);
    expect(state).toMatchObject({ messages: 0, consumer_count: after.length });
  });

  test("an origin that permits no deletions is left with one consumer", async () => {
    const sites = await CopySites.of(replicas);
    await sites.startEdge("edge", true, 'deny_imports: "$JS.*.API.CONSUMER.DELETE.>"');
    await sites.create("S", { subjects, retention: "interest" }, edge);
    await sites.createWorked("Q", { retention: "workqueue", sources: [inDomain("edge")] });
    await sites.write(2, "a", edge);
    await sites.edit("Q", { sources: [{ ...inDomain("edge"), filter_subject: "s.a" }] });
    await sites.write(2, "a", edge);
    await sites.expectJobs();
    const { state } = await sites.api("STREAM.INFO.S", null, edge);
    expect(state).toMatchObject({ messages: 0, consumer_count: 1 });
  });

  test("it follows a promoted mirror that lagged, and reads an unrelated stream whole", async () => {
    const sites = await queued(replicas, origin);
    await sites.create("STANDBY", { mirror: origin });
    await sites.write(3);
    await sites.edit("STANDBY", { mirror: null });
    await sites.create("OTHER", { sources: [origin] });
    await sites.write(2);
    await sites.api("STREAM.DELETE.S");
    await sites.edit("STANDBY", { mirror: null, subjects });
    await sites.edit("Q", { sources: [{ name: "STANDBY" }] });
    await sites.write(1);
    await sites.expectJobs();
    await sites.edit("Q", { sources: [{ name: "OTHER" }] });
    await sites.expectJobs([...range(1, 6), ...range(1, 5)]);
  });

  test.each([{}, { opt_start_seq: 1 }])("it follows a renamed domain with %j", async (start) => {
    const sourcesIn = (domain: string): object[] => [{ ...inDomain(domain), ...start }];
    const sites = await CopySites.of(replicas);
    await sites.startEdge();
    await sites.create("S", { subjects }, edge);
    await sites.createWorked("Q", { retention: "workqueue", sources: sourcesIn("edge") });
    await sites.write(50, "a", edge);
    sites.kill(edge);
    await sites.edit("Q", { sources: sourcesIn("shop") });
    await sites.restartHub();
    await sites.startEdge("shop");
    await sites.write(1, "a", edge);
    await sites.settle();
    await sites.expectJobs();
  });

  test("a new start moves a source back, but only once, and never forward", async () => {
    const sites = await queued(replicas, origin);
    await sites.write(3);
    await sites.edit("Q", { sources: [] });
    await sites.edit("Q", { sources: [{ ...origin, opt_start_seq: 2 }] });
    await sites.run(2000);
    await sites.restartHub();
    await sites.edit("Q", { sources: [{ ...origin, opt_start_seq: 6 }] });
    await sites.write(3);
    for (const start of [{}, { opt_start_seq: 6 }, { opt_start_seq: 2 }, { opt_start_seq: 5 }]) {
      await sites.edit("Q", { sources: [{ ...origin, ...start }] });
      await sites.run(2000);
    }
    await sites.expectJobs([1, 2, 3, 2, 3, 4, 5, 6, 5, 6]);
  });

  test.each(["limits", "interest"])(
    "a redeclared start skips no backlog of a %s origin, even if nothing was copied yet",
    async (retention) => {
      const sites = await CopySites.of(replicas);
      const full = { max_bytes: 1, discard: "new" };
      await sites.create("S", { subjects, retention });
      const sources = [{ ...origin, opt_start_seq: 1 }];
      await sites.createWorked("Q", { retention: "workqueue", sources });
      await sites.edit("Q", full);
      await sites.write(3);
      const now = new Date(sites.host(0).clock.wallMillis()).toISOString();
      for (const start of [{ opt_start_seq: 4 }, { opt_start_time: now }]) {
        await sites.edit("Q", { ...full, sources: [{ ...origin, ...start }] });
        await sites.run(2000);
      }
      await sites.restartHub();
      await sites.edit("Q", { sources: [{ ...origin, opt_start_time: now }] });
      await sites.expectJobs();
    },
  );

  test("a work queue's jobs before a dropped start are copied, not confirmed", async () => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects, retention: "workqueue" });
    await sites.write(4);
    await sites.createWorked("Q", { sources: [{ ...origin, opt_start_seq: 3 }] });
    await sites.run(3000);
    await sites.edit("Q", { sources: [origin] });
    const { consumers } = await sites.api("CONSUMER.NAMES.S");
    await sites.api(`CONSUMER.DELETE.S.${consumers}`);
    await sites.expectJobs([3, 4, 1, 2]);
  });

  const movedTo = (prefix: string, keys = "*"): object => ({
    ...origin,
    subject_transforms: [...keys].map((key) => ({
      src: `s.${key}`,
      dest: `${prefix}.${key.replace("*", "{{wildcard(1)}}")}`,
    })),
  });
  test.each([
    ["workqueue", [1, 3, 2, 4, 5]],
    ["interest", [1, 3, 2, 4, 5]],
    ["limits", [1, 3, 1, 2, 3, 4, 1, 2, 3, 4, 5]],
  ])("with %s retention, new destinations give the worker %j", async (retention, jobs) => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects });
    await sites.createWorked("Q", { retention, sources: [movedTo("x", "a")] });
    await sites.write(3, "aé");
    await sites.edit("Q", { sources: [movedTo("y")] });
    await sites.write(1);
    await sites.restartHub();
    await sites.edit("Q", { sources: [movedTo("z")] });
    await sites.write(1);
    await sites.expectJobs(jobs);
  });

  test("a work queue that has removed no job gets them again under a corrected subject", async () => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects });
    await sites.create("Q", { retention: "workqueue", sources: [origin] });
    await sites.write(2);
    await sites.edit("Q", { sources: [movedTo("x")] });
    await sites.run(3000);
    const info = await sites.api("STREAM.INFO.Q", { subjects_filter: "x.*" });
    expect(info).toMatchObject({ state: { subjects: { "x.a": 2 } } });
  });

  test.each([
    ["limits", "a", [5, 7]],
    ["limits", "abc", [5, 6, 3, 7]],
    ["workqueue", "a", [5, 6, 1, 4, 7]],
  ])("a start on a %s origin is dropped, with the keys %s", async (retention, keys, jobs) => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects, retention });
    await sites.write(4, "abc");
    const sources = [{ ...withKeys("ab"), opt_start_seq: 5 }];
    await sites.createWorked("Q", { retention: "workqueue", sources });
    await sites.write(2, jobs.includes(6) ? "ab" : "ac");
    await sites.edit("Q", { sources: [withKeys(keys)] });
    await sites.write(1);
    await sites.restartHub();
    await sites.expectJobs(jobs);
  });

  test("sources that are merged under a later start repeat no job of an interest origin", async () => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects, retention: "interest" });
    const config = { durable_name: "K", ack_policy: "explicit" };
    await sites.api("CONSUMER.CREATE.S.K", { stream_name: "S", config });
    const sources = [withKeys("a"), movedTo("x", "b")];
    await sites.createWorked("Q", { retention: "workqueue", sources });
    await sites.write(1, "a");
    await sites.write(1, "b");
    await sites.edit("Q", { sources: [{ ...withKeys("ab"), opt_start_seq: 3 }] });
    await sites.write(2, "ab");
    await sites.expectJobs();
  });

  test.each([
    ["limits", 2, [2, 2, 3]],
    ["interest", 2, [2, 3]],
    ["interest", 1, [2, 1, 2, 3]],
  ])("a new destination (%s origin, start %d) gives %j", async (retention, start, jobs) => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects, retention });
    const config = { durable_name: "K", ack_policy: "explicit" };
    await sites.api("CONSUMER.CREATE.S.K", { stream_name: "S", config });
    const sources = [{ ...movedTo("x"), opt_start_seq: 2 }];
    await sites.createWorked("Q", { retention: "workqueue", sources });
    await sites.write(2);
    await sites.edit("Q", { sources: [{ ...movedTo("y"), opt_start_seq: start }] });
    await sites.write(1);
    await sites.expectJobs(jobs);
  });

  test.each([origin, withKeys("a")])(
    "%j goes back to a start that another origin had",
    async (source) => {
      const sites = await CopySites.of(replicas);
      await sites.create("OTHER", { subjects: ["s.b"] });
      await sites.create("S", { subjects: ["s.a"] });
      await sites.createWorked("Q", { sources: [{ name: "OTHER", opt_start_seq: 1 }, origin] });
      await sites.write(1, "b");
      await sites.write(2);
      await sites.edit("Q", { sources: [] });
      await sites.edit("Q", { sources: [{ ...source, opt_start_seq: 1 }] });
      await sites.expectJobs([1, 2, 3, 2, 3]);
    },
  );

  test.each([1, 2])("%d updates refill an emptied stream from a mirror", async (updates) => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects });
    await sites.create("M", { mirror: origin });
    await sites.createWorked("Q", { sources: [{ ...origin, opt_start_seq: 1 }] });
    await sites.write(2);
    if (updates === 2) {
      await sites.edit("Q", { sources: [] });
    }
    await sites.api("STREAM.PURGE.Q");
    await sites.edit("Q", { sources: [{ name: "M", opt_start_seq: 1 }] });
    await sites.expectJobs([1, 2, 1, 2]);
  });

  const [mail, sms] = [movedTo("mail"), movedTo("sms")];
  const [editedMail, editedSms] = [movedTo("mail", "a"), movedTo("sms", "a")];
  test.each([
    ["is added after the other was edited", [[mail], [editedMail], [editedMail, sms]]],
    ["is behind when both are edited", [[mail, sms], [mail], [editedMail, editedSms]]],
    ["is resumed with the other", [[mail, sms], [mail], [], [mail, sms]]],
    ["is resumed alone with another filter", [[mail, sms], [mail], [], [editedSms], [mail, sms]]],
    ["is resumed before the other", [[mail, sms], [mail], [], [sms], [mail, sms]]],
  ])("a second destination gets every job if it %s", async (_, edits) => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects });
    await sites.create("Q", { retention: "workqueue" });
    for (const sources of edits) {
      await sites.edit("Q", { sources });
      await sites.write(1);
      await sites.api("STREAM.PURGE.Q", { filter: "mail.*" });
    }
    await sites.settle();
    const { state } = await sites.api("STREAM.INFO.Q");
    expect(state).toMatchObject({ messages: edits.length, last_seq: 2 * edits.length });
  });

  test("partly overlapping sources repeat no job of a subject that only one reads", async () => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects });
    await sites.createWorked("Q", { retention: "workqueue", sources: [mail] });
    await sites.write(2, "ab");
    await sites.edit("Q", { sources: [editedMail, sms] });
    await sites.write(1, "b");
    await sites.expectJobs([1, 2, 1, 3]);
  });

  test("a second destination that is resumed alone into an empty queue gets every job", async () => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects });
    await sites.createWorked("Q", { retention: "workqueue", sources: [mail, sms] });
    await sites.write(1);
    await sites.edit("Q", { sources: [mail] });
    await sites.write(1);
    await sites.edit("Q", { sources: [] });
    await sites.restartHub();
    await sites.edit("Q", { sources: [sms] });
    await sites.expectJobs([1, 1, 2, 2]);
  });

  test("a second destination that lags keeps its backlog when it is edited alone", async () => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects });
    const limit = { discard: "new", discard_new_per_subject: true, max_msgs_per_subject: 1 };
    await sites.create("Q", { retention: "workqueue", ...limit, sources: [mail, sms] });
    for (let job = 1; job <= 3; job++) {
      await sites.write(1);
      await sites.api("STREAM.PURGE.Q", { filter: "mail.*" });
    }
    await sites.edit("Q", { max_msgs_per_subject: 9, sources: [editedSms] });
    await sites.settle();
    expect(await sites.api("STREAM.INFO.Q")).toMatchObject({ state: { messages: 3 } });
  });

  test("an interest stream that has its consumer reads an added source at once", async () => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects, max_msgs: 1 });
    await sites.createWorked("Q", { retention: "interest" });
    await sites.edit("Q", { sources: [origin] });
    await sites.write(1, "a", 0, 150);
    await sites.write(1);
    await sites.expectJobs();
  });

  test("a bucket that fetches older values ends with the latest", async () => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects });
    await sites.write(2);
    const sources = [{ ...origin, opt_start_seq: 2 }];
    await sites.createWorked("B", { subjects: ["b"], max_msgs_per_subject: 1, sources });
    await sites.run(1000);
    await sites.edit("B", { sources: [withKeys("ab")] });
    await sites.settle();
    const stored = await sites.api("STREAM.MSG.GET.B", { last_by_subj: "s.a" });
    expect(stored).toMatchObject({ message: { data: btoa("2") } });
  });

  test("an unrelated origin whose messages precede the copied ones raises no warning", async () => {
    const sites = await CopySites.of(replicas);
    await sites.create("OTHER", { subjects });
    await sites.write(2);
    await sites.edit("OTHER", { subjects: ["other"] });
    await sites.create("S", { subjects, first_seq: 10 });
    await sites.write(2);
    await sites.createWorked("Q", { sources: [origin] });
    await sites.run(1000);
    await sites.edit("Q", { sources: [{ name: "OTHER" }] });
    await sites.expectJobs([3, 4, 1, 2]);
    expect(sites.log).not.toContain("there is no evidence");
  });

  test("a source keeps its consumer when one of the same stream name is added", async () => {
    const sites = await CopySites.of(replicas);
    await sites.startEdge();
    await sites.create("S", { subjects, retention: "interest" }, edge);
    await sites.createWorked("Q", { sources: [inDomain("edge")] });
    await sites.write(2, "a", edge);
    await sites.edit("Q", { sources: [inDomain("edge"), inDomain("other")] });
    await sites.run(2000);
    await sites.restartHub();
    await sites.write(2, "a", edge);
    await sites.expectJobs();
    const { state } = await sites.api("STREAM.INFO.S", null, edge);
    expect(state).toMatchObject({ messages: 0, consumer_count: 1 });
  });

  test("a worker keeps the jobs that a source has copied from its work queue", async () => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects, retention: "workqueue" });
    const config = { durable_name: "W", ack_policy: "explicit", filter_subject: "s.a" };
    await sites.api("CONSUMER.CREATE.S.W", { stream_name: "S", config });
    await sites.write(3);
    expect(await sites.api("CONSUMER.INFO.S.W")).toMatchObject({ num_pending: 3 });
    await sites.createWorked("Q", { sources: [withKeys("a")] });
    await sites.expectJobs();
    expect(await sites.api("CONSUMER.INFO.S.W")).toMatchObject({ num_pending: 3 });
  });

  test("a filtered source reconnects to a work queue that has a worker", async () => {
    const sites = await CopySites.of(replicas);
    await sites.startEdge();
    await sites.create("S", { subjects, retention: "workqueue" }, edge);
    const config = { durable_name: "W", ack_policy: "explicit" };
    await sites.api("CONSUMER.CREATE.S.W", { stream_name: "S", config }, edge);
    await sites.createWorked("Q", { sources: [{ ...inDomain("edge"), filter_subject: "s.*" }] });
    await sites.restartHub();
    await sites.write(2, "a", edge);
    await sites.expectJobs();
  });

  test("the same start refills an empty stream, unless a migration removed the source", async () => {
    const sites = await queued(replicas, { ...origin, opt_start_seq: 2 });
    await sites.write(3);
    for (const metadata of [{}, { [extensionKeys.migration.closed]: "{}" }]) {
      await sites.edit("Q", { sources: [], metadata });
      await sites.edit("Q", {});
      await sites.expectJobs([2, 3, 2, 3]);
    }
  });

  test("a start that was removed does not apply to a new origin", async () => {
    const sites = await queued(replicas, { ...origin, opt_start_seq: 3 });
    await sites.write(3);
    await sites.edit("Q", { sources: [origin] });
    await sites.api("STREAM.DELETE.S");
    await sites.create("S", { subjects });
    await sites.write(3);
    await sites.expectJobs(range(3, 6));
  });

  test("declaring a running source with another start time does not move it", async () => {
    const sites = await queued(replicas, { ...origin, opt_start_time: "2001-01-01T00:00:00Z" });
    await sites.write(3);
    await sites.edit("Q", { sources: [{ ...origin, opt_start_time: "2002-01-01T00:00:00Z" }] });
    await sites.expectJobs();
  });
});

test.each([
  [1, "limits", { sources: [origin] }],
  [1, "workqueue", { sources: [origin], first_seq: 10 }],
  [1, "interest", { mirror: origin }],
  [3, "workqueue", { sources: [origin] }],
])(
  "a new interest stream (R%d) leaves time to add a consumer for its %s origin's messages",
  async (replicas, retention, settings) => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects, retention });
    await sites.write(2);
    const copy = { name: "Q", retention: "interest", num_replicas: replicas, ...settings };
    await sites.api("STREAM.CREATE.Q", copy);
    await sites.run(replicas === 1 ? 120 : 600);
    await sites.write(1, "a", 0, 0);
    const config = { durable_name: "W", ack_policy: "explicit" };
    await sites.api("CONSUMER.CREATE.Q.W", { stream_name: "Q", config });
    await sites.run(2000);
    // An interest origin has dropped the messages from before the copy existed.
    const pending = retention === "interest" ? 1 : 3;
    expect(await sites.api("CONSUMER.INFO.Q.W")).toMatchObject({ num_pending: pending });
  },
);

test.each([
  [1, "limits"],
  [3, "limits"],
  [1, "workqueue"],
])(
  "an empty mirror (R%d) that is restored before its %s origin repeats and skips no job",
  async (replicas, retention) => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects, retention });
    await sites.createWorked("Q", { retention: "workqueue", mirror: origin });
    await sites.write(3);
    for (const name of ["Q", "S"]) {
      await sites.restore(await sites.backUp(name), name);
      await sites.settle();
    }
    await sites.write(2);
    await sites.settle();
    expect(await sites.api("STREAM.INFO.Q")).toMatchObject({ state: { last_seq: 5 } });
    await sites.expectJobs();
  },
);

test("a reader that keeps requesting its consumer does not fail the origin's restore", async () => {
  const sites = await CopySites.of(1);
  await sites.create("S", { subjects });
  const request = { stream_name: "S", config: { durable_name: "D", ack_policy: "explicit" } };
  await sites.api("CONSUMER.CREATE.S.D", request);
  await sites.write(3);
  await sites.api("CONSUMER.RESET.S.D", { seq: 3 });
  const backup = await sites.backUp();
  const client = sites.client(0, "a");
  let left = 200;
  using _requests = sites.host(0).timers.every(1, () => {
    if (left-- > 0) {
      void client.request("$JS.API.CONSUMER.CREATE.S.D", JSON.stringify(request));
    }
  });
  await sites.restore(backup);
  expect(await sites.api("CONSUMER.INFO.S.D")).toMatchObject({ num_pending: 1 });
  await sites.api("CONSUMER.CREATE.S.D", request);
});

describe("a crash", () => {
  test.each([
    ["shifted mirror", 0, false],
    ["shifted mirror", -3_600_000, false],
    ["restored and shifted mirror", -3_600_000, true],
  ])("does not hide a reset from a %s (clock %d ms)", async (_, skew, isRestored) => {
    const sites = await CopySites.of(1);
    await sites.startEdge();
    await sites.create("S", { subjects }, edge);
    await sites.createWorked("M", { mirror: inDomain("edge") });
    await sites.write(2, "a", edge);
    await sites.api("STREAM.DELETE.S", null, edge);
    await sites.create("S", { subjects }, edge);
    await sites.write(2, "a", edge);
    await sites.expectJobs();
    await sites.settle();
    if (isRestored) {
      await sites.restore(await sites.backUp("M"), "M");
    }
    await resetAfterCrash(sites, skew);
    await sites.expectJobs();
  });

  test("does not hide a reset from copies that were idle when the image was taken", async () => {
    const sites = await CopySites.of(1);
    await sites.startEdge();
    await sites.create("S", { subjects }, edge);
    await sites.createWorked("ALL", { sources: [inDomain("edge")] });
    await sites.createWorked("MQ", { mirror: inDomain("edge"), retention: "workqueue" });
    await sites.write(2, "a", edge);
    await sites.settle();
    await resetAfterCrash(sites, 0);
    await sites.expectJobs();
  });

  test.each([2, 3, 4, 5])(
    "of a work queue after request %d of an edit loses no job of the new subject",
    async (count) => {
      const sites = await queuedFromEdge();
      let requests = 0;
      sites.client(edge, "a").subscribe("$JS.EVENT.ADVISORY.API", () => {
        if (++requests === count) {
          sites.kill(edge);
        }
      });
      await sites.edit("Q", { sources: [inDomain("edge")] });
      await sites.millisUntil(() => requests >= count);
      await sites.startEdge();
      await sites.expectJobs([2, 4, 1, 3, 5]);
      const { state } = await sites.api("STREAM.INFO.S", null, edge);
      expect(state).toMatchObject({ messages: 0, consumer_count: 1 });
    },
  );

  test("does not keep a source that returns to a former subject from its jobs", async () => {
    const sites = await queuedFromEdge();
    await sites.edit("Q", { sources: [{ ...inDomain("edge"), filter_subject: "s.b" }] });
    await sites.write(2, "ab", edge);
    await sites.settle();
    sites.kill(edge);
    await sites.edit("Q", {});
    await sites.run(500);
    await sites.restartHub();
    await sites.startEdge();
    await sites.expectJobs([2, 4, 1, 3, 5, 7, 6]);
  });
});

/** The hub crashes just after it has copied messages that the edge then loses and replaces. */
async function resetAfterCrash(sites: CopySites, skewMillis: number): Promise<void> {
  const machine = sites.simulation.machine(ip(edge));
  const image = structuredClone(machine.disk.files());
  await sites.write(3, "a", edge, 300);
  sites.attach(edge, image);
  await sites.restartHub();
  machine.wallOffsetMillis = skewMillis;
  await sites.startEdge("edge", false);
  await sites.write(5, "a", edge);
  sites.kill(edge);
  machine.wallOffsetMillis = 0;
  await sites.startEdge();
}

/** The edge's work queue is left with the jobs 1, 3 and 5, which the source's filter excludes. */
async function queuedFromEdge(): Promise<CopySites> {
  const sites = await CopySites.of(1);
  await sites.startEdge();
  await sites.create("S", { subjects, retention: "workqueue" }, edge);
  const sources = [{ ...inDomain("edge"), filter_subject: "s.a" }];
  await sites.createWorked("Q", { retention: "workqueue", sources });
  await sites.write(5, "ba", edge, 3000);
  return sites;
}
