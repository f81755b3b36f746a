import { describe, expect, test } from "bun:test";
import { StreamRig } from "../stream-rig.ts";

const get = "$JS.API.DIRECT.GET.S";

function filled(): StreamRig {
  const rig = new StreamRig({ allowDirect: true });
  for (const [subject, body] of [
    ["s.a", "1"],
    ["s.b", "2"],
    ["s.a", "3"],
    ["s.c", "4"],
    ["s.b", "5"],
  ] as const) {
    rig.publish(subject, body);
    rig.time.advance(1000);
  }
  return rig;
}

const ask = (rig: StreamRig, request: object): ReturnType<StreamRig["send"]> =>
  rig.send(get, JSON.stringify(request));

const bodies = (rig: StreamRig, request: object): readonly string[] =>
  ask(rig, request).map(({ status, body }) => status || body);

describe("a direct get of one message", () => {
  test("by sequence returns the message with its metadata headers", () => {
    const rig = filled();
    expect(ask(rig, { seq: 3 })).toEqual([
      {
        status: "",
        headers: {
          "Nats-Stream": "S",
          "Nats-Subject": "s.a",
          "Nats-Sequence": "3",
          "Nats-Time-Stamp": "2026-11-22T23:32:23Z",
        },
        body: "3",
      },
    ]);
  });

  test("puts the message's own headers before the metadata headers", () => {
    const rig = new StreamRig({ allowDirect: true });
    rig.publish("s.a", "", { A: "b" });
    expect(Object.keys(ask(rig, { seq: 1 })[0]?.headers ?? {})).toEqual([
      "A",
      "Nats-Stream",
      "Nats-Subject",
      "Nats-Sequence",
      "Nats-Time-Stamp",
    ]);
  });

  test("finds its subject after a stream name that is not ASCII", () => {
    const rig = new StreamRig({ name: "größe", allowDirect: true });
    rig.publish("s.ä", "1");
    const bodyOf = (subject: string, request = ""): string =>
      rig.publish(`$JS.API.DIRECT.GET.größe.${subject}`, request);
    const found = [bodyOf("s.ä"), bodyOf("s.*"), bodyOf("s.ä", '{"no_hdr":true}')];
    expect(found).toEqual(["1", "1", "1"]);
  });

  test("gets one response, also if an unreadable message ends its run", () => {
    const rig = filled();
    const replies = rig.listen("reply.*");
    const subjects = ["s.none", "s.a", "s.other", "s.b"];
    rig.store.isUnreadable = true;
    rig.askTogether(
      subjects.map((key, at) => ({ subject: `${get}.${key}`, body: "", reply: `reply.${at}` })),
    );
    rig.time.advance(10_000);
    rig.store.isUnreadable = false;
    const statuses = replies.map(
      ({ subject, headers }) => `${subject} ${new TextDecoder().decode(headers.subarray(9, 12))}`,
    );
    expect(statuses.sort()).toEqual(["reply.0 404", "reply.1 500", "reply.2 404", "reply.3 500"]);
  });

  test("selects the last message, the next one, or the first after a time", () => {
    const rig = filled();
    expect(bodies(rig, { last_by_subj: "s.a" })).toEqual(["3"]);
    expect(bodies(rig, { last_by_subj: "s.*" })).toEqual(["5"]);
    expect(bodies(rig, { next_by_subj: "s.b", seq: 3 })).toEqual(["5"]);
    expect(bodies(rig, { next_by_subj: "s.b" })).toEqual(["2"]);
    expect(bodies(rig, { start_time: "2026-11-22T23:32:22.5Z" })).toEqual(["3"]);
    expect(bodies(rig, { seq: 2, no_hdr: true })).toEqual(["2"]);
  });

  test("with a subject after the stream name returns the last message on that subject", () => {
    const rig = filled();
    expect(rig.send(`${get}.s.a`)[0]?.body).toBe("3");
    expect(rig.send(`${get}.s.a`, '{"no_hdr":true}')).toEqual([
      { status: "", headers: {}, body: "3" },
    ]);
    expect(rig.send(`${get}.s.a`, '{"seq":1}')[0]?.status).toBe("408 Bad Request");
    expect(rig.send(`${get}.s.x`)[0]?.status).toBe("404 Message Not Found");
  });

  test("reports why a request is invalid", () => {
    const rig = filled();
    const status = (body: string): string | undefined => rig.send(get, body)[0]?.status;
    expect(status("")).toBe("408 Empty Request");
    expect(status("{}")).toBe("408 Empty Request");
    expect(status("{")).toBe("408 Malformed Request");
    expect(status('{"seq":"1"}')).toBe("408 Malformed Request");
    expect(status('{"seq":1,"last_by_subj":"s.a"}')).toBe("408 Bad Request");
    expect(status('{"last_by_subj":"s.a","batch":2}')).toBe("408 Bad Request");
    expect(status('{"multi_last":["s.a"],"next_by_subj":"s.a"}')).toBe("408 Bad Request");
    expect(status('{"seq":9}')).toBe("404 Message Not Found");
    expect(rig.send(get, '{"seq":1}', { "Nats-Required-Api-Level": "99" })[0]?.status).toBe(
      "412 Required Api Level",
    );
    expect(rig.send(get, '{"seq":1}', { "Nats-Required-Api-Level": "4" })[0]?.body).toBe("1");
  });

  test("waits for a message that is not yet durable, and answers immediately otherwise", () => {
    const rig = new StreamRig({ allowDirect: true });
    rig.publish("s.a", "old");
    rig.delaysWrites = true;
    rig.ask("s.b", "new");
    const waiting = rig.ask(`${get}.s.b`);
    const known = rig.ask(`${get}.s.a`);
    rig.time.turn();
    expect([waiting.length, known[0]?.body]).toEqual([0, "old"]);
    rig.release();
    expect(waiting[0]?.body).toBe("new");
  });

  test("is answered only if the stream allows it, also under the domain prefix", () => {
    const rig = new StreamRig({ allowDirect: true }, { domain: "hub" });
    rig.publish("s.a", "1");
    expect(rig.send("$JS.hub.API.DIRECT.GET.S.s.a")[0]?.body).toBe("1");
    rig.stream.update({ ...rig.stream.config, allowDirect: false });
    expect(rig.send(`${get}.s.a`)).toEqual([]);
  });
});

describe("a batched direct get", () => {
  test("reports the pending count and the previous sequence, and ends with an end-of-batch status", () => {
    const rig = filled();
    const answers = ask(rig, { seq: 1, batch: 3 });
    expect(answers.map(({ body, headers }) => [body, headers["Nats-Num-Pending"]])).toEqual([
      ["1", "4"],
      ["2", "3"],
      ["3", "2"],
      ["", "2"],
    ]);
    expect(answers.map(({ headers }) => headers["Nats-Last-Sequence"])).toEqual([
      "0",
      "1",
      "2",
      "3",
    ]);
    expect(answers.at(-1)?.status).toBe("204 EOB");
  });

  test("skips removed messages, and ends early when there are no more", () => {
    const rig = filled();
    rig.stream.removeMessage(2, false, () => {});
    expect(bodies(rig, { seq: 2, batch: 9 })).toEqual(["3", "4", "5", "204 EOB"]);
    expect(bodies(rig, { next_by_subj: "s.b", batch: 9 })).toEqual(["5", "204 EOB"]);
    expect(bodies(rig, { seq: 9, batch: 2 })).toEqual(["404 Message Not Found"]);
  });

  test.each([
    [{ seq: 3, batch: 9 }, ["3", "4", "5"]],
    [{ multi_last: ["s.>"] }, ["3", "4", "5"]],
  ])("%j pauses while the connection is full, and then continues", (request, expected) => {
    const rig = filled();
    const paused: (() => void)[] = [];
    rig.accountClient.mustWait = (onWritable): boolean => paused.push(onWritable) > 0;
    const replies = ask(rig, request);
    paused.shift()?.();
    rig.time.turn();
    expect([replies.length, paused.length]).toEqual([1, 1]);
    rig.accountClient.mustWait = (): boolean => false;
    paused.shift()?.();
    rig.time.turn();
    expect(replies.map(({ status, body }) => status || body)).toEqual([...expected, "204 EOB"]);
  });

  test("with a filter reads each message once, and takes further steps only to pass many", () => {
    const rig = new StreamRig({ allowDirect: true });
    const subjects = Array.from({ length: 6000 }, (_, at) => {
      return at < 1000 ? "s.other" : at < 1100 ? `s.dense.${at}` : `s.${at % 40}.x`;
    });
    rig.askTogether(subjects.map((subject) => ({ subject, body: "", reply: "" })));
    rig.time.turn();
    const { search } = rig.store;
    const { cost } = search;
    expect(rig.ask(get, '{"next_by_subj":"s.dense.*","batch":100}')).toHaveLength(101);
    expect(search.cost - cost).toBeLessThan(105);
    const sparse = rig.ask(get, '{"next_by_subj":"s.7.*","batch":100}');
    expect(sparse.length).toBeLessThan(60);
    rig.time.advance(100);
    expect(sparse.map(({ headers }) => Number(headers["Nats-Sequence"] ?? 0))).toEqual([
      ...Array.from({ length: 100 }, (_, at) => 1128 + 40 * at),
      0,
    ]);
  });

  test("stops after the message that reaches max_bytes", () => {
    const rig = filled();
    expect(bodies(rig, { seq: 1, batch: 5, max_bytes: 5 })).toEqual(["1", "2", "204 EOB"]);
  });

  test("of the last message per subject returns them in order, up to a sequence or a time", () => {
    const rig = filled();
    const all = { multi_last: ["s.a", "s.>"] };
    expect(bodies(rig, all)).toEqual(["3", "4", "5", "204 EOB"]);
    expect(bodies(rig, { ...all, up_to_seq: 4 })).toEqual(["2", "3", "4", "204 EOB"]);
    expect(bodies(rig, { ...all, up_to_time: "2026-11-22T23:32:22.5Z" })).toEqual([
      "1",
      "2",
      "204 EOB",
    ]);
    expect(bodies(rig, { ...all, seq: 4 })).toEqual(["4", "5", "204 EOB"]);
    expect(bodies(rig, { ...all, batch: 1 })).toEqual(["3", "204 EOB"]);
    expect(bodies(rig, { multi_last: ["s.x"] })).toEqual(["404 No Results"]);
    expect(bodies(rig, { ...all, up_to_time: "2020-01-01T00:00:00Z" })).toEqual(["404 No Results"]);
    expect(ask(rig, { ...all, up_to_seq: 4 }).at(-1)?.headers).toEqual({
      "Nats-Num-Pending": "0",
      "Nats-Last-Sequence": "4",
      "Nats-UpTo-Sequence": "4",
    });
  });

  test("is rejected if it matches too many subjects", () => {
    const rig = new StreamRig({ allowDirect: true });
    for (let at = 0; at < 1025; at++) {
      rig.client.publish(`s.${at}`, "");
    }
    rig.time.turn();
    expect(bodies(rig, { multi_last: ["s.*"] })).toEqual(["413 Too Many Results"]);
    rig.stream.removeMessage(1, false, () => {});
    expect(bodies(rig, { multi_last: ["s.*"] })).toHaveLength(1025);
  });
});
