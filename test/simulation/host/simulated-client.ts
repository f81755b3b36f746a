// Implements a NATS client on a simulated machine. It reconnects and resubscribes whenever it loses
// its server. Strings have one character per byte.

import type { Network, Socket, SocketHandlers } from "../../../src/ports/network.ts";
import type { Timers } from "../../../src/ports/timers.ts";

const dialMillis = 1000;
const pullMillis = 2000;

export interface Received {
  readonly subject: string;
  readonly reply: string;
  /** The header block including its version line, or "" if there are no headers. */
  readonly headers: string;
  readonly body: string;
}

type Receive = (message: Received) => void;

export interface TestClientDeps {
  readonly network: Network;
  readonly timers: Timers;
  readonly server: { readonly host: string; readonly port: number };
  /** The user name, which is also used as the password. */
  readonly user?: string;
}

/** Whether this is a status message from the server, rather than a published message. */
export function isStatus({ headers, body }: Received): boolean {
  return body === "" && /^NATS\/1\.0 \d/.test(headers);
}

export class SimulatedClient {
  readonly name: string;
  /**
   * The delay between connection attempts. Long outages are cheaper to simulate with a longer one.
   */
  reconnectMillis = 40;
  /** The `lang` of its next CONNECT. */
  language: string | undefined;
  /** The `no_responders` of its next CONNECT. */
  acceptsNoResponders = true;
  /** The server that it connects to next. */
  server: TestClientDeps["server"];
  readonly #deps: TestClientDeps;
  readonly #subscriptions: Map<string, readonly [string, Receive]> = new Map();
  /** Pending requests, with callbacks for the reply and for a lost connection. */
  readonly #asking: Map<string, { readonly answer: Receive; readonly lose: () => void }> =
    new Map();
  readonly #inbox: string;
  #socket: Socket | null = null;
  #text = "";
  #unsent: Uint8Array = new Uint8Array(0);
  #next = 0;
  #connections = 0;
  #isOver = false;
  /** The text that `inOneWrite` has collected. */
  #corked: string | null = null;
  readonly errors: string[] = [];

  constructor(name: string, deps: TestClientDeps) {
    this.name = name;
    this.#deps = deps;
    this.server = deps.server;
    this.#inbox = `_INBOX.${name}`;
    this.subscribe(`${this.#inbox}.*`, (message) => {
      this.#asking.get(message.subject)?.answer(message);
    });
    this.#dial();
  }

  get isConnected(): boolean {
    return this.#socket !== null;
  }

  /** The number of connections established so far. */
  get connections(): number {
    return this.#connections;
  }

  /** Subscribes until the result is disposed. */
  subscribe(subject: string, receive: Receive): Disposable {
    this.#next += 1;
    const sid = String(this.#next);
    this.#subscriptions.set(sid, [subject, receive]);
    this.#send(`SUB ${subject} ${sid}\r\n`);
    return {
      [Symbol.dispose]: () => {
        this.#subscriptions.delete(sid);
        this.#send(`UNSUB ${sid}\r\n`);
      },
    };
  }

  /** Stops reading, so that further data backs up in the server. */
  stopReading(): void {
    this.#socket?.pause();
  }

  /**
   * Sends a PING. A server that lost power sends nothing, so a client only detects the loss by
   * writing.
   */
  ping(): void {
    this.#send("PING\r\n");
  }

  /**
   * Publishes with `headers` given as "Name: value\r\n" lines. The message is lost if the client is
   * disconnected.
   */
  publish(subject: string, body: string, reply = "", headers = ""): void {
    const to = reply === "" ? subject : `${subject} ${reply}`;
    if (headers === "") {
      this.#send(`PUB ${to} ${body.length}\r\n${body}\r\n`);
    } else {
      const block = `NATS/1.0\r\n${headers}\r\n`;
      this.#send(`HPUB ${to} ${block.length} ${block.length + body.length}\r\n${block}${body}\r\n`);
    }
  }

  /** Sends protocol text in one write. */
  write(text: string): void {
    this.#send(text);
  }

  /** Sends everything that `act` subscribes to and publishes in one write. */
  inOneWrite(act: () => void): void {
    this.#corked = "";
    act();
    const text = this.#corked;
    this.#corked = null;
    this.#send(text);
  }

  /** Publishes all messages in one write, like a client that does not wait for replies. */
  publishAll(subjects: readonly string[], body: string): void {
    this.#send(
      subjects.map((subject) => `PUB ${subject} answers ${body.length}\r\n${body}\r\n`).join(""),
    );
  }

  /** Returns null on a timeout or if the connection is lost. */
  async request(
    subject: string,
    body = "",
    headers = "",
    timeoutMillis = 2000,
  ): Promise<Received | null> {
    const answers = await this.requestMany(subject, body, () => true, { headers, timeoutMillis });
    return answers?.[0] ?? null;
  }

  /**
   * Collects the messages of one pull request until `isLast` matches. They arrive under their
   * original subjects, so the request needs its own subscription.
   */
  async pull(
    subject: string,
    body: string,
    isLast: (message: Received) => boolean,
  ): Promise<boolean> {
    if (this.#socket === null) {
      await this.#pause(this.reconnectMillis);
      return false;
    }
    const { promise, resolve } = Promise.withResolvers<boolean>();
    this.#next += 1;
    const reply = `${this.#inbox}.pull.${this.#next}`;
    using _subscription = this.subscribe(reply, (message) => {
      if (isLast(message)) {
        resolve(true);
      }
    });
    using _timer = this.#deps.timers.after(pullMillis, () => resolve(false));
    this.#asking.set(reply, { answer: () => undefined, lose: () => resolve(false) });
    this.publish(subject, body, reply);
    const isWhole = await promise;
    this.#asking.delete(reply);
    return isWhole;
  }

  /** Collects replies until `isLast` matches. Returns null if the last reply does not arrive. */
  requestMany(
    subject: string,
    body: string,
    isLast: (message: Received) => boolean,
    { headers = "", timeoutMillis = 2000 }: { headers?: string; timeoutMillis?: number } = {},
  ): Promise<readonly Received[] | null> {
    const { promise, resolve } = Promise.withResolvers<readonly Received[] | null>();
    if (this.#socket === null) {
      return this.#pause(this.reconnectMillis);
    }
    this.#next += 1;
    const reply = `${this.#inbox}.${this.#next}`;
    const answers: Received[] = [];
    const end = (result: readonly Received[] | null): void => {
      timer[Symbol.dispose]();
      this.#asking.delete(reply);
      resolve(result);
    };
    const timer = this.#deps.timers.after(timeoutMillis, () => end(null));
    const answer = (message: Received): void => {
      answers.push(message);
      if (isLast(message)) {
        end(answers);
      }
    };
    this.#asking.set(reply, { answer, lose: () => end(null) });
    this.publish(subject, body, reply, headers);
    return promise;
  }

  /** Closes the connection after what it has sent, and connects to this server. */
  moveTo(server: TestClientDeps["server"]): void {
    this.server = server;
    this.#socket?.end();
  }

  close(): void {
    this.#isOver = true;
    this.#socket?.end();
  }

  #pause(millis: number): Promise<null> {
    const { promise, resolve } = Promise.withResolvers<null>();
    this.#deps.timers.after(millis, () => resolve(null));
    return promise;
  }

  #dial(): void {
    const again = (): void => {
      if (!this.#isOver) {
        this.#deps.timers.after(this.reconnectMillis, () => this.#dial());
      }
    };
    const { network } = this.#deps;
    const address = { ...this.server, timeoutMillis: dialMillis };
    network.dial(address, (socket) => this.#opened(socket, again), again);
  }

  #opened(socket: Socket, again: () => void): SocketHandlers {
    this.#socket = socket;
    this.#connections += 1;
    this.#text = "";
    this.#unsent = new Uint8Array(0);
    const { user } = this.#deps;
    const login = user === undefined ? {} : { user, pass: user };
    const options = {
      verbose: false,
      headers: true,
      no_responders: this.acceptsNoResponders,
      protocol: 1,
      ...login,
    };
    this.#send(`CONNECT ${JSON.stringify({ ...options, lang: this.language })}\r\n`);
    for (const [sid, [subject]] of this.#subscriptions) {
      this.#send(`SUB ${subject} ${sid}\r\n`);
    }
    return {
      data: (chunk) => {
        this.#text += Buffer.from(chunk).toString("latin1");
        while (this.#socket === socket && this.#readOne()) {
          // The loop condition processes one operation at a time.
        }
      },
      drain: () => this.#flush(),
      close: () => {
        this.#socket = null;
        for (const { lose } of [...this.#asking.values()]) {
          lose();
        }
        again();
      },
    };
  }

  #send(text: string): void {
    if (this.#corked !== null) {
      this.#corked += text;
    } else if (this.#socket !== null) {
      const bytes = Buffer.from(text, "latin1");
      const all = new Uint8Array(this.#unsent.length + bytes.length);
      all.set(this.#unsent);
      all.set(bytes, this.#unsent.length);
      this.#unsent = all;
      this.#flush();
    }
  }

  #flush(): void {
    const { length } = this.#unsent;
    if (length > 0 && this.#socket !== null) {
      const taken = this.#socket.write(this.#unsent, 0, length);
      this.#unsent = this.#unsent.subarray(Math.max(0, taken));
    }
  }

  /** Returns false if the next operation is incomplete. */
  #readOne(): boolean {
    const end = this.#text.indexOf("\r\n");
    if (end < 0) {
      return false;
    }
    const [verb = "", ...words] = this.#text.slice(0, end).split(" ");
    let next = end + 2;
    if (verb === "MSG" || verb === "HMSG") {
      const total = Number(words.at(-1));
      if (this.#text.length < next + total + 2) {
        return false;
      }
      const headerLength = verb === "HMSG" ? Number(words.at(-2)) : 0;
      const start = next;
      next += total + 2;
      const [subject = "", sid = ""] = words;
      const message: Received = {
        subject,
        reply: words.length > (verb === "HMSG" ? 4 : 3) ? (words[2] ?? "") : "",
        headers: this.#text.slice(start, start + headerLength),
        body: this.#text.slice(start + headerLength, start + total),
      };
      this.#text = this.#text.slice(next);
      this.#subscriptions.get(sid)?.[1](message);
      return true;
    }
    if (verb === "PING") {
      this.#send("PONG\r\n");
    } else if (verb === "-ERR") {
      this.errors.push(words.join(" "));
    }
    this.#text = this.#text.slice(next);
    return true;
  }
}
