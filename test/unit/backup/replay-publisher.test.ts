// Checks how the publisher of a replay treats missing, rejected and foreign acknowledgements.

import { expect, test } from "bun:test";
import { BackupApi } from "../../../src/backup/backup-api.ts";
import { ReplayPublisher } from "../../../src/backup/replay-publisher.ts";
import { ReplayTarget } from "../../../src/backup/replay-target.ts";
import { utf8Text } from "../../../src/base/bytes.ts";
import { utf8Bytes } from "../../../src/base/text.ts";
import { ClientConnection } from "../../../src/client/client-connection.ts";
import { Fields } from "../../../src/formats/json-fields.ts";
import { Simulation } from "../../simulation/host/simulation.ts";

const tooMany = { error: { code: 429, err_code: 10_167, description: "too many requests" } };

/** Publishes on a, b and c. `ackOf` returns null for a message that gets no reply. */
async function publish(
  windowSeconds: number,
  ackOf: (subject: string, attempt: number) => object | null,
): Promise<{ sent: string; reordered: number; error: string }> {
  const simulation = new Simulation(1);
  const host = simulation.machine("10.0.0.1").begin();
  const sids = new Map<string, string>();
  const sent: string[] = [];
  const client = new ClientConnection(
    host,
    ({ data }) => {
      const send = (text: string): void => void host.timers.after(1, () => data(utf8Bytes(text)));
      const receive = (line: string): void => {
        const [verb, subject = "", reply = ""] = line.split(" ");
        if (verb === "PING") {
          send("PONG\r\n");
        } else if (verb === "SUB") {
          sids.set(subject, reply);
        } else if (verb === "PUB") {
          sent.push(subject);
          const ack = ackOf(subject, sent.filter((one) => one === subject).length);
          const body = JSON.stringify({ stream: "S", seq: sent.length, ...ack });
          const sid = sids.get(reply.replace(/\d+$/, "*"));
          send(ack === null ? "" : `MSG ${reply} ${sid} ${body.length}\r\n${body}\r\n`);
        }
      };
      send('INFO {"max_payload":1024}\r\n');
      return { send: (bytes) => utf8Text(bytes).split("\r\n").forEach(receive), end: () => null };
    },
    () => null,
  );
  const deps = { ...host, warn: (): null => null, progress: (): null => null };
  const info = new Fields({ config: { duplicate_window: windowSeconds * 1e9 } });
  const copies = [..."abc"].map((subject) => ({ subject, payload: new Uint8Array(0) }));
  const outcome = { isOver: false, reordered: 0, error: "" };
  void (async (): Promise<void> => {
    await client.join({}, "_INBOX");
    const api = new BackupApi(deps, { client, prefix: "$JS.API", account: "" });
    using publisher = new ReplayPublisher(api, new ReplayTarget("S", info, new Map(), []));
    await publisher
      .publish(copies, () => null)
      .catch((failure: Error) => {
        outcome.error = failure.message;
      });
    Object.assign(outcome, { isOver: true, reordered: publisher.reordered });
  })();
  await simulation.time.until(() => outcome.isOver);
  return { sent: sent.join(""), reordered: outcome.reordered, error: outcome.error };
}

test("a rejected message is repeated, and counted if a later one has overtaken it", async () => {
  const outcome = await publish(120, (subject, attempt) =>
    subject === "b" && attempt < 3 ? tooMany : {},
  );
  expect(outcome).toEqual({ sent: "abcbb", reordered: 1, error: "" });
});

test("an unconfirmed message is repeated only within the duplicate window", async () => {
  const ackOf = (subject: string, attempt: number): object | null =>
    subject === "c" && attempt === 1 ? null : {};
  expect(await publish(120, ackOf)).toEqual({ sent: "abcc", reordered: 0, error: "" });
  expect(await publish(1, ackOf)).toMatchObject({
    sent: "abc",
    error: expect.stringContaining("not confirmed within the stream's duplicate window"),
  });
});

test("another stream's acknowledgement stops the replay at its first message", async () => {
  expect(await publish(120, () => ({ stream: "OTHER" }))).toMatchObject({
    sent: "a",
    error: expect.stringContaining("stream OTHER received the message on a instead"),
  });
});
