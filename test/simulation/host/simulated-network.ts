// Simulates the network between machines: their addresses, and links that have latency and can be
// cut in one or both directions. A machine can lose power. Each process gets its own implementation
// of the Network interface.

import {
  dialFailure,
  dialTimeout,
  listenFailure,
  lookupFailure,
} from "../../../src/host/network/network-failure.ts";
import type { DialAddress, ListenAddress, Listener, Network } from "../../../src/ports/network.ts";
import type { Timers } from "../../../src/ports/timers.ts";
import { type LineConditions, SimulatedLine } from "./simulated-line.ts";
import { SimulatedFlow, SimulatedLink } from "./simulated-link.ts";
import type { SimulatedRandom } from "./simulated-random.ts";
import { SimulatedScheduler } from "./simulated-scheduler.ts";
import {
  type Accept,
  SimulatedSocket,
  type SocketAddress,
  type SocketOwner,
} from "./simulated-socket.ts";
import type { SimulatedTime } from "./simulated-time.ts";

type Fail = Parameters<Network["dial"]>[2];

const firstFreePort = 40_000;
const lastPort = 65_535;
const ownNames: ReadonlySet<string> = new Set(["127.0.0.1", "localhost", "0.0.0.0", "::"]);

/** Opens the listener's end of a connection. */
type Answer = (
  client: SimulatedSocket,
  flow: SimulatedFlow,
  local: SocketAddress,
  remote: SocketAddress,
) => void;

/** The network state of one machine's operating system. */
class Station {
  readonly address: string;
  readonly scheduler: SimulatedScheduler;
  hasPower = true;
  readonly accepting: Map<number, Answer> = new Map();
  readonly sockets: Set<SimulatedSocket> = new Set();
  #nextPort = firstFreePort;

  constructor(address: string, scheduler: SimulatedScheduler) {
    this.address = address;
    this.scheduler = scheduler;
  }

  freePort(): number {
    do {
      this.#nextPort = this.#nextPort === lastPort ? firstFreePort : this.#nextPort + 1;
    } while (this.accepting.has(this.#nextPort));
    return this.#nextPort;
  }
}

export class SimulatedNetwork {
  /** Called with all bytes that arrive at any socket, and the addresses of the connection. */
  onBytes: (bytes: Uint8Array, to: SocketAddress, from: SocketAddress) => void = () => undefined;
  /** Host names and their addresses. Dialling a name connects to its first address. */
  readonly names: Map<string, readonly string[]> = new Map();
  /**
   * Virtual addresses of load balancers. The function picks the machine for each new connection.
   */
  readonly balancers: Map<string, () => string> = new Map();
  /**
   * Further addresses that lead to one machine. A socket reports the one that was dialled as its
   * remote address.
   */
  readonly aliases: Map<string, string> = new Map();
  readonly time: SimulatedTime;
  readonly #random: SimulatedRandom;
  readonly #stations: Map<string, Station> = new Map();
  readonly #links: Map<string, SimulatedLink> = new Map();

  constructor(time: SimulatedTime, random: SimulatedRandom) {
    this.time = time;
    this.#random = random;
  }

  /** Returns the link from one machine to another. The reverse direction is a separate link. */
  link(from: string, to: string): SimulatedLink {
    const name = `${from} ${to}`;
    let link = this.#links.get(name);
    if (link === undefined) {
      link = new SimulatedLink(this.time, this.#random);
      this.#links.set(name, link);
    }
    return link;
  }

  /**
   * Puts one line between two sites, which all their connections share. Returns its directions:
   * from `one`, and from `other`.
   */
  connectSites(
    one: readonly string[],
    other: readonly string[],
    conditions: LineConditions,
  ): [SimulatedLine, SimulatedLine] {
    const [there, back] = [new SimulatedLine(conditions), new SimulatedLine(conditions)];
    const delayMillis = conditions.roundTripMillis / 2;
    for (const from of one) {
      for (const to of other) {
        Object.assign(this.link(from, to), { line: there, delayMillis });
        Object.assign(this.link(to, from), { line: back, delayMillis });
      }
    }
    return [there, back];
  }

  /** An upper bound for the round trip between any two of these machines, without queues. */
  maxRoundTripMillis(addresses: readonly string[]): number {
    const links = addresses.flatMap((from) => addresses.map((to) => this.link(from, to)));
    return (
      2 * Math.max(...links.map(({ delayMillis, jitterMillis }) => delayMillis + jitterMillis))
    );
  }

  /** Cuts the links between two machines in both directions. */
  cut(one: string, other: string): void {
    this.link(one, other).cut();
    this.link(other, one).cut();
  }

  heal(one: string, other: string): void {
    this.link(one, other).heal();
    this.link(other, one).heal();
  }

  healAll(): void {
    for (const link of this.#links.values()) {
      link.heal();
    }
  }

  /** Breaks all connections between two machines. Both ends are notified. */
  breakConnections(one: string, other: string): void {
    for (const [here, there] of [
      [one, other],
      [other, one],
    ] as const) {
      for (const socket of [...this.station(here).sockets]) {
        if (socket.remoteAddress === there) {
          socket.fail("ECONNRESET", "connection reset by peer");
        }
      }
    }
  }

  /**
   * Cuts the links between two machines and resets their connections at `notified` only. `unaware`
   * sees nothing but silence until the links are healed; its next segment is then answered with a
   * reset.
   */
  resetOneSide(unaware: string, notified: string): void {
    this.cut(unaware, notified);
    for (const socket of [...this.station(notified).sockets]) {
      if (socket.remoteAddress === unaware) {
        socket.resetLocally();
      }
    }
  }

  /** Creates the network interface for one process on this machine. */
  portOf(address: string, timers: Timers = this.time): ProcessNetwork {
    return new ProcessNetwork(this, this.station(address), timers);
  }

  setPower(address: string, hasPower: boolean): void {
    this.station(address).hasPower = hasPower;
  }

  station(address: string): Station {
    let station = this.#stations.get(address);
    if (station === undefined) {
      station = new Station(address, new SimulatedScheduler(this.time, this.#random));
      this.#stations.set(address, station);
    }
    return station;
  }

  find(host: string, from: Station): Station | null {
    const named = this.names.get(host)?.[0] ?? host;
    const address = this.balancers.get(named)?.() ?? this.aliases.get(named) ?? named;
    return ownNames.has(address) ? from : (this.#stations.get(address) ?? null);
  }
}

export class ProcessNetwork implements Network {
  readonly #network: SimulatedNetwork;
  readonly #station: Station;
  readonly #timers: Timers;
  readonly #sockets: Set<SimulatedSocket> = new Set();
  readonly #ports: Set<number> = new Set();
  #isOver = false;

  constructor(network: SimulatedNetwork, station: Station, timers: Timers) {
    this.#network = network;
    this.#station = station;
    this.#timers = timers;
  }

  /** Ends the process's networking. If the machine has lost power, its peers are not notified. */
  end(hasPower: boolean): void {
    this.#isOver = true;
    for (const port of this.#ports) {
      this.#station.accepting.delete(port);
    }
    for (const socket of [...this.#sockets]) {
      socket.forget(hasPower);
      this.#station.sockets.delete(socket);
    }
  }

  listen({ host, port: wanted }: ListenAddress, accept: Accept): Listener {
    const { accepting } = this.#station;
    const port = wanted === 0 ? this.#station.freePort() : wanted;
    if (accepting.has(port)) {
      throw listenFailure(host, port, systemError("EADDRINUSE"));
    }
    const answer: Answer = (client, flow, local, remote) => {
      const server = this.#socket(flow, local, remote);
      server.join(client);
      server.answer(accept);
    };
    accepting.set(port, answer);
    this.#ports.add(port);
    const stop = (): void => {
      if (accepting.get(port) === answer) {
        accepting.delete(port);
        this.#ports.delete(port);
      }
    };
    return { host, port, stop, [Symbol.dispose]: stop };
  }

  resolve(host: string, found: (addresses: readonly string[]) => void, fail: Fail): Disposable {
    return this.#timers.after(0, () => {
      const own = ownNames.has(host) ? "127.0.0.1" : host;
      const addresses =
        this.#network.names.get(host) ?? (this.#network.find(host, this.#station) ? [own] : []);
      if (addresses.length > 0) {
        found(addresses);
      } else {
        fail(lookupFailure(host, systemError("ENOTFOUND")));
      }
    });
  }

  dial({ host, ip, port, timeoutMillis }: DialAddress, open: Accept, fail: Fail): Disposable {
    const target = this.#network.find(ip ?? host, this.#station);
    let isOver = false;
    let abandon = (): void => undefined;
    const once = (act: () => void): void => {
      if (!(isOver || this.#isOver)) {
        isOver = true;
        timer[Symbol.dispose]();
        act();
      }
    };
    const timer = this.#timers.after(target === null ? 0 : timeoutMillis, () => {
      const error =
        target === null
          ? dialFailure(host, port, systemError("ENOTFOUND"))
          : dialTimeout(host, port);
      abandon();
      once(() => fail(error));
    });
    if (target !== null) {
      const address = this.#network.aliases.has(ip ?? host) ? (ip ?? host) : target.address;
      abandon = this.#connect(target, { address, port }, (socket) => {
        if (socket === null) {
          once(() => fail(dialFailure(host, port, systemError("ECONNREFUSED"))));
        } else if (isOver) {
          socket.terminate();
        } else {
          once(() => socket.answer(open));
        }
      });
    }
    return { [Symbol.dispose]: () => once(() => undefined) };
  }

  interfaceAddresses(): readonly string[] {
    return [this.#station.address];
  }

  /**
   * Connects to `target`, which responds unless it has no power. `tell` receives null if nothing
   * listens on the port. Returns a function to call on a timeout.
   */
  #connect(
    target: Station,
    { address: dialled, port }: SocketAddress,
    tell: (socket: SimulatedSocket | null) => void,
  ): () => void {
    const { address, scheduler } = this.#station;
    const there = new SimulatedFlow(this.#network.link(address, target.address));
    const back = new SimulatedFlow(this.#network.link(target.address, address));
    // Within one machine, both ends use the loopback address.
    const isLocal = target === this.#station;
    const local = { address: isLocal ? "127.0.0.1" : address, port: this.#station.freePort() };
    const remote = { address: isLocal ? "127.0.0.1" : dialled, port };
    const client = this.#socket(there, local, remote);
    there.send(() => {
      if (!target.hasPower) {
        return;
      }
      const answer = target.accepting.get(port);
      if (answer === undefined) {
        client.forget(false);
        this.#closed(client);
        back.send(() => scheduler.run(client, () => tell(null)));
        return;
      }
      back.send(() => scheduler.run(client, () => tell(client)));
      answer(client, back, remote, local);
    });
    return () => {
      if (there.abandonIfBlocked()) {
        client.forget(false);
        this.#closed(client);
      }
    };
  }

  #socket(flow: SimulatedFlow, local: SocketAddress, remote: SocketAddress): SimulatedSocket {
    const station = this.#station;
    const owner: SocketOwner = {
      get hasPower(): boolean {
        return station.hasPower;
      },
      scheduler: station.scheduler,
      after: (millis, action) => this.#network.time.after(millis, action),
      heard: (bytes) => this.#network.onBytes(bytes, local, remote),
      closed: (gone) => this.#closed(gone),
    };
    const socket = new SimulatedSocket(owner, flow, local, remote);
    this.#sockets.add(socket);
    station.sockets.add(socket);
    return socket;
  }

  #closed(socket: SimulatedSocket): void {
    this.#sockets.delete(socket);
    this.#station.sockets.delete(socket);
  }
}

function systemError(code: string): Error {
  return Object.assign(new Error(code), { code });
}
