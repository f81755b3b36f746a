// Proxies one server's cluster port, so that traffic can be delayed in one or both directions as in
// a partition. The dialling server is identified by its first bytes. Delayed data is delivered when
// the partition heals, unless its sender has given up.

import { connect, createServer, type Server, type Socket } from "node:net";

/** Tracks the blocked directions between servers, each as "from>to". */
export class Ways {
  readonly #cut: Set<string> = new Set();
  readonly #flows: Set<Flow> = new Set();

  cut(from: string, to: string): void {
    this.#cut.add(`${from}>${to}`);
    this.#look();
  }

  healAll(): void {
    this.#cut.clear();
    this.#look();
  }

  isOpen(from: string, to: string): boolean {
    return !this.#cut.has(`${from}>${to}`);
  }

  add(flow: Flow): void {
    this.#flows.add(flow);
  }

  remove(flow: Flow): void {
    this.#flows.delete(flow);
  }

  #look(): void {
    for (const flow of this.#flows) {
      flow.look();
    }
  }
}

/** One connection between two servers. */
class Flow {
  readonly #ways: Ways;
  readonly #dialler: Socket;
  readonly #server: Socket;
  readonly #serverName: string;
  #diallerName = "";
  readonly #waiting: Buffer[] = [];

  constructor(ways: Ways, dialler: Socket, server: Socket, serverName: string) {
    this.#ways = ways;
    this.#dialler = dialler;
    this.#server = server;
    this.#serverName = serverName;
    server.on("data", (bytes) => dialler.write(bytes));
    dialler.on("data", (bytes) => this.#take(Buffer.from(bytes)));
    for (const [one, other] of [
      [dialler, server],
      [server, dialler],
    ] as const) {
      one.on("error", () => undefined);
      one.on("close", () => {
        other.destroy();
        ways.remove(this);
      });
    }
  }

  look(): void {
    if (this.#diallerName === "") {
      return;
    }
    const isOpenIn = this.#ways.isOpen(this.#diallerName, this.#serverName);
    const isOpenOut = this.#ways.isOpen(this.#serverName, this.#diallerName);
    if (isOpenIn) {
      for (const bytes of this.#waiting.splice(0)) {
        this.#server.write(bytes);
      }
      this.#dialler.resume();
    } else {
      this.#dialler.pause();
    }
    if (isOpenOut) {
      this.#server.resume();
    } else {
      this.#server.pause();
    }
  }

  #take(bytes: Buffer): void {
    this.#waiting.push(bytes);
    if (this.#diallerName === "") {
      const text = Buffer.concat(this.#waiting).toString("latin1");
      this.#diallerName = /"(?:server_)?name":\s*"(\w+)"/.exec(text)?.[1] ?? "";
    }
    this.look();
  }
}

export class RouteProxy implements AsyncDisposable {
  readonly #listener: Server;

  private constructor(listener: Server) {
    this.#listener = listener;
  }

  get port(): number {
    const address = this.#listener.address();
    return typeof address === "object" ? (address?.port ?? 0) : 0;
  }

  /** Starts a proxy in front of the server whose cluster port is `port`. */
  static async start(ways: Ways, serverName: string, port: number): Promise<RouteProxy> {
    const listener = createServer((dialler) => {
      const server = connect(port, "127.0.0.1");
      ways.add(new Flow(ways, dialler, server, serverName));
    });
    const { promise, resolve } = Promise.withResolvers<void>();
    listener.listen(0, "127.0.0.1", resolve);
    await promise;
    return new RouteProxy(listener);
  }

  [Symbol.asyncDispose](): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#listener.close(() => resolve());
    return promise;
  }
}
