// A probe shows the effect of configuration keys by running a server twice, with and without them.

import type { Socket } from "../../../../src/ports/network.ts";
import { type ConfiguredServers, ip } from "../../../simulation/cluster/configured-servers.ts";

export interface Probe<Observer> {
  /**
   * "block: key key ...". The block is a path of `blocks`; without a colon the keys are top-level.
   */
  readonly keys: string;
  /** The part between « and » contains the keys. The control run leaves it out. */
  readonly config: string;
  readonly observe: Observer;
  /** Matches the observation, and must not match that of the control run. */
  readonly effect: RegExp;
}

export function withKeys(config: string): string {
  return config.replaceAll(/[«»]/g, "");
}

export function withoutKeys(config: string): string {
  return config.replaceAll(/«[^«»]*»/g, "");
}

/** Server 0 has been started with the probe's configuration. */
export type Observe = (servers: ConfiguredServers) => Promise<string>;

/** Text to send, or milliseconds to wait. */
export type Step = string | number;

const stepMillis = 100;

/**
 * Follows the steps on a socket, and returns all that it received, with "CLOSED" if the other side
 * closed it.
 */
export class Conversation {
  received = "";
  #unsent: Uint8Array = new Uint8Array(0);
  #socket: Socket | null = null;

  readonly open = (socket: Socket) => {
    this.#socket = socket;
    return {
      data: (chunk: Uint8Array): void => {
        this.received += Buffer.from(chunk).toString("latin1");
      },
      drain: (): void => this.#flush(),
      close: (): void => {
        this.received += "CLOSED";
      },
    };
  };

  #flush(): void {
    const { length } = this.#unsent;
    const written = this.#socket?.write(this.#unsent, 0, length) ?? -1;
    this.#unsent = this.#unsent.subarray(written < 0 ? length : written);
  }

  async follow(servers: ConfiguredServers, steps: readonly Step[]): Promise<string> {
    for (const step of steps) {
      if (typeof step === "string") {
        this.#unsent = Buffer.concat([this.#unsent, Buffer.from(step, "latin1")]);
        this.#flush();
      }
      await servers.run(typeof step === "string" ? stepMillis : step);
    }
    return this.received;
  }
}

export function dial(servers: ConfiguredServers, port: number, index = 0): Conversation {
  const conversation = new Conversation();
  const { network } = servers.simulation.machine("10.0.2.1").begin();
  network.dial({ host: ip(index), port, timeoutMillis: 1000 }, conversation.open, () => {
    conversation.received = "REFUSED";
  });
  return conversation;
}

export function talkOn(port: number, ...steps: readonly Step[]): Observe {
  return (servers) => dial(servers, port).follow(servers, [stepMillis, ...steps]);
}

export function connect(fields: object = {}): string {
  return `CONNECT ${JSON.stringify({ verbose: false, headers: true, protocol: 1, ...fields })}\r\n`;
}

/** The password is the user's name. */
export function login(user: string): string {
  return connect({ user, pass: user });
}

export function pub(subject: string, body: string | object = "", reply = ""): string {
  const text = typeof body === "string" ? body : JSON.stringify(body);
  return `PUB ${subject} ${reply} ${text.length}\r\n${text}\r\n`;
}

export function talk(...steps: readonly Step[]): Observe {
  return talkOn(4222, ...steps);
}

/** As a client without credentials. */
export function say(...steps: readonly Step[]): Observe {
  return talk(connect(), ...steps);
}

export function as(user: string, ...steps: readonly Step[]): Observe {
  return talk(login(user), ...steps);
}

/** Runs the observers in order and joins their results. */
export function all(...observers: readonly Observe[]): Observe {
  return async (servers) => {
    const results: string[] = [];
    for (const observe of observers) {
      results.push(await observe(servers));
    }
    return results.join("\n");
  };
}

/** Starts server `index`, then lets `millis` pass. */
export function start(index: number, config: string, millis = 500): Observe {
  return async (servers) => {
    servers.start(index, config);
    await servers.run(millis);
    return "";
  };
}

export function page(path: string, port?: number): Observe {
  return (servers) => servers.get(0, path, port);
}

/** The warnings and errors that server 0 has logged after `millis`. */
export function logAfter(millis: number): Observe {
  return async (servers) => {
    await servers.run(millis);
    return servers.complaints(0).join("\n");
  };
}

/**
 * A first client follows `steps` on server `index` and stays connected while `meanwhile` runs.
 * Returns what it received.
 */
export function listening(index: number, steps: readonly Step[], meanwhile: Observe): Observe {
  return async (servers) => {
    const listener = dial(servers, 4222, index);
    await listener.follow(servers, [stepMillis, ...steps]);
    await meanwhile(servers);
    return listener.received;
  };
}

/** Plays the server at ip(1) that server 0 dials, and returns what it is sent. */
export function answering(port: number, ...steps: readonly Step[]): Observe {
  return async (servers) => {
    const conversation = new Conversation();
    let isDialled = false;
    const { network } = servers.simulation.machine(ip(1)).begin();
    network.listen({ host: "0.0.0.0", port }, (socket) => {
      isDialled = true;
      return conversation.open(socket);
    });
    await servers.millisUntil(() => isDialled, 2000);
    return isDialled ? `DIALLED${await conversation.follow(servers, steps)}` : "";
  };
}
