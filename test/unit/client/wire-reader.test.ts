import { describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import { utf8Text } from "../../../src/base/bytes.ts";
import { utf8Bytes } from "../../../src/base/text.ts";
import { WireReader } from "../../../src/client/wire-reader.ts";

const said: Uint8Array = utf8Bytes(
  [
    'INFO {"a":"b c"} \r\n',
    "PING\r\n+OK\r\nPONG\r\n",
    "MSG in.1 1 5\r\nh\r\nlo\r\n",
    "MSG in.2 1 re.ply 0\r\n\r\n",
    "HMSG in.3 1 12 15\r\nNATS/1.0\r\n\r\nabc\r\n",
    "-ERR 'No 'quote' here'\r\n",
  ].join(""),
);

function read(reader: WireReader, chunk: Uint8Array): unknown[] {
  return (reader.read(chunk) ?? []).map((line) =>
    line.kind === "message"
      ? [line.subject, utf8Text(line.header), utf8Text(line.payload)]
      : Object.values(line).join(" "),
  );
}

describe("the server's output", () => {
  test.each([1, 2, 3, 7, 20, 1000])("is read from chunks of %d bytes", (length) => {
    const reader = new WireReader(100);
    const lines: unknown[] = [];
    for (let start = 0; start < said.length; start += length) {
      lines.push(...read(reader, said.slice(start, start + length)));
    }
    expect(lines).toEqual([
      'info {"a":"b c"}',
      "ping",
      "pong",
      ["in.1", "", "h\r\nlo"],
      ["in.2", "", ""],
      ["in.3", "NATS/1.0\r\n\r\n", "abc"],
      "error No 'quote' here",
    ]);
  });

  test("keeps its messages intact when it frees the chunks, wherever these end", async () => {
    const payloads = [20_000, 3, 40_000, 17_000, 0].map((size, at) => `${at}`.repeat(size));
    const bytes = utf8Bytes(payloads.map((one) => `MSG s 1 ${one.length}\r\n${one}\r\n`).join(""));
    await fc.assert(
      fc.property(
        fc.array(fc.oneof(fc.nat(bytes.length), fc.constantFrom(20_017, 20_031))),
        (cuts) => {
          const reader = new WireReader(50_000, true);
          const ends = [...cuts.sort((one, other) => one - other), bytes.length];
          const lines = ends.flatMap((end, at) => reader.read(bytes.slice(ends[at - 1] ?? 0, end)));
          expect(lines.map((line) => line?.kind === "message" && utf8Text(line.payload))).toEqual(
            payloads,
          );
        },
      ),
    );
  });

  test("is rejected when it is too long, before all of it has arrived", () => {
    expect(new WireReader(100).read(utf8Bytes("MSG a 1 101\r\n"))).toBeNull();
  });
});
