// Tests that each API request gets exactly one reply, even before the cluster has a leader and
// during leader changes.

import { expect, test } from "bun:test";
import { assert, required } from "../../../../src/base/assert.ts";
import { nameHash } from "../../../../src/config/account-hashes.ts";
import { headerBlock } from "../../../../src/protocol/headers.ts";
import type { Received } from "../../host/simulated-client.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const unavailable = 10_008;

interface Answer {
  readonly error?: { readonly err_code: number };
  readonly streams?: readonly string[];
}

/** Sends requests and records the replies to each. */
class Questions {
  readonly answers: Map<string, Answer[]> = new Map();
  readonly #cluster: StreamCluster;
  #count = 0;

  constructor(cluster: StreamCluster) {
    this.#cluster = cluster;
    for (const at of [0, 1, 2]) {
      cluster.client(at).subscribe(`answers.${at}.>`, ({ subject, body }) => {
        this.answers.get(subject)?.push(JSON.parse(body) as Answer);
      });
    }
  }

  /** Sends requests to all servers in turn, `pause` milliseconds apart. */
  async askFor(millis: number, pause: number, requests: readonly string[]): Promise<void> {
    const { time } = this.#cluster.simulation;
    const end = time.monotonicMillis() + millis;
    while (time.monotonicMillis() < end) {
      for (const request of requests) {
        const count = this.#count++;
        const at = count % 3;
        const client = this.#cluster.client(at);
        if (client.isConnected) {
          const reply = `answers.${at}.${count}.${request}`;
          this.answers.set(reply, []);
          client.publish(`$JS.API.${request}`, "", reply);
        }
        await this.#cluster.pause(pause);
      }
    }
  }

  /** Returns all replies received for this kind of request. */
  of(request: string): readonly Answer[] {
    return [...this.answers].flatMap(([reply, all]) => (reply.endsWith(request) ? all : []));
  }

  get max(): number {
    return Math.max(...[...this.answers.values()].map((all) => all.length));
  }
}

const codeOf = ({ error }: Answer): number => error?.err_code ?? 0;
const success = ({ body }: Received): true | null => (body.includes('"error"') ? null : true);

test("a request sent before the cluster has a leader gets one response, from the new leader", async () => {
  const cluster = new StreamCluster(21);
  await cluster.play(async () => {
    const questions = new Questions(cluster);
    const requests = ["STREAM.DELETE.X", "STREAM.INFO.X", "STREAM.NAMES", "CONSUMER.NAMES.X"];
    await questions.askFor(3000, 30, requests);
    await cluster.pause(5000);
    expect(questions.max).toBe(1);
    const unanswered = [...questions.answers.values()].filter((all) => all.length === 0);
    expect(unanswered).toHaveLength(0);
  });
}, 60_000);

test("a request to a new cluster without a quorum is rejected once, before clients time out", async () => {
  const cluster = new StreamCluster(22, [0, 1]);
  await cluster.play(async () => {
    const questions = new Questions(cluster);
    await questions.askFor(6000, 100, ["STREAM.DELETE.X", "STREAM.NAMES", "INFO", "STREAM.INFO.X"]);
    await cluster.pause(5000);
    expect(questions.max).toBe(1);
    expect(new Set([...questions.answers.values()].flat().map(codeOf))).toEqual(
      new Set([unavailable]),
    );
    expect([...questions.answers.values()].every((all) => all.length === 1)).toBe(true);
  });
}, 60_000);

test("each request gets at most one response while leaders change", async () => {
  const cluster = new StreamCluster(23);
  await cluster.play(async () => {
    const stream = { name: "S", subjects: ["s.*"], num_replicas: 3 };
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", JSON.stringify(stream), success);
    const questions = new Questions(cluster);
    const requests = ["STREAM.DELETE.X", "STREAM.NAMES", "STREAM.INFO.S", "CONSUMER.INFO.S.C"];
    const asking = questions.askFor(9000, 5, requests);
    const admin = cluster.administrator(0);
    for (let round = 0; round < 2; round++) {
      await cluster.ask(admin, "$JS.API.META.LEADER.STEPDOWN", "", success);
      await cluster.ask(1, "$JS.API.STREAM.LEADER.STEPDOWN.S", "", success);
      await cluster.pause(500);
      const at = 1 + (round % 2);
      cluster.kill(at);
      await cluster.pause(1500);
      cluster.start(at);
      await cluster.pause(2500);
    }
    await asking;
    await cluster.pause(5000);
    expect(questions.max).toBe(1);
    expect(questions.of("STREAM.INFO.S").map(codeOf)).not.toContain(10_059);
    const named = questions.of("STREAM.NAMES").filter((answer) => codeOf(answer) === 0);
    expect(named.every(({ streams }) => streams?.includes("S"))).toBe(true);
  });
}, 60_000);

test.each([0, 1, 2])(
  "a request to server %i before it has connected to its peers gets one response afterwards",
  async (first) => {
    const cluster = new StreamCluster(24, [first]);
    await cluster.play(async () => {
      await cluster.pause(500);
      const client = cluster.client(first);
      const answers: string[] = [];
      client.subscribe("answers", ({ body }) => answers.push(body));
      client.publish("$JS.API.STREAM.CREATE.S", '{"name":"S","num_replicas":3}', "answers");
      await cluster.pause(500);
      for (const at of [0, 1, 2].filter((one) => one !== first)) {
        cluster.start(at);
      }
      await cluster.pause(3500);
      expect(answers).toEqual([expect.stringContaining('"did_create":true')]);
    });
  },
  60_000,
);

test("a request sent right after a stream's leader is killed is answered by the next leader", async () => {
  const cluster = new StreamCluster(25);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", { name: "S", num_replicas: 3 }, success);
    const leader = await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", ({ body }) =>
      cluster.at(JSON.parse(body).cluster.leader),
    );
    const questions = new Questions(cluster);
    await cluster.pause(3000);
    cluster.kill(leader);
    await cluster.pause(5);
    await questions.askFor(1000, 7, ["STREAM.INFO.S"]);
    await cluster.pause(3000);
    expect([...questions.answers.values()].filter((all) => all.length !== 1)).toEqual([]);
    expect(new Set(questions.of("STREAM.INFO.S").map(codeOf))).toEqual(new Set([0]));
  });
}, 60_000);

test("a request is not sent to a server that neither accepts nor executes it", async () => {
  const cluster = new StreamCluster(24);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", { name: "S" }, success);
    const listeners = (subject: string): number => {
      const { broker, accounts } = required(cluster.server(0), "the server");
      const { fabric, account } = broker.internalClient(required(accounts.system, "the account"));
      return fabric.match(account, subject).filter(({ queue }) => queue === "").length;
    };
    expect(listeners("$JS.API.STREAM.INFO.S")).toBe(0);
    expect(listeners("$JS.API.META.RESCUE")).toBe(3);
  });
}, 60_000);

test("a request that names another server is accepted, unless that server accepts it itself", async () => {
  const cluster = new StreamCluster(25);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", { name: "S" }, success);
    const [named, entry] = [0, 1].map((at) => {
      const server = required(cluster.server(at), "the server");
      const system = required(server.accounts.system, "the account");
      return { server, client: server.broker.internalClient(system) };
    });
    assert(named !== undefined && entry !== undefined, "two servers run");
    const { name, host, accounts } = named.server;
    const info = JSON.stringify({ acc: accounts.global.name, server: name });
    const headers = headerBlock([["Nats-Request-Info", info]]);
    let replies = 0;
    using _ = entry.client.subscribe("answer", { deliver: () => void replies++ });
    const request = async (): Promise<void> => {
      await cluster.pause(100);
      entry.client.publish("$JS.API.STREAM.INFO.S", "", { reply: "answer", headers });
      await cluster.pause(1000);
    };
    await request();
    expect(replies).toBe(1);
    // Releases up to 2.0.0 advertise this, and receive all requests.
    const owner = `$MIDGE.API.OWNER.${nameHash(host.crypto, ` ${name}`)}`;
    using _earlier = named.client.subscribe(owner, { deliver: () => undefined });
    await request();
    expect(replies).toBe(1);
  });
}, 60_000);
