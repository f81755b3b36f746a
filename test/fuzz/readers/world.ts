// Whole simulated servers whose input is tampered with. A run fails if a server throws, if it logs
// that it had to contain an unexpected error, or if it no longer serves a well-behaved client
// afterwards.

import { isContainedError } from "../../../src/base/input-guard.ts";
import { loadOptionsFromText } from "../../../src/config/load.ts";
import type { HttpReply, HttpRequest } from "../../../src/ports/http.ts";
import type { Socket, SocketHandlers } from "../../../src/ports/network.ts";
import { Server } from "../../../src/server/server.ts";
import { SimulatedClient } from "../../simulation/host/simulated-client.ts";
import type { SimulatedHost } from "../../simulation/host/simulated-host.ts";
import type { SimulatedRandom } from "../../simulation/host/simulated-random.ts";
import { Simulation } from "../../simulation/host/simulation.ts";
import { KeyRing } from "./key-ring.ts";
import { Mutator } from "./mutator.ts";
import { type Tampering, tamperedWith } from "./tampering.ts";

type Accept = (socket: Socket) => SocketHandlers;

const common = `
listen: 0.0.0.0:4222
http: 0.0.0.0:8222
max_payload: 4MB
max_control_line: 4MB
`;
const ignoring: SocketHandlers = { data() {}, drain() {}, close() {} };

export class World implements Disposable {
  readonly simulation: Simulation;
  readonly random: SimulatedRandom;
  readonly keys: KeyRing;
  readonly mutator: Mutator;
  /** Nothing is damaged until a workload sets this. */
  rateOf: Tampering["rateOf"] = () => 0;
  /** The log lines about exceptions that a guard caught. */
  readonly containedErrors: string[] = [];
  readonly #hosts: SimulatedHost[] = [];
  readonly #clients: SimulatedHost;
  readonly #monitors: ((request: HttpRequest) => HttpReply)[] = [];
  #lastClient = 0;

  /** `sourcePaths` are where the mutator finds field names. */
  constructor(seed: number, sourcePaths: readonly string[]) {
    this.simulation = new Simulation(seed);
    this.random = this.simulation.random.fork();
    this.keys = new KeyRing(this.random);
    this.mutator = new Mutator(this.random, this.keys, sourcePaths);
    this.#clients = this.simulation.machine("10.0.1.1").begin();
  }

  /** Servers are numbered from 0, in the order in which they start; see `addressOf`. */
  start(config: string): void {
    const at = this.#hosts.length;
    const host = this.simulation.machine(addressOf(at)).begin();
    this.#hosts.push(host);
    this.#intercept(host, at);
    // The reason for a failed login is a debug line.
    Object.defineProperty(host.log, "isDebug", { value: true });
    for (const level of ["error", "warn", "notice", "debug"] as const) {
      host.log[level] = (line?: string): void => {
        if (line !== undefined && isContainedError(line)) {
          this.containedErrors.push(line);
        }
      };
    }
    const text = `server_name: s${at}\n${common}\n${config}`;
    const ports = { disk: host.disk, crypto: host.crypto, environment: () => undefined };
    void new Server(loadOptionsFromText(text, "/server.conf", ports).options, host).start();
  }

  #intercept({ network, http }: SimulatedHost, at: number): void {
    const { random, mutator } = this;
    const tampering: Tampering = { random, mutator, rateOf: (op) => this.rateOf(op) };
    const tampered =
      (accept: Accept): Accept =>
      (socket) => {
        const redirect = socket.redirect.bind(socket);
        socket.redirect = (handlers) => redirect(tamperedWith(socket, handlers, tampering));
        return tamperedWith(socket, accept(socket), tampering);
      };
    const listen = network.listen.bind(network);
    const dial = network.dial.bind(network);
    const serve = http.serve.bind(http);
    network.listen = (address, accept) => listen(address, tampered(accept));
    network.dial = (address, open, fail) => dial(address, tampered(open), fail);
    http.serve = (address, answer) => {
      this.#monitors[at] = answer;
      return serve(address, answer);
    };
  }

  /** The password is the user's name. */
  async client(at: number, user: string): Promise<SimulatedClient> {
    const { network, timers } = this.#clients;
    const server = { host: addressOf(at), port: 4222 };
    const client = new SimulatedClient(`c${this.#lastClient++}`, { network, timers, server, user });
    await this.run(20);
    return client;
  }

  /**
   * Sends `text` on a new connection to the client port, and returns what arrived within `millis`.
   */
  async talk(at: number, text: string, millis = 20): Promise<string> {
    let received = "";
    let unsent = Buffer.from(text);
    let opened: Socket | undefined;
    const drain = (): void => {
      const taken = unsent.length === 0 ? 0 : (opened?.write(unsent, 0, unsent.length) ?? 0);
      unsent = unsent.subarray(Math.max(0, taken));
    };
    const data = (chunk: Uint8Array): void => {
      received += Buffer.from(chunk).toString("latin1");
    };
    const open: Accept = (socket) => {
      opened = socket;
      drain();
      return { ...ignoring, data, drain };
    };
    const address = { host: addressOf(at), port: 4222, timeoutMillis: 1000 };
    this.#clients.network.dial(address, open, () => undefined);
    await this.run(millis);
    opened?.end();
    return received;
  }

  /**
   * A request to the monitoring port: a POST if it has a body. Returns the body of the response.
   */
  async http(at: number, target: string, body = "", headers: object = {}): Promise<string> {
    const [path = "", query = ""] = target.split("?");
    const all = new Map(
      Object.entries({ host: "localhost", "content-type": "application/json", ...headers }),
    );
    const reply = this.#monitors[at]?.({
      method: body === "" ? "GET" : "POST",
      path,
      query,
      remoteAddress: "127.0.0.1",
      header: (name) => all.get(name) ?? "",
      body: () => Promise.resolve(Buffer.from(body, "latin1")),
    });
    const content = (await this.settled(Promise.resolve(reply)))?.body ?? "";
    return content instanceof Uint8Array ? Buffer.from(content).toString() : [...content].join("");
  }

  /**
   * In slices, because a long chain of promises advances only a few steps each time that something
   * happens.
   */
  async run(millis: number): Promise<void> {
    for (let slice = 0; slice < 10; slice++) {
      await this.simulation.time.run(millis / 10);
    }
  }

  /** Lets time pass until the promise has settled. */
  async settled<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    const note = (): void => {
      isSettled = true;
    };
    promise.then(note, note);
    const { time } = this.simulation;
    const deadline = time.monotonicMillis() + 120_000;
    await time.until(() => isSettled || time.monotonicMillis() > deadline);
    if (!isSettled) {
      throw new Error("a request never ended");
    }
    return promise;
  }

  /**
   * Stops the tampering, lets timers expire, and reads the endpoints that show whatever input was
   * stored.
   */
  async check(): Promise<void> {
    this.rateOf = () => 0;
    await this.run(3000);
    for (const at of this.#hosts.keys()) {
      await this.readEndpoints(at);
      if (!(await this.talk(at, "")).startsWith("INFO ")) {
        throw new Error(`server ${at} no longer accepts clients`);
      }
    }
    if (this.containedErrors.length > 0) {
      throw new Error(this.containedErrors[0]);
    }
  }

  async readEndpoints(at: number): Promise<void> {
    for (const target of endpoints) {
      await this.http(at, target);
    }
  }

  [Symbol.dispose](): void {
    for (const host of [...this.#hosts, this.#clients]) {
      host.end(true);
    }
  }
}

export const endpoints: readonly string[] = [
  ...["/varz", "/routez?subs=detail", "/gatewayz?accs=1", "/leafz?subs=1", "/accountz", "/metrics"],
  ...["/connz?state=any&auth=1&subs=detail", "/subsz?subs=1", "/accstatz", "/healthz", "/raftz"],
  "/jsz?accounts=1&streams=1&consumers=1&config=1",
];

export function addressOf(at: number): string {
  return `10.0.0.${at + 1}`;
}
