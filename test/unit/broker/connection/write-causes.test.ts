import { expect, test } from "bun:test";
import { LoadMeter } from "../../../../src/base/load-meter.ts";
import { WriteCauses } from "../../../../src/broker/connection/write-causes.ts";

test("each write of a flush is charged to the input that first filled its outbox", () => {
  const meter = new LoadMeter();
  const causes = new WriteCauses(meter);
  const run = <Result>(kind: string, work: () => Result): Result =>
    meter.charge({ kind, client: null, stream: null }, work);
  const flush = (outboxes: number): readonly string[] =>
    run("flush", () => {
      const kinds = Array.from({ length: outboxes }, () => {
        causes.beforeWrite();
        return meter.cause.kind;
      });
      causes.afterFlush();
      return [...kinds, meter.cause.kind];
    });
  run("ticker", () => causes.note(1));
  run("silent", () => causes.note(1));
  run("fan-out", () => causes.note(4));
  expect(flush(5)).toEqual(["ticker", "fan-out", "fan-out", "fan-out", "flush", "flush"]);
  expect(flush(1)).toEqual(["flush", "flush"]);
  run("later", () => causes.note(1));
  expect(flush(1)).toEqual(["later", "flush"]);
});
