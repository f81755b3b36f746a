// Runs `midge backup` against simulated servers, from a machine with its own disk. A further,
// standalone server receives the restores that a test wants to look at.

import { expect } from "bun:test";
import { commandResult } from "../../support/run-command.ts";
import type { SimulatedMachine } from "../host/simulation.ts";
import { StreamCluster } from "../streams/support/stream-cluster.ts";
import { success } from "../streams/support/watcher.ts";

export const directory = "/backups";
/** The index of the standalone server. */
export const spare = 5;

export interface StoredMessage {
  readonly seq: number;
  readonly subject: string;
  readonly data?: string;
  readonly time: string;
}

export interface ListedPoint {
  readonly time: string;
  readonly consistent: boolean;
  readonly missing: readonly string[];
  readonly stored_bytes: number;
  readonly warnings: readonly string[];
  readonly streams: readonly { name: string; messages: number; exact: boolean }[];
}

export class BackupWorld {
  readonly cluster: StreamCluster;
  readonly machine: SimulatedMachine;
  readonly replicas: number;

  constructor(replicas: number, seed: number) {
    this.replicas = replicas;
    this.cluster = replicas === 1 ? StreamCluster.standalone(seed) : new StreamCluster(seed);
    this.cluster.start(spare, { cluster: null });
    this.machine = this.cluster.simulation.machine("10.0.9.9");
    this.machine.disk.capacity = Number.POSITIVE_INFINITY;
  }

  static async play(
    replicas: number,
    seed: number,
    story: (world: BackupWorld) => Promise<void>,
  ): Promise<void> {
    const world = new BackupWorld(replicas, seed);
    await world.cluster.play(async () => {
      await world.api("STREAM.NAMES", "", spare);
      await story(world);
    });
  }

  /** `words` begins with the action, and omits the directory. */
  run(words: string, at = 0): ReturnType<typeof commandResult> {
    const [action = "", ...rest] = words.split(" ");
    const server = this.cluster.machine(at).address;
    const args = ["backup", action, directory, ...rest, "-s", server];
    return commandResult(this.machine.begin(), args);
  }

  /** Returns the output of a command that must succeed. */
  async done(words: string, at = 0): Promise<string> {
    const { text, code } = await this.run(words, at);
    expect(`${code} ${text}`).toStartWith("0 ");
    return text;
  }

  /** Returns the output of a command that must fail. */
  async failed(words: string, at = 0): Promise<string> {
    const { text, code } = await this.run(words, at);
    expect(`${code} ${text}`).toStartWith("1 ");
    return text;
  }

  async create(at = 0): Promise<ListedPoint> {
    const point = jsonIn(await this.done("create --json", at));
    await this.cluster.pause(5);
    return point;
  }

  async points(): Promise<readonly ListedPoint[]> {
    return jsonIn(await this.done("list --json")).points;
  }

  // biome-ignore lint/suspicious/noExplicitAny: a test reads whichever field it expects.
  async api(subject: string, body: object | string = "", at = 0): Promise<any> {
    return JSON.parse(await this.cluster.ask(at, `$JS.API.${subject}`, body, success));
  }

  /** The stream's subjects are its name in lower case, and one more token. */
  async addStream(name: string, config: object = {}): Promise<void> {
    const subjects = "mirror" in config ? [] : [`${name.toLowerCase()}.*`];
    const whole = { name, subjects, num_replicas: this.replicas, ...config };
    await this.api(`STREAM.CREATE.${name}`, whole);
  }

  async addWorker(stream: string, name = "W"): Promise<void> {
    const config = { durable_name: name, ack_policy: "explicit" };
    await this.api(`CONSUMER.CREATE.${stream}.${name}`, { stream_name: stream, config });
  }

  /** Returns the sequence. */
  async put(subject: string, body: string, headers = ""): Promise<number> {
    const block = headers === "" ? "" : `${headers}\r\n`;
    const reply = await this.cluster.client(0).request(subject, body, block, 20_000);
    expect(reply?.body).toContain('"seq"');
    return JSON.parse(reply?.body ?? "").seq;
  }

  /** Returns incompressible text. */
  noise(length: number): string {
    return this.cluster.simulation.random.bytes(length).toBase64().slice(0, length);
  }

  async messages(stream: string, at = 0): Promise<readonly StoredMessage[]> {
    const messages: StoredMessage[] = [];
    const { state } = await this.api(`STREAM.INFO.${stream}`, "", at);
    while (messages.length < state.messages) {
      const request = { seq: (messages.at(-1)?.seq ?? 0) + 1, next_by_subj: ">" };
      messages.push((await this.api(`STREAM.MSG.GET.${stream}`, request, at)).message);
    }
    return messages;
  }

  /** Replaces the streams of the standalone server with those of a point. Returns their names. */
  async restore(time: string): Promise<readonly string[]> {
    const names = async (): Promise<string[]> =>
      (await this.api("STREAM.NAMES", "", spare)).streams ?? [];
    for (const name of await names()) {
      await this.api(`STREAM.DELETE.${name}`, "", spare);
    }
    await this.done(`restore --at ${time} --replicas 1`, spare);
    return await names();
  }

  /** The content of the backup directory's files, by their paths in it. */
  files(): ReadonlyMap<string, Uint8Array> {
    const all = [...this.machine.disk.files()];
    return new Map(all.map(([path, bytes]) => [path.slice(directory.length + 1), bytes]));
  }

  setFiles(files: ReadonlyMap<string, Uint8Array>): void {
    const { disk } = this.machine;
    disk.removeDirectory(directory);
    disk.makeDirectory(`${directory}/points`);
    disk.makeDirectory(`${directory}/packs`);
    for (const [path, bytes] of files) {
      using file = disk.openFile(`${directory}/${path}`, "create");
      file.write(bytes, 0, bytes.length, 0);
      file.syncNow();
    }
    for (const path of ["/", directory, `${directory}/points`, `${directory}/packs`]) {
      disk.syncDirectoryNow(path);
    }
  }

  /** The uncompressed content of all packs. */
  storedText(): string {
    return [...this.files()]
      .filter(([path]) => path.endsWith(".pack"))
      .map(([, bytes]) => Bun.zstdDecompressSync(bytes.subarray(0, -32)).toString("latin1"))
      .join("");
  }
}

// biome-ignore lint/suspicious/noExplicitAny: a test reads whichever field it expects.
export function jsonIn(output: string): any {
  return JSON.parse(output.trimEnd().split("\n").at(-1) ?? "");
}
