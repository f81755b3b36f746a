// Servers on simulated machines that are started from configuration text, as an operator would
// write it.

import type { Gradual } from "../../../src/base/gradual.ts";
import { applyFlags } from "../../../src/config/flags.ts";
import { loadOptionsFromText } from "../../../src/config/load.ts";
import type { Options } from "../../../src/config/options/options.ts";
import { validateOptions } from "../../../src/config/validate.ts";
import { readDefinitionsObject } from "../../../src/definitions/read-definitions.ts";
import { Server } from "../../../src/server/server.ts";
import { SimulatedClient } from "../host/simulated-client.ts";
import type { SimulatedHost } from "../host/simulated-host.ts";
import { Simulation } from "../host/simulation.ts";

export const monitorPort = 8222;
const stepMillis = 5;

/** The address of the machine of server `index`. */
export function ip(index: number): string {
  return `10.0.0.${index + 1}`;
}

export class ConfiguredServers {
  readonly simulation: Simulation;
  /** The content of the definitions file for the servers that start from now on. */
  definitions: object | null = null;
  readonly #configs: Map<number, string> = new Map();
  readonly #servers: Map<number, Server> = new Map();
  readonly #hosts: Map<number, SimulatedHost> = new Map();
  readonly #outside: SimulatedHost;
  #clients = 0;

  constructor(seed = 1) {
    this.simulation = new Simulation(seed);
    this.#outside = this.simulation.machine("10.0.1.1").begin();
  }

  /**
   * Starts the server named `s<index>`. Without `config`, it restarts with its previous
   * configuration.
   */
  start(
    index: number,
    config: string = this.#configs.get(index) ?? "",
    prepare?: (host: SimulatedHost) => void,
  ): Server {
    const host = this.simulation.machine(ip(index)).begin();
    prepare?.(host);
    this.#configs.set(index, config);
    const read = (): Options =>
      optionsFrom(`server_name: s${index}\n${this.#configs.get(index)}`, host);
    const reread = function* (): Gradual<Options> {
      yield;
      return read();
    };
    const ports = { disk: host.disk, environment: () => undefined };
    const definitions = this.definitions && readDefinitionsObject(this.definitions, ports);
    const server = new Server(read(), host, reread, definitions);
    this.#servers.set(index, server);
    this.#hosts.set(index, host);
    void server.start();
    return server;
  }

  reload(index: number, config: string): void {
    this.#configs.set(index, config);
    this.at(index).reloads.now();
  }

  kill(index: number): void {
    this.simulation.machine(ip(index)).kill();
    this.#servers.delete(index);
  }

  losePower(index: number): void {
    this.simulation.machine(ip(index)).losePower();
    this.#servers.delete(index);
  }

  host(index: number): SimulatedHost {
    const host = this.#hosts.get(index);
    if (host === undefined) {
      throw new Error(`server ${index} has not been started`);
    }
    return host;
  }

  at(index: number): Server {
    const server = this.#servers.get(index);
    if (server === undefined) {
      throw new Error(`server ${index} is not running`);
    }
    return server;
  }

  /** The warnings and errors in the log of the server's latest run. */
  complaints(index: number): readonly string[] {
    return this.#hosts.get(index)?.log.complaints ?? [];
  }

  /** Sets the one-way delay between all machines up to `count`. */
  delay(count: number, delayMillis: number, jitterMillis = 0): void {
    for (let from = 0; from < count; from++) {
      for (let to = 0; to < count; to++) {
        Object.assign(this.simulation.network.link(ip(from), ip(to)), {
          delayMillis,
          jitterMillis,
        });
      }
    }
  }

  /** Makes a running server send nothing for this long on each connection that it accepts. */
  delayInfo(index: number, millis: number): void {
    const { network, time } = this.simulation;
    const { accepting, sockets } = network.station(ip(index));
    for (const [port, accept] of accepting) {
      accepting.set(port, (...ends) => {
        accept(...ends);
        const dueAt = time.monotonicMillis() + millis;
        for (const socket of [...sockets].slice(-1)) {
          const write = socket.write.bind(socket);
          socket.write = (...parts): number =>
            time.monotonicMillis() < dueAt ? 0 : write(...parts);
        }
      });
    }
  }

  /**
   * The user's password equals the user's name. A function chooses the server for each connection.
   */
  client(index: number | (() => number), user?: string): SimulatedClient {
    const { network, timers } = this.#outside;
    const server = {
      get host() {
        return ip(typeof index === "number" ? index : index());
      },
      port: 4222,
    };
    this.#clients += 1;
    const login = user === undefined ? {} : { user };
    return new SimulatedClient(`c${this.#clients}`, { network, timers, server, ...login });
  }

  /** Returns the whole HTTP response of a monitoring endpoint. */
  async get(index: number, path: string, port: number = monitorPort): Promise<string> {
    let isOver = false;
    const response = this.#request(index, path, port, () => {
      isOver = true;
    });
    await this.millisUntil(() => isOver, 100);
    return response.text;
  }

  /** The JSON body of a monitoring endpoint, for a caller that does not advance the time itself. */
  async fetchJson(index: number, path: string): Promise<Record<string, unknown>> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const response = this.#request(index, path, monitorPort, resolve);
    await promise;
    return JSON.parse(response.text.slice(response.text.indexOf("\r\n\r\n")));
  }

  #request(index: number, path: string, port: number, onEnd: () => void): { text: string } {
    const response = { text: "" };
    this.#outside.network.dial(
      { host: ip(index), port, timeoutMillis: 1000 },
      (socket) => {
        const request = new TextEncoder().encode(`GET ${path} HTTP/1.1\r\nHost: x\r\n\r\n`);
        socket.write(request, 0, request.length);
        const data = (chunk: Uint8Array): void => {
          response.text += new TextDecoder().decode(chunk);
        };
        return { data, drain: () => undefined, close: onEnd };
      },
      onEnd,
    );
    return response;
  }

  run(millis: number): Promise<void> {
    return this.simulation.time.run(millis);
  }

  /**
   * Runs until the condition is true and returns the simulated time that took, or infinity after
   * `maxMillis`.
   */
  async millisUntil(condition: () => boolean, maxMillis = 5000): Promise<number> {
    for (let millis = 0; millis <= maxMillis; millis += stepMillis) {
      if (condition()) {
        return millis;
      }
      await this.run(stepMillis);
    }
    return Number.POSITIVE_INFINITY;
  }

  /** Runs until the promise has settled. */
  async finish<Value>(promise: Promise<Value>, maxMillis = 30_000): Promise<Value> {
    let isSettled = false;
    const settle = (): void => {
      isSettled = true;
    };
    promise.then(settle, settle);
    if ((await this.millisUntil(() => isSettled, maxMillis)) > maxMillis) {
      throw new Error(`not finished after ${maxMillis} ms of simulated time`);
    }
    return promise;
  }

  /**
   * True if each of these servers has all its route connections to the current run of each other
   * one.
   */
  isMeshed(indexes: readonly number[]): boolean {
    const ids = indexes.map((index) => this.at(index).id);
    return indexes.every((index) => {
      const { id: own, cluster } = this.at(index);
      const routed = [...cluster.mesh.servers];
      return ids.every((id) => {
        const routes = routed.find((server) => server.id === id)?.routes ?? [];
        const isConfirmed = routes.length > 0 && routes.every(({ isProven }) => isProven);
        return id === own || (isConfirmed && cluster.mesh.needsOf(id)?.accounts.length === 0);
      });
    });
  }
}

function optionsFrom(text: string, { disk, crypto }: SimulatedHost): Options {
  const ports = { disk, crypto, environment: () => undefined };
  const options = applyFlags(loadOptionsFromText(text, "/server.conf", ports).options, {});
  validateOptions(options);
  return options;
}
