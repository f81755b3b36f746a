// Tests leaf nodes and hubs in every mix of Midge and nats-server.

import { describe, expect, test } from "bun:test";
import {
  connect,
  createInbox,
  headers,
  type Msg,
  type NatsConnection,
} from "@nats-io/transport-node";
import { startLeafnodePair } from "../support/leafnode-pair.ts";
import { hasReference, skipNote } from "./both-servers.ts";
import { mixes } from "./leafnode-mixes.ts";

const accounts = `accounts {
  A { users: [{ user: a, password: a }] }
  B { users: [{ user: b, password: b }] }
  SYS { users: [{ user: s, password: s }] }
}
system_account: SYS`;

function collect(connection: NatsConnection, subject: string, queue?: string): Msg[] {
  const messages: Msg[] = [];
  connection.subscribe(subject, {
    ...(queue === undefined ? {} : { queue }),
    callback: (_error, message) => void messages.push(message),
  });
  return messages;
}

/** Waits until all earlier messages have crossed the link, by sending one more after them. */
async function crossed(from: NatsConnection, to: NatsConnection): Promise<void> {
  const subject = createInbox();
  const answering = to.subscribe(subject, {
    callback: (_error, message) => void message.respond(),
  });
  await to.flush();
  for (;;) {
    try {
      await from.request(subject, "", { timeout: 2000 });
      break;
    } catch {
      // The subscription interest has not propagated yet.
    }
  }
  answering.unsubscribe();
}

async function exchange(from: NatsConnection, to: NatsConnection): Promise<void> {
  const plain = collect(to, "plain.>");
  const work = `work.${crypto.randomUUID()}`;
  const groups = [collect(to, work, "g"), collect(to, work, "g")];
  to.subscribe("ask", {
    callback: (_error, message) => void message.respond(`heard ${message.string()}`),
  });
  await crossed(from, to);
  const told = headers();
  told.set("Kind", "letter");
  from.publish("plain.one", "1");
  from.publish("plain.two", "2", { headers: told });
  for (let index = 0; index < 20; index++) {
    from.publish(work, String(index));
  }
  await crossed(from, to);
  expect(plain.map((message) => [message.subject, message.string()])).toEqual([
    ["plain.one", "1"],
    ["plain.two", "2"],
  ]);
  expect(plain[1]?.headers?.get("Kind")).toBe("letter");
  expect(groups.map(({ length }) => length).reduce((sum, length) => sum + length)).toBe(20);
  const answer = await from.request("ask", "you", { timeout: 5000 });
  expect(answer.string()).toBe("heard you");
  await expect(from.request("nobody.there", "", { timeout: 5000 })).rejects.toThrow(
    "no responders",
  );
}

describe.skipIf(!hasReference)(`leaf nodes${skipNote}`, () => {
  describe.each(mixes)("%s", (_name, mix) => {
    test("exchange all kinds of messages in the global account", async () => {
      await using pair = await startLeafnodePair(mix);
      await exchange(pair.atHub, pair.atLeaf);
      await exchange(pair.atLeaf, pair.atHub);
    });

    test.each([
      ["", ""],
      ["without masks", "ws_no_masking: true"],
      ["compressed", "ws_compression: true"],
    ])("exchange messages over websockets %s", async (_how, remote) => {
      await using pair = await startLeafnodePair({
        ...mix,
        hubConfig: 'websocket { listen: "127.0.0.1:-1", no_tls: true, compression: true }',
        scheme: "ws",
        remote,
      });
      await exchange(pair.atHub, pair.atLeaf);
      await exchange(pair.atLeaf, pair.atHub);
    });

    test("exchange messages between accounts with different names", async () => {
      await using pair = await startLeafnodePair({
        ...mix,
        hubConfig: accounts,
        leafConfig: accounts,
        login: "a:a",
        remote: "account: B",
        hubUser: { user: "a", pass: "a" },
        leafUser: { user: "b", pass: "b" },
      });
      await exchange(pair.atHub, pair.atLeaf);
      await exchange(pair.atLeaf, pair.atHub);
    });

    test("receive the streams that the hub's account imports", async () => {
      const trading = `accounts {
        A {
          users: [{ user: a, password: a }]
          imports: [{ stream: { account: S, subject: "news.*" }, prefix: "from" }]
        }
        S { users: [{ user: s, password: s }], exports: [{ stream: "news.>" }] }
      }`;
      await using pair = await startLeafnodePair({
        ...mix,
        hubConfig: trading,
        login: "a:a",
        hubUser: { user: "a", pass: "a" },
      });
      const heard = [collect(pair.atLeaf, "from.>"), collect(pair.atLeaf, "from.news.*", "g")];
      await crossed(pair.atHub, pair.atLeaf);
      const source = await connect({ servers: pair.hub.url, user: "s", pass: "s" });
      source.publish("news.tea", "hot");
      source.publish("news.tea", "cold");
      await source.flush();
      await crossed(pair.atHub, pair.atLeaf);
      for (const messages of heard) {
        expect(messages.map((one) => `${one.subject} ${one.string()}`)).toEqual([
          "from.news.tea hot",
          "from.news.tea cold",
        ]);
      }
      await source.close();
    });

    test("call services that the hub's account imports, and vice versa", async () => {
      const trading = `accounts {
        A {
          users: [{ user: a, password: a }]
          imports: [{ service: { account: S, subject: "price" }, to: "ask.price" }]
        }
        S { users: [{ user: s, password: s }], exports: [{ service: "price" }] }
      }`;
      await using pair = await startLeafnodePair({
        ...mix,
        hubConfig: trading,
        leafConfig: trading,
        login: "a:a",
        remote: "account: A",
        hubUser: { user: "a", pass: "a" },
        leafUser: { user: "a", pass: "a" },
      });
      const { hub, leaf, atHub, atLeaf } = pair;
      for (const [server, asker] of [
        [hub, atLeaf],
        [leaf, atHub],
      ] as const) {
        const service = await connect({ servers: server.url, user: "s", pass: "s" });
        service.subscribe("price", {
          callback: (_error, message) => void message.respond(`for ${message.string()}`),
        });
        await service.flush();
        const answer = await asker.request("ask.price", "tea", { timeout: 5000 });
        expect(answer.string()).toBe("for tea");
        await service.close();
      }
    });
  });
});
