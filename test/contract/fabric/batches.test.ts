// Tests that batches of deliveries and acknowledgements, and the responses to direct gets, match
// the code that handles one message.

import { expect, test } from "bun:test";
import { DeliveryBatch, maxAllowanceBytes } from "../../../src/base/delivery-batch.ts";
import { textAt, utf8Bytes, utf8Length } from "../../../src/base/text.ts";
import { AckNumbers, AckSubject } from "../../../src/jetstream/consumer/ack/ack-subject.ts";
import { MemoryStore } from "../../../src/jetstream/store/memory/memory-store.ts";
import { runOfOne } from "../../../src/jetstream/store/message-store.ts";
import { MessageView } from "../../../src/jetstream/store/message-view.ts";
import { SubjectFilter } from "../../../src/jetstream/store/subject-filter.ts";
import { MessageMetadata } from "../../../src/jetstream/stream/message-metadata.ts";
import { Dice } from "../../fuzz/delivery-dice.ts";
import { newMessage } from "../message-store/message-store-contract.ts";
import { describeFabrics } from "./fabric-implementations.ts";
import { bytes, Stage, text } from "./fabric-stage.ts";

const prefix = "$JS.ACK.S.C.";
const ackNames = { stream: "S", consumer: "C", domain: "", accountHash: "", namesDomain: false };

function storeOf(subjects: readonly string[], firstSequence = 1): MemoryStore {
  const store = new MemoryStore({ firstSequence, cost: "memory", onWritten: () => undefined });
  for (const [index, subject] of subjects.entries()) {
    const fields = { bodyBytes: bytes("body"), bodyLength: 4, restNanos: index % 1000 };
    store.append(runOfOne(newMessage({ sequence: firstSequence + index, subject, ...fields })));
  }
  return store;
}

/** A batch of all the store's messages, for the subject "to". */
function batchOf(store: MemoryStore, filter = SubjectFilter.all): DeliveryBatch {
  const { firstSequence, messages } = store.state;
  const view = new MessageView();
  const batch = new DeliveryBatch();
  store.read(firstSequence, view);
  store.readRecords(view, 2 ** 20, batch);
  batch.targets[0] = bytes("to");
  batch.allowances[0] = maxAllowanceBytes;
  return Object.assign(batch, {
    firstSequence,
    sequenceCount: messages,
    maxMessages: messages,
    pending: messages,
    consumerSequence: 1,
    targetCount: 1,
    ackPrefix: bytes(prefix),
    filter: filter.joined,
  });
}

describeFabrics("batches", (implementation) => {
  const stage = (): Stage => new Stage(implementation.create(1));

  test("each message has the acknowledgement subject that it would have alone", () => {
    const here = stage();
    const client = here.client();
    client.send("SUB to 7\r\n");
    for (const first of [1, 99_999_950, 2 ** 32 - 50, 2 ** 53 - 200]) {
      const store = storeOf(new Array<string>(110).fill("a.b"), first);
      const view = new MessageView();
      const ack = new AckSubject(ackNames);
      let expected = "";
      for (let index = 0; index < 110 && store.read(first + index, view); index++) {
        ack.write(view, 1, index + 1, 109 - index);
        expected += `MSG a.b 7 ${text(ack.bytes, ack.start, ack.length)} 4\r\nbody\r\n`;
      }
      expect(here.fabric.deliverBatch(here.account, batchOf(store))).toBe(110);
      expect(client.received()).toBe(expected);
    }
  });

  test("a filter selects the subjects that the store's filter selects", () => {
    const here = stage();
    here.fabric.subscribeInternal(here.account, "to", "", 1);
    const subjects = [
      "a",
      "a.b",
      "a.bc",
      "ab",
      "a.b.c",
      "*",
      "a.*",
      "a.>",
      "a*.b",
      ">a",
      "上.b",
      "\udce9.b",
    ];
    const malformed = ["a.", "a..c", ".b", "a.b."];
    const store = storeOf([...subjects, ...malformed]);
    const patterns = [...subjects, "*.b", "*.*", "a.*.c", "*.>", "a.b.>", "a.b.c.d", "b"];
    for (const [index, pattern] of patterns.entries()) {
      for (const list of [[pattern], [patterns[(index * 7) % patterns.length] ?? "", pattern]]) {
        const filter = new SubjectFilter(list);
        const shown: string[] = [];
        const { rows } = here.fabric;
        here.onRow = (_, row): void => {
          shown.push(textAt(rows.bytes, rows.displayStart(row), rows.displayLength(row)));
        };
        here.fabric.deliverBatch(here.account, batchOf(store, filter));
        here.routeRows();
        expect(shown).toEqual(
          [...subjects, ...malformed].filter((one) =>
            filter.matchesAt(utf8Bytes(one), 0, utf8Length(one)),
          ),
        );
      }
    }
  });

  test("a batch ends with the message that makes its receiver too full", () => {
    const here = stage();
    const client = here.client();
    client.send("SUB to 1\r\n");
    here.fabric.setStallBytes(100);
    expect(here.fabric.deliverBatch(here.account, batchOf(storeOf(["a", "a", "a", "a"])))).toBe(2);
    expect(here.fabric.takeStall()).toBe(client.slot);
  });

  test("a batch to many subscribers ends early, so that the caller can check its time budget", () => {
    const here = stage();
    here.client().send(Array.from({ length: 1000 }, (_, sid) => `SUB to ${sid}\r\n`).join(""));
    const store = storeOf(new Array<string>(100).fill("a"));
    expect(here.fabric.deliverBatch(here.account, batchOf(store))).toBe(5);
  });

  test("a batch ends when the subscription has reached its maximum, and sends nothing that is denied", () => {
    const here = stage();
    const store = storeOf(["a", "a", "a", "a"]);
    const denied = here.client({ permissions: here.permissions({ subscribeDeny: ["to"] }) });
    denied.subscribe("*", "1", { filtersDenied: true });
    expect(here.fabric.deliverBatch(here.account, batchOf(store))).toBe(0);
    here.client().send("SUB to 1\r\nUNSUB 1 3\r\n");
    expect(here.fabric.deliverBatch(here.account, batchOf(store))).toBe(3);
    expect(denied.received()).toBe("");
  });

  test("a direct get has the header block that MessageMetadata writes, on any date", () => {
    const here = stage();
    const client = here.client();
    client.send("SUB to 1\r\n");
    const dice = new Dice(5);
    const metadata = new MessageMetadata("S");
    const to = { bytes: bytes("to"), replyStart: 0, replyLength: 2 };
    const edges = ["1970-01-01", "2000-02-29", "2024-03-01", "2027-01-01", "2100-03-01"];
    const times = edges.flatMap((day) => [0, -1].map((step) => Date.parse(day) * 1000 + step));
    const others = dice.many(400, 400, () => dice.below(2 ** 32) * 1e6 + dice.below(1e3) * 1e3);
    for (const timeMicros of [...times.filter((time) => time >= 0), ...others]) {
      const own = dice.pick([
        "",
        "NATS/1.0\r\nNats-Sequence: 9\r\nNats-Num-Pending: 4\r\nA: b\r\n\r\n",
      ]);
      const message = {
        sequence: dice.pick([1, 2 ** 53 - 1]),
        timeMicros,
        restNanos: dice.pick([0, 10, 999]),
        bytes: bytes(`key${own}value`),
        subjectStart: 0,
        subjectLength: 3,
        bodyStart: 3 + own.length,
        bodyLength: 5,
      };
      const purpose = dice.pick(["get", "batch"] as const);
      const batchProgress = {
        pending: dice.pick([0, 2 ** 53 - 1]),
        lastSequence: message.sequence - 1,
      };
      const target = purpose === "batch" ? { ...to, batchProgress } : to;
      const lines = metadata.firstLines(message.bytes, 3, own.length, purpose);
      here.fabric.queueStoredReply(target, lines, message);
      expect(here.fabric.sendStoredReplies(here.account)).toBe(1);
      metadata.begin(message.bytes, 3, own.length, purpose);
      metadata.subjectText("key");
      metadata.sequence(message.sequence);
      metadata.time(timeMicros, message.restNanos);
      if (purpose === "batch") {
        metadata.line("Nats-Num-Pending: ", batchProgress.pending);
        metadata.line("Nats-Last-Sequence: ", batchProgress.lastSequence);
      }
      const block = text(metadata.end(), 0, metadata.length);
      const line = `HMSG to 1 ${block.length} ${block.length + 5}\r\n`;
      expect(client.received()).toBe(`${line}${block}value\r\n`);
    }
  });

  test("acknowledgements become ranges up to the first that is not plain", () => {
    const here = stage();
    const client = here.client();
    here.fabric.subscribeInternal(here.account, `${prefix}>`, "", 1);
    here.fabric.subscribeInternal(here.account, "$JS.ACK.S.D.>", "", 2);
    const ack = (sequence: number | string, rest = "0\r\n"): string =>
      `PUB ${prefix}1.${sequence}.3.4.5 ${rest}\r\n`;
    const read = (input: string): unknown[] => {
      let found: unknown[] = [];
      here.onRow = (_, row): void => {
        if (row === 0) {
          const count = here.fabric.rows.readAcks(0, prefix.length, 1e14 + 1);
          const ranges = here.fabric.rows.acknowledged;
          found = [count, ...ranges.numbers.subarray(0, 2 * ranges.count)];
        }
      };
      client.send(input);
      return found;
    };
    const plain = ack(1) + ack(2, "4\r\n+ACK") + ack(2) + ack("007") + ack(1e14);
    expect(read(plain)).toEqual([5, 1, 2, 2, 1, 7, 1, 1e14, 1]);
    const others = [
      ...[0, -1, "1x", "*", 1e14 + 1, "0000000000000001", "9".repeat(30)].map((one) => ack(one)),
      ...["4\r\n-NAK", "5\r\n+ACKS", "3\r\n+OK", "reply 0\r\n"].map((rest) => ack(2, rest)),
      ...["x.2.3.4.5", "1.2.x.4.5", "1.2.3", "1"].map((end) => `PUB ${prefix}${end} 0\r\n\r\n`),
      "PUB $JS.ACK.S.D.1.2.3.4.5 0\r\n\r\n",
    ];
    for (const other of others) {
      expect([other, ...read(ack(1) + other + ack(3))]).toEqual([other, 1, 1, 1]);
    }
  });

  test("a random subject is read as AckNumbers reads it, or is left to AckNumbers", () => {
    const here = stage();
    here.fabric.subscribeInternal(here.account, `${prefix}>`, "", 1);
    const dice = new Dice(9);
    const numbers = new AckNumbers();
    const { rows } = here.fabric;
    const token = (): string =>
      dice
        .many(1, dice.pick([2, 3, 18]), () => "01234567890123456789/:\xb1"[dice.below(23)])
        .join("");
    let accepted = 0;
    for (let round = 0; round < 3000; round++) {
      const subject = prefix + dice.many(2, 5, token).join(".");
      here.publish(subject, "");
      if (rows.readAcks(0, prefix.length, 2 ** 53) === 1) {
        accepted++;
        expect(numbers.read(bytes(subject), prefix.length, subject.length)).toBe(true);
        expect(rows.acknowledged.first(0)).toBe(numbers.streamSequence);
      }
      here.fabric.clearRows();
    }
    expect(accepted).toBeGreaterThan(100);
  });
});
