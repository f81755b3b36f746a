// Tests a server on the stores that releases before 1.7.0 leave on a file system that ignores case.
// Each test renames directories of a stopped server to get such a store.

import { expect, test } from "bun:test";
import { loadOptionsFromText } from "../../../src/config/load.ts";
import { defaultOptions } from "../../../src/config/options/options.ts";
import { examineStore } from "../../../src/doctor/store-examination.ts";
import { Server } from "../../../src/server/server.ts";
import { SimulatedClient } from "../host/simulated-client.ts";
import { Simulation } from "../host/simulation.ts";

const address = "10.0.0.1";
const store = "/data/jetstream";
const notFound = { error: { code: 404 } };

class Rig {
  readonly #simulation = new Simulation(1);
  readonly machine = this.#simulation.machine(address);
  complaints: readonly string[] = [];
  #server: Server | null = null;
  #client: SimulatedClient | null = null;

  constructor(ignoresCase = true) {
    this.machine.disk.ignoresCase = ignoresCase;
  }

  /** Starts the server with these accounts, and connects to the first one. */
  async start(user = "A", ...others: string[]): Promise<void> {
    const accounts = [user, ...others].map(
      (name) => `${name} { jetstream: enabled, users: [{ user: ${name}, password: ${name} }] }`,
    );
    const text = `jetstream { store_dir: "/data" }\naccounts { ${accounts.join("\n")} }`;
    const host = this.machine.begin();
    const ports = { disk: host.disk, crypto: host.crypto, environment: () => undefined };
    this.complaints = host.log.complaints;
    this.#server = new Server(loadOptionsFromText(text, "/server.conf", ports).options, host);
    await this.#run(this.#server.start());
    const { network, timers } = this.machine.begin();
    const server = { host: address, port: 4222 };
    const client = new SimulatedClient("C", { network, timers, server, user });
    this.#client = client;
    await this.#simulation.time.until(() => client.isConnected);
  }

  async stop(): Promise<void> {
    await this.#run(this.#server?.stop());
    this.machine.kill();
  }

  async crash(): Promise<void> {
    this.machine.losePower();
    await this.start();
  }

  rename(from: string, to: string): void {
    this.machine.disk.rename(`${store}/${from}`, "/moving");
    this.machine.disk.rename("/moving", `${store}/${to}`);
    this.machine.disk.syncVolumeNow(store);
  }

  async api(subject: string, body: object | null = null): Promise<object> {
    const text = body === null ? "" : JSON.stringify(body);
    const reply = await this.#run(this.#client?.request(`$JS.API.${subject}`, text));
    return JSON.parse(reply?.body ?? "");
  }

  async addStream(name: string, messages: number): Promise<void> {
    expect(await this.api(`STREAM.CREATE.${name}`, { name })).not.toHaveProperty("error");
    for (let count = 0; count < messages; count++) {
      await this.#run(this.#client?.request(name, "payload"));
    }
  }

  async addConsumer(stream: string, name: string, acks: number): Promise<void> {
    const config = { durable_name: name, ack_policy: "explicit" };
    await this.api(`CONSUMER.CREATE.${stream}.${name}`, { stream_name: stream, config });
    for (let count = 0; count < acks; count++) {
      let reply = "";
      const subject = `$JS.API.CONSUMER.MSG.NEXT.${stream}.${name}`;
      const pull = this.#client?.pull(subject, "1", (message) => {
        reply = message.reply;
        return true;
      });
      await this.#run(pull);
      await this.#run(this.#client?.request(reply, "+ACK"));
    }
  }

  async expectMessages(stream: string, messages: number): Promise<void> {
    expect(await this.api(`STREAM.INFO.${stream}`)).toHaveProperty("state.messages", messages);
  }

  async expectHealthyStore(): Promise<void> {
    const before = this.machine.disk.files();
    const wanted = { directory: store, options: defaultOptions.jetStream, isThorough: true };
    const findings = Array.fromAsync(examineStore(this.machine.begin(), wanted));
    expect(await this.#run(findings)).toEqual([]);
    expect(this.machine.disk.files()).toEqual(before);
  }

  async #run<T>(work: T): Promise<Awaited<T>> {
    let isDone = false;
    void Promise.allSettled([work]).then(() => {
      isDone = true;
    });
    await this.#simulation.time.until(() => isDone);
    return await work;
  }
}

test("a stream and a consumer keep their state in directories of another spelling", async () => {
  const rig = new Rig();
  await rig.start();
  await rig.addStream("S", 3);
  await rig.addConsumer("S", "W", 2);
  await rig.stop();
  rig.rename("A/streams/S/consumers/W", "A/streams/S/consumers/w");
  rig.rename("A/streams/S", "A/streams/s");
  await rig.expectHealthyStore();
  await rig.start();
  await rig.addStream("s", 1);
  await rig.addConsumer("S", "w", 1);
  await rig.crash();
  await rig.expectMessages("S", 3);
  await rig.expectMessages("s", 1);
  expect(await rig.api("CONSUMER.INFO.S.W")).toHaveProperty("ack_floor.stream_seq", 2);
  expect(await rig.api("CONSUMER.INFO.S.w")).toHaveProperty("ack_floor.stream_seq", 1);
  await rig.api("CONSUMER.DELETE.S.W");
  await rig.crash();
  expect(await rig.api("CONSUMER.NAMES.S")).toHaveProperty("consumers", ["w"]);
});

test.each(["aux", "AUX"])(
  "a stream that a rollback created again in %s replaces the older one, whose files are kept",
  async (directory) => {
    const rig = new Rig();
    await rig.start();
    await rig.addStream("aux", 1);
    await rig.stop();
    rig.rename("A/streams/%_aux_1", "A/newer");
    await rig.start();
    await rig.addStream("aux", 3);
    // The journal of small files still lists the alternate directory.
    rig.machine.kill();
    rig.rename("A/newer", `A/streams/${directory}`);
    await rig.start();
    expect(rig.complaints.join()).toContain("%_aux_1 is kept as %-superseded-1");
    await rig.expectMessages("aux", 1);
    await rig.api("STREAM.DELETE.aux");
    await rig.crash();
    expect(await rig.api("STREAM.INFO.aux")).toMatchObject(notFound);
    await rig.stop();
    rig.rename("A/streams/%-superseded-1", "A/streams/%_aux_1");
    await rig.start();
    await rig.expectMessages("aux", 3);
  },
);

test("an account whose name changed in case is refused until its directory is renamed", async () => {
  const rig = new Rig();
  await rig.start("A");
  await rig.addStream("S", 2);
  await rig.stop();
  await expect(rig.start("a")).rejects.toThrow(`${store}/A has the streams of account "A"`);
  rig.machine.kill();
  rig.rename("A", "a");
  await rig.start("a");
  await rig.expectMessages("S", 2);
});

test.each([true, false])(
  "an account never gets the streams of a similar one (case is ignored: %p)",
  async (ignoresCase) => {
    const rig = new Rig(ignoresCase);
    await rig.start("A");
    await rig.addStream("S", 2);
    await rig.stop();
    await rig.start("a", ...(ignoresCase ? ["A"] : []));
    await rig.addStream("S", 1);
    await rig.stop();
    await rig.start("a");
    await rig.expectMessages("S", 1);
  },
);
