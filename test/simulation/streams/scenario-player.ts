// Plays a scenario on a three-server cluster. Lines that begin with ">" are commands, and the
// result of each is written below it. A server is named by its role for the stream (leader,
// follower, or other for the second follower), or by its role at the last "roles" command (first,
// second, third).
//
//   wait 15                             seconds; after 10 idle seconds, logs drop the entries that
//                                       are persisted elsewhere
//   stream max_msgs=5                   create a stream with three replicas
//   consumer                            create a pull consumer with acknowledgements
//   publish a b c                       retry each message until it is acknowledged or rejected
//   try a                               publish once
//   at once a b c, stepdown             publish concurrently, then run another command before any
//                                       reply
//   take 3                              fetch from the consumer and acknowledge; keep 3 does not
//                                       acknowledge
//   ack a                               acknowledge a kept message; a new leader may not know the
//                                       delivery and stay silent
//   read follower                       read the last message from that replica; read cut: from the
//                                       last one cut off
//   kill leader   power leader   wipe leader   cut leader   restart leader     power all
//   damage leader meta                  flip one bit in a file whose path contains this text, and
//                                       end the process
//   damage leader messages/0 abc        the same, within that message
//   start                               start all stopped servers and heal the network; start
//                                       first: only that one
//   stepdown   remove follower          transfer leadership, or move the replica to another server
//   flood other                         its client requests a lot of data from another server and
//                                       does not read it
//   streams                             list the streams
//   same                                print what all replicas store once the cluster is idle

import type { Received } from "../host/simulated-client.ts";
import { agreedReplica } from "./support/replica-comparison.ts";
import type { StreamCluster } from "./support/stream-cluster.ts";

const floodBytes = 32 * 1024;
const floodCount = 1200;
const names = ["one", "two", "three"];
const success = ({ body }: Received): string | null => (body.includes('"error"') ? null : body);

export class ScenarioPlayer {
  readonly #cluster: StreamCluster;
  readonly #stream: string;
  /** The acknowledgement subjects of the kept messages. */
  readonly #kept: Map<string, string> = new Map();
  #cut = 0;
  /** The servers' roles at the last "roles" command. */
  #roles: readonly number[] = [];

  constructor(cluster: StreamCluster, stream: string) {
    this.#cluster = cluster;
    this.#stream = stream;
  }

  async play(scenario: string): Promise<string> {
    const told: string[] = [];
    for (const line of scenario.split("\n")) {
      if (line.startsWith("> ")) {
        told.push(line, ...(await this.#do(line.slice(2))));
      } else if (line === "" || line.startsWith("#")) {
        told.push(line);
      }
    }
    return told.join("\n");
  }

  async #do(line: string): Promise<readonly string[]> {
    const [verb = "", ...words] = line.split(" ");
    const [first = "", second = "", third = ""] = words;
    const cluster = this.#cluster;
    const verbs: Readonly<Record<string, () => unknown>> = {
      stream: () => this.#make(words),
      consumer: () => this.#makeConsumer(),
      publish: () => this.#publish(words),
      at: () => this.#atOnce(line.slice("at once ".length)),
      take: () => this.#take(Number(first), true),
      keep: () => this.#take(Number(first), false),
      ack: () => this.#acknowledgeLate(first),
      read: () => this.#read(first),
      kill: () => this.#each(first, (at) => cluster.kill(at)),
      power: () => this.#each(first, (at) => cluster.losePower(at)),
      wipe: () => this.#each(first, (at) => cluster.wipe(at)),
      cut: () =>
        this.#each(first, (at) => {
          this.#cut = at;
          cluster.cutOff(at);
        }),
      restart: () => this.#each(first, (at) => this.#restart(at)),
      damage: () => this.#each(first, (at) => this.#damage(at, second, third)),
      start: () => (first === "" ? this.#start() : this.#each(first, (at) => cluster.start(at))),
      roles: () => this.#noteRoles(),
      wait: () => cluster.pause(Number(first) * 1000),
      try: () => this.#tryOnce(first),
      stepdown: () => this.#stepDown(),
      remove: () => this.#each(first, (at) => this.#remove(at)),
      flood: () => this.#each(first, (at) => this.#flood(at)),
      streams: () => this.#streams(),
      same: () => agreedReplica(cluster, this.#stream),
    };
    const act = verbs[verb];
    if (act === undefined) {
      throw new Error(`no such line: ${line}`);
    }
    const told = await act();
    return typeof told === "string" && told !== "" ? [told] : [];
  }

  #ask<T>(
    subject: string,
    body: object | string,
    take: (answer: Received) => T | null,
  ): Promise<T> {
    return this.#cluster.ask(this.#cluster.alive[0] ?? 0, subject, body, take);
  }

  // --- streams

  async #make(words: readonly string[]): Promise<void> {
    const name = this.#stream;
    const settings = Object.fromEntries(
      words.map((word) => word.split("=")).map(([key = "", value = ""]) => [key, settingOf(value)]),
    );
    const config = { name, subjects: [name.toLowerCase()], num_replicas: 3, ...settings };
    await this.#ask(`$JS.API.STREAM.CREATE.${name}`, config, success);
  }

  async #makeConsumer(): Promise<void> {
    const config = { ack_policy: "explicit", durable_name: "C", ack_wait: 2_000_000_000 };
    const consumer = { stream_name: this.#stream, config };
    await this.#ask(`$JS.API.CONSUMER.CREATE.${this.#stream}.C`, consumer, success);
  }

  async #publish(words: readonly string[]): Promise<string> {
    const places: string[] = [];
    for (const word of words) {
      places.push(await this.#publishOne(word));
    }
    return places.join(", ");
  }

  /**
   * Retries after a timeout or error 10008, which both leave the outcome open. The message id makes
   * that safe.
   */
  async #publishOne(word: string): Promise<string> {
    const { alive } = this.#cluster;
    for (let tries = 0; tries < 100; tries++) {
      const client = this.#cluster.client(alive[tries % alive.length] ?? 0);
      const id = `Nats-Msg-Id: ${word}\r\n`;
      const answer = await client.request(this.#stream.toLowerCase(), word, id, 500);
      const place = /"seq":\s*(\d+)/.exec(answer?.body ?? "")?.[1];
      const refusal = /"description":\s*"([^"]*)"/.exec(answer?.body ?? "")?.[1];
      const isOpen = /"err_code":\s*10008/.test(answer?.body ?? "");
      if (!isOpen && (refusal !== undefined || place !== undefined)) {
        const isAgain = answer?.body.includes('"duplicate"');
        return refusal ?? `${place}${isAgain ? " again" : ""}`;
      }
      await this.#cluster.pause(100);
    }
    throw new Error(`${word} is never acknowledged`);
  }

  async #tryOnce(word: string): Promise<string> {
    const client = this.#cluster.client(this.#cluster.alive[0] ?? 0);
    await this.#cluster.pause(5000);
    const answer = await client.request(this.#stream.toLowerCase(), word, "", 3000);
    return /"seq":\s*(\d+)/.exec(answer?.body ?? "")?.[1] ?? "not acknowledged";
  }

  async #atOnce(line: string): Promise<string> {
    const [words = "", next = ""] = line.split(", ");
    const all = words.split(" ").map((word) => this.#publishOne(word));
    await this.#do(next);
    const places = await Promise.all(all);
    // The order of arrival is not guaranteed.
    return places
      .map((place) => Number.parseInt(place, 10))
      .sort((one, other) => one - other)
      .join(", ");
  }

  async #streams(): Promise<string> {
    const answer = await this.#ask("$JS.API.STREAM.NAMES", "", success);
    const { streams } = JSON.parse(answer) as { readonly streams: readonly string[] | null };
    return (streams ?? []).join(" ");
  }

  // --- the consumer

  async #take(count: number, isAcknowledged: boolean): Promise<string> {
    const taken: string[] = [];
    for (let tries = 0; tries < 60 && taken.length < count; tries++) {
      const [one] = await this.#pull();
      if (one !== undefined) {
        taken.push(one.body);
        this.#kept.set(one.body, one.reply);
        if (isAcknowledged) {
          await this.#acknowledge(one.body);
        }
      } else {
        await this.#cluster.pause(200);
      }
    }
    return taken.join(" ");
  }

  async #pull(): Promise<readonly Received[]> {
    const taken: Received[] = [];
    const client = this.#cluster.client(this.#cluster.alive[0] ?? 0);
    const request = '{"batch":1,"expires":1000000000}';
    await client.pull(`$JS.API.CONSUMER.MSG.NEXT.${this.#stream}.C`, request, (one) => {
      if (one.reply.startsWith("$JS.ACK")) {
        taken.push(one);
      }
      return true;
    });
    return taken;
  }

  async #acknowledge(body: string): Promise<void> {
    await this.#ask(this.#kept.get(body) ?? "", "+ACK", ({ headers }) =>
      headers.includes("503") ? null : true,
    );
  }

  async #acknowledgeLate(body: string): Promise<string> {
    const client = this.#cluster.client(this.#cluster.alive[0] ?? 0);
    for (let tries = 0; tries < 100; tries++) {
      const answer = await client.request(this.#kept.get(body) ?? "", "+ACK");
      if (answer === null) {
        return "no answer";
      }
      if (!answer.headers.includes("503")) {
        return "";
      }
      await this.#cluster.pause(100);
    }
    throw new Error(`nobody takes the acknowledgement of ${body}`);
  }

  // --- servers

  /** A partitioned server gets a single request of the kind that only a leader answers. */
  async #read(who: string): Promise<string> {
    const subject = this.#stream.toLowerCase();
    if (who === "cut") {
      const get = `$JS.API.STREAM.MSG.GET.${this.#stream}`;
      const answer = await this.#cluster
        .client(this.#cut)
        .request(get, `{"last_by_subj":"${subject}"}`);
      return atob(/"data":\s*"([^"]*)"/.exec(answer?.body ?? "")?.[1] ?? "") || "no answer";
    }
    const client = this.#cluster.client(await this.#find(who));
    const get = `$JS.API.DIRECT.GET.${this.#stream}.${subject}`;
    return this.#cluster.ask(client, get, "", ({ body }) => body || null);
  }

  async #noteRoles(): Promise<void> {
    const found: number[] = [];
    for (const who of ["leader", "follower", "other"]) {
      found.push(await this.#find(who));
    }
    this.#roles = found;
  }

  async #find(who: string): Promise<number> {
    const noted = this.#roles[["first", "second", "third"].indexOf(who)];
    if (noted !== undefined) {
      return noted;
    }
    const leader = await this.#ask(`$JS.API.STREAM.INFO.${this.#stream}`, "", ({ body }) => {
      const name = /"leader":\s*"(\w+)"/.exec(body)?.[1];
      return name === undefined ? null : name;
    });
    const others = names.filter((other) => other !== leader);
    const name = who === "leader" ? leader : others[who === "follower" ? 0 : 1];
    return names.indexOf(name ?? "");
  }

  async #each(who: string, act: (at: number) => unknown): Promise<string> {
    const all = who === "all" ? this.#cluster.alive : [await this.#find(who)];
    let told = "";
    for (const at of all) {
      const answer = await act(at);
      told += typeof answer === "string" ? answer : "";
    }
    return told;
  }

  async #restart(at: number): Promise<void> {
    await this.#cluster.stop(at);
    this.#cluster.kill(at);
    this.#cluster.start(at);
  }

  #damage(at: number, part: string, text: string): Promise<void> {
    const what = this.#cluster.damage(at, (path) => path.includes(part), text);
    if (what === "nothing") {
      throw new Error(`there is no file with ${part}`);
    }
    return Promise.resolve();
  }

  /** Floods a client that does not read, and reports whether the leader changed. */
  async #flood(at: number): Promise<string> {
    const leader = await this.#find("leader");
    const deaf = this.#cluster.deafClient(at);
    await this.#cluster.pause(1000);
    deaf.subscribe("flood", () => undefined);
    await this.#cluster.pause(1000);
    deaf.stopReading();
    const body = "x".repeat(floodBytes);
    for (let count = 0; count < floodCount; count++) {
      this.#cluster.client(leader).publish("flood", body);
      await this.#cluster.pause(1);
    }
    await this.#cluster.pause(5000);
    const isSame = leader === (await this.#find("leader"));
    deaf.close();
    return isSame ? "the same one leads" : "another one leads";
  }

  async #remove(at: number): Promise<void> {
    const subject = `$JS.API.STREAM.PEER.REMOVE.${this.#stream}`;
    await this.#cluster.client(at).request(subject, JSON.stringify({ peer: names[at] }));
  }

  async #stepDown(): Promise<void> {
    const subject = `$JS.API.STREAM.LEADER.STEPDOWN.${this.#stream}`;
    await this.#cluster.client(this.#cluster.alive[0] ?? 0).request(subject);
  }

  #start(): void {
    this.#cluster.simulation.network.healAll();
    for (const at of names.keys()) {
      if (!this.#cluster.alive.includes(at)) {
        this.#cluster.start(at);
      }
    }
  }
}

function settingOf(text: string): unknown {
  return /^(?:\d+|true|false)$/.test(text) ? JSON.parse(text) : text;
}
