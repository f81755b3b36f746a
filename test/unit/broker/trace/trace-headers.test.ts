import { describe, expect, test } from "bun:test";
import { readTraceRequest } from "../../../../src/broker/trace/trace-headers.ts";
import { bytesOf } from "../broker-rig.ts";

function requestOf(...lines: readonly string[]): ReturnType<typeof readTraceRequest> {
  return readTraceRequest(bytesOf(`${["NATS/1.0", ...lines].join("\r\n")}\r\n\r\n`));
}

describe("the request for a trace", () => {
  test("has a destination and all headers as they were written", () => {
    expect(requestOf("Nats-Trace-Dest:t.x", "A:  1 \t", "a: 2", "A:3", "Grüße: ü")).toEqual({
      destination: "t.x",
      isOnly: false,
      hop: "",
      originAccount: "",
      encodings: "",
      headers: { A: ["1", "3"], Grüße: ["ü"], "Nats-Trace-Dest": ["t.x"], a: ["2"] },
    });
  });

  test("lists headers sorted by name, for any names", () => {
    const wanted = requestOf("b: 1", "__proto__: 2", "constructor: 3", "Nats-Trace-Dest: t");
    expect(JSON.stringify(wanted?.headers)).toBe(
      '{"Nats-Trace-Dest":["t"],"__proto__":["2"],"b":["1"],"constructor":["3"]}',
    );
  });

  const none: readonly (readonly string[])[] = [
    ["nats-trace-dest: t"],
    ["Nats-Trace-Dest: "],
    ["X-Nats-Trace-Dest: t"],
    ["X: Nats-Trace-Dest"],
    ["X: Nats-Trace-Dest: t"],
    ["Nats-Trace-Dest: trace disabled"],
    ["Nats-Trace-Only: true"],
    ["no colon", "Nats-Trace-Dest: t"],
  ];
  test.each(none.map((lines) => [lines]))("%j is not a trace request", (lines) => {
    expect(requestOf(...lines)).toBeNull();
  });

  test("needs the version line, and a line end", () => {
    expect(readTraceRequest(bytesOf("Nats-Trace-Dest: t\r\n\r\n"))).toBeNull();
    expect(readTraceRequest(bytesOf("NATS/1.0 503\r\nNats-Trace-Dest: t\r\n\r\n"))).toBeNull();
    expect(readTraceRequest(bytesOf("NATS/1.0\r\nNats-Trace-Dest: t"))).toBeNull();
    expect(readTraceRequest(bytesOf("NATS/1.0\r\nNats-Trace-Dest: t\r\nA: 1"))?.headers).toEqual({
      "Nats-Trace-Dest": ["t"],
    });
    expect(readTraceRequest(new Uint8Array(0))).toBeNull();
  });

  test("can be trace-only", () => {
    for (const [value, isOnly] of [
      ["true", true],
      ["TRUE", true],
      ["1", true],
      ["On", true],
      ["yes", false],
      ["0", false],
    ] as const) {
      expect(requestOf("Nats-Trace-Dest: t", `Nats-Trace-Only: ${value}`)?.isOnly).toBe(isOnly);
    }
  });

  test("keeps the origin account and the accepted encodings", () => {
    const wanted = requestOf(
      "Nats-Trace-Dest: t",
      "Nats-Trace-Dest: u",
      "Nats-Trace-Origin-Account: A",
      "Accept-Encoding: GZIP, br",
    );
    expect(wanted).toMatchObject({ destination: "t", originAccount: "A", encodings: "gzip, br" });
  });

  test("keeps destination bytes that are not UTF-8", () => {
    const block = bytesOf("NATS/1.0\r\nNats-Trace-Dest: t?\r\n\r\n");
    block[block.indexOf(0x3f)] = 0xff;
    expect(readTraceRequest(block)?.destination).toBe("t\udcff");
  });
});

describe("a trace parent", () => {
  const parents: readonly (readonly [string, boolean])[] = [
    ["traceparent: 00-a-b-01", true],
    ["TraceParent: 00-a-b-03", true],
    ["traceparent: 00-a-b-7f", true],
    ["traceparent: 00-a-b-+1", true],
    ["traceparent: 00-a-b-00", false],
    ["traceparent: 00-a-b-02", false],
    ["traceparent: 00-a-b-81", false],
    ["traceparent: 00-a-b-1", false],
    ["traceparent: 00-a-b-0x1", false],
    ["traceparent: 00-a-b-zz", false],
    ["traceparent: 00-a-01", false],
    ["traceparent: 00-a-b-01-c", false],
    ["trace-parent: 00-a-b-01", false],
  ];
  test.each(parents)("%s requests a trace: %p", (line, wants) => {
    const wanted = requestOf(line);
    expect(wanted !== null).toBe(wants);
    expect(wanted?.destination ?? null).toBeNull();
  });

  test("never requests trace-only mode, and yields to Nats-Trace-Dest", () => {
    const parent = "traceparent: 00-a-b-01";
    expect(requestOf(parent, "Nats-Trace-Only: true")?.isOnly).toBe(false);
    expect(requestOf(parent, "Nats-Trace-Dest: t")?.destination).toBe("t");
    expect(requestOf(parent, "Nats-Trace-Dest: trace disabled")).toBeNull();
  });

  test("needs only one of several values to be sampled", () => {
    expect(requestOf("traceparent: 00-a-b-00", "Traceparent: 00-a-b-01")).not.toBeNull();
  });
});
