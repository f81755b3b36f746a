// Tests deferred replies that wait for a ticket: their receivers, timing and order.

import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { type AnswerFate, type Answers, answerFate } from "../../../src/base/answers.ts";
import { WasmFabric } from "../../../src/wasm/wasm-fabric.ts";
import {
  describeFabrics,
  type FabricImplementation,
  plainImplementation,
} from "./fabric-implementations.ts";
import { bytes, type Client, Stage } from "./fabric-stage.ts";

const none = new Uint8Array(0);

interface Scene {
  readonly here: Stage;
  readonly client: Client;
  readonly answers: Answers;
  /** How often the fabric reported that replies may have been sent. */
  readonly leaving: () => number;
  number(ticket: number, value: number, to: string): void;
}

function scene(implementation: FabricImplementation): Scene {
  const here = new Stage(implementation.create(1));
  const client = here.client();
  client.subscribe("in.>", "1");
  let times = 0;
  const answers = here.fabric.openAnswers(here.account, () => {
    times++;
  });
  answers.setText(bytes('{"seq":'));
  return {
    here,
    client,
    answers,
    leaving: () => times,
    number: (ticket, value, to) => {
      answers.addNumber(ticket, value, bytes(`x${to}x`), 1, to.length);
    },
  };
}

describeFabrics("deferred replies", (implementation) => {
  test("list the subjects of the numbered ones that are left", () => {
    const { answers, number } = scene(implementation);
    for (let at = 1; at <= 1000; at++) {
      number(at, 2 * at, `in.${at}`);
      answers.add(at, answerFate.refusal, bytes("in.b"), none, bytes("no"));
    }
    answers.release(10);
    const left = Array.from({ length: 990 }, (_, at): [number, string] => [
      2 * (at + 11),
      `in.${at + 11}`,
    ]);
    expect([...answers.subjectsByNumber(5000)]).toEqual(left);
    expect([...answers.subjectsByNumber(4)]).toEqual(left.slice(0, 2));
  });

  test("are sent in order when their ticket is reached", () => {
    const { answers, client, number, leaving } = scene(implementation);
    number(1, 7, "in.a");
    answers.add(2, answerFate.refusal, bytes("in.b"), bytes("NATS/1.0\r\n\r\n"), bytes("no"));
    answers.add(2, answerFate.report, bytes("in.c"), none, none);
    number(3, 8, "in.d");
    answers.release(0);
    expect(client.received()).toBe("");
    expect(answers.count).toBe(4);
    answers.release(2);
    expect(leaving()).toBeGreaterThan(0);
    expect(client.received()).toBe(
      'MSG in.a 1 9\r\n{"seq":7}\r\nHMSG in.b 1 12 14\r\nNATS/1.0\r\n\r\nno\r\nMSG in.c 1 0\r\n\r\n',
    );
    expect(answers.count).toBe(1);
    answers.release(9);
    expect(client.received()).toBe('MSG in.d 1 9\r\n{"seq":8}\r\n');
  });

  test("format numbers of every length", () => {
    const { answers, client, number } = scene(implementation);
    const values = [0, 9, 10, 99, 100, 4_294_967_295, 4_294_967_296, 42_949_672_960, 2 ** 53 - 1];
    for (const value of values) {
      number(1, value, "in.a");
    }
    answers.release(1);
    const said = client.received().match(/\{[^}]*\}/g) ?? [];
    expect([...said]).toEqual(values.map((value) => `{"seq":${value}}`));
  });

  test("are taken from the bytes of a row", () => {
    const { here, client, answers } = scene(implementation);
    here.fabric.subscribeInternal(here.account, "stored", "", 5);
    here.onRow = (_row, index): void => {
      const { rows } = here.fabric;
      answers.addNumber(1, 3, rows.bytes, rows.replyStart(index), rows.replyLength(index));
    };
    client.send("PUB stored in.reply 1\r\nx\r\n");
    answers.release(1);
    expect(client.received()).toBe('MSG in.reply 1 9\r\n{"seq":3}\r\n');
  });

  test("become errors or are dropped after a failure", () => {
    const { answers, client, number } = scene(implementation);
    number(1, 7, "in.a");
    answers.add(1, answerFate.promise, bytes("in.b"), none, bytes("stored"));
    answers.add(1, answerFate.refusal, bytes("in.c"), none, bytes("refused"));
    answers.add(1, answerFate.report, bytes("in.d"), none, bytes("news"));
    answers.fail(bytes("lost"));
    expect(client.received()).toBe(
      "MSG in.a 1 4\r\nlost\r\nMSG in.b 1 4\r\nlost\r\nMSG in.c 1 7\r\nrefused\r\n",
    );
    expect(answers.count).toBe(0);
  });

  test("reach internal subscribers, and stay valid until the rows are cleared", () => {
    const { here, answers, number } = scene(implementation);
    here.fabric.subscribeInternal(here.account, "own.*", "", 5);
    for (let at = 0; at < 300; at++) {
      number(at, at, `own.${at}`);
    }
    answers.release(300);
    here.routeRows();
    const seen = here.rows.map(({ subject, body }) => `${subject} ${body}`);
    expect(seen).toEqual(Array.from({ length: 300 }, (_, at) => `own.${at} {"seq":${at}}`));
  });

  test("that are closed accept nothing more", () => {
    const { answers, client, number } = scene(implementation);
    number(1, 1, "in.a");
    answers[Symbol.dispose]();
    number(1, 2, "in.a");
    answers.add(1, answerFate.promise, bytes("in.b"), none, none);
    answers.release(1);
    answers.fail(none);
    answers[Symbol.dispose]();
    expect(answers.count).toBe(0);
    expect(client.received()).toBe("");
  });

  test("end with their account, even if still referenced", () => {
    const { here } = scene(implementation);
    const { fabric } = here;
    const gone = fabric.openAccount();
    const answers = fabric.openAnswers(gone, () => undefined);
    answers.setText(bytes("n"));
    answers.addNumber(1, 1, bytes("in.a"), 0, 4);
    fabric.closeAccount(gone);
    const next = fabric.openAccount();
    const client = here.client({ account: next });
    client.subscribe("in.>", "1");
    answers.release(5);
    answers.addNumber(6, 1, bytes("in.a"), 0, 4);
    answers.release(9);
    answers[Symbol.dispose]();
    expect(client.received()).toBe("");
  });

  test("release all their memory", () => {
    const { here, answers, client, number } = scene(implementation);
    const { fabric } = here;
    const inUse = (): number => (fabric instanceof WasmFabric ? fabric.bytesInUse() : 0);
    const burst = (): number => {
      for (let at = 0; at < 5000; at++) {
        number(at, at, `in.${"y".repeat(at % 90)}`);
      }
      answers.add(5000, answerFate.report, bytes("in.large"), none, new Uint8Array(100_000));
      const full = inUse();
      answers.release(2500);
      answers.release(5000);
      client.received();
      return full;
    };
    // The first burst allocates an entry in the match cache.
    burst();
    const before = inUse();
    expect(burst()).toBeGreaterThanOrEqual(before);
    expect(inUse()).toBe(before);
    answers[Symbol.dispose]();
    expect(inUse()).toBeLessThanOrEqual(before);
  });

  test("match the twin for any order of operations", async () => {
    const step = fc.oneof(
      { weight: 6, arbitrary: fc.record({ number: fc.nat(), length: fc.nat(40) }) },
      {
        weight: 3,
        arbitrary: fc.record({
          fate: fc.constantFrom<AnswerFate>(1, 2, 3),
          length: fc.nat(40),
          body: fc.oneof(fc.nat(60), fc.constant(20_000)),
        }),
      },
      { weight: 2, arbitrary: fc.record({ upTo: fc.nat(12) }) },
      { weight: 1, arbitrary: fc.record({ failure: fc.nat(30) }) },
    );
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
        const [mine, twin] = [implementation, plainImplementation].map((each) => {
          const { answers, client, number } = scene(each);
          let ticket = 0;
          let released = 0;
          let seen = "";
          for (const one of steps) {
            if ("number" in one) {
              number(++ticket, one.number, `in.${"a".repeat(one.length)}b`);
            } else if ("fate" in one) {
              const to = bytes(`in.${"c".repeat(one.length)}d`);
              answers.add(++ticket, one.fate, to, none, new Uint8Array(one.body).fill(101));
            } else if ("upTo" in one) {
              released += one.upTo;
              answers.release(released);
            } else {
              answers.fail(new Uint8Array(one.failure).fill(102));
            }
            seen += `${client.received()}${answers.count};`;
          }
          answers[Symbol.dispose]();
          return seen;
        });
        expect(mine).toBe(twin);
      }),
      { numRuns: implementation === plainImplementation ? 1 : 60 },
    );
  });
});
