// Tracks the other servers, as learned from their system events, and each account's connection
// count on them. A server is forgotten when it announces its shutdown or stays silent for too long.
// Its connections stop counting against limits much earlier, as soon as it seems to be down.

import { utf8Text } from "../base/bytes.ts";
import type { PassingMessage } from "../broker/message.ts";
import { goJson } from "../formats/go-json.ts";
import { Fields, parseJsonObject } from "../formats/json-fields.ts";
import type { Log } from "../ports/log.ts";
import { accountField } from "../protocol/account-field.ts";
import type { SystemParts } from "./replies.ts";

const sweepMillis = 5000;
/**
 * A server that has missed a heartbeat is asked for its counts. They are released if it is still
 * silent at the next sweep.
 */
const askAfterMillis = 12_000;
const maxSilenceMillis = 150_000;
/** Events from servers beyond this number are ignored. */
const maxServers = 10_000;
const idToken = 2;
/** The origin of messages published by this server itself. */
const fromInside = 0;

export interface OtherServer {
  readonly id: string;
  readonly name: string;
  readonly cluster: string;
  readonly domain: string;
  readonly hasJetStream: boolean;
}

interface TrackedServer extends OtherServer {
  sequence: number;
  lastSeenMillis: number;
  /** Accounts that have connections on that server. */
  readonly accounts: Set<string>;
  /** "released": its connections do not count against limits until it sends another event. */
  state: "up" | "asked" | "released";
}

/** Receives the accounts' connection counts on other servers. */
export interface RemoteAccountCounts {
  isKnown(account: string): boolean;
  /** Whether the account limits the number of its clients or leaf nodes. */
  isLimited(account: string): boolean;
  /** Records the account's current counts on that server. */
  count(account: string, serverId: string, clients: number, leafnodes: number): void;
}

export interface OtherServersDeps
  extends Pick<SystemParts, "channel" | "stamps" | "clock" | "timers"> {
  readonly log: Log;
  readonly serverId: string;
  readonly accounts: RemoteAccountCounts;
  /** Called for a newly discovered server, so that this server can announce itself to it. */
  readonly onNew: (server: OtherServer) => void;
}

export class OtherServers implements Disposable {
  readonly #deps: OtherServersDeps;
  readonly #servers: Map<string, TrackedServer> = new Map();
  readonly #resources: DisposableStack = new DisposableStack();

  constructor(deps: OtherServersDeps) {
    this.#deps = deps;
    this.#on("$SYS.SERVER.*.STATSZ", ({ body }) =>
      this.#onMessage(new Fields(parse(body)?.object("server") ?? {})),
    );
    this.#on("$SYS.SERVER.*.SHUTDOWN", (message) => this.#left(message));
    this.#on("$SYS.SERVER.*.LAMEDUCK", (message) => this.#left(message));
    this.#on("$SYS.SERVER.ACCOUNT.*.CONNS", ({ body }) => this.#onConnectionCount(body));
    this.#on(this.#answers, ({ body }) => this.#onConnectionCount(body));
    this.#resources.use(deps.timers.every(sweepMillis, () => this.#sweep(), "shared"));
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }

  get count(): number {
    return this.#servers.size;
  }

  get all(): Iterable<OtherServer> {
    return this.#servers.values();
  }

  /** The inbox on which other servers reply with their connection counts. */
  get #answers(): string {
    return `$SYS._INBOX_.${this.#deps.serverId}`;
  }

  /**
   * Requests the account's connection counts from other servers. Called when it gets its first
   * local connection.
   */
  askFor(account: string): void {
    const body = goJson({ server: this.#deps.stamps.next(), acc: account });
    this.#deps.channel.publish(`$SYS.REQ.ACCOUNT.${accountField(account)}.CONNS`, body, {
      reply: this.#answers,
    });
  }

  /** The server has crashed or is cut off. Its clients need room on the other servers. */
  onLost(serverId: string): void {
    const server = this.#servers.get(serverId);
    if (server !== undefined) {
      this.#release(server);
    }
  }

  #release(server: TrackedServer): void {
    server.state = "released";
    for (const account of this.#limitedAccountsOf(server)) {
      this.#deps.accounts.count(account, server.id, 0, 0);
    }
  }

  #limitedAccountsOf({ accounts }: TrackedServer): readonly string[] {
    return [...accounts].filter((account) => this.#deps.accounts.isLimited(account));
  }

  #onAlive(server: TrackedServer): void {
    const wasReleased = server.state === "released";
    server.state = "up";
    for (const account of wasReleased ? this.#limitedAccountsOf(server) : []) {
      this.askFor(account);
    }
  }

  /** A new id under a known name is a restart, which has ended the earlier connections. */
  #releaseFormer({ name, cluster, domain }: OtherServer): void {
    for (const other of this.#servers.values()) {
      if (other.name === name && other.cluster === cluster && other.domain === domain) {
        this.#release(other);
      }
    }
  }

  #on(subject: string, onMessage: (message: PassingMessage) => void): void {
    const deliver = (message: PassingMessage): void => {
      if (message.origin !== fromInside) {
        onMessage(message);
      }
    };
    this.#resources.use(this.#deps.channel.subscribe(subject, { deliver }));
  }

  /** Returns null if the event is unusable or out of order. */
  #onMessage(server: Fields): TrackedServer | null {
    const id = server.string("id", "");
    if (id === "" || id === this.#deps.serverId) {
      return null;
    }
    const sequence = server.integer("seq", 0);
    const lastSeenMillis = this.#deps.clock.monotonicMillis();
    const known = this.#servers.get(id);
    if (known !== undefined) {
      if (sequence <= known.sequence) {
        this.#deps.log.error(`Received out of order remote server update from: "${id}"`);
        return null;
      }
      known.sequence = sequence;
      known.lastSeenMillis = lastSeenMillis;
      this.#onAlive(known);
      return known;
    }
    if (this.#servers.size >= maxServers) {
      return null;
    }
    const tracked: TrackedServer = {
      id,
      name: server.string("name", ""),
      cluster: server.string("cluster", ""),
      domain: server.string("domain", ""),
      hasJetStream: server.boolean("jetstream", false),
      sequence,
      lastSeenMillis,
      accounts: new Set(),
      state: "up",
    };
    this.#releaseFormer(tracked);
    this.#servers.set(id, tracked);
    this.#deps.onNew(tracked);
    return tracked;
  }

  #onConnectionCount(body: Uint8Array): void {
    const parsed = parse(body);
    const account = parsed?.string("acc", "") ?? "";
    if (parsed === null || account === "" || !this.#deps.accounts.isKnown(account)) {
      return;
    }
    const server = this.#onMessage(new Fields(parsed.object("server") ?? {}));
    if (server !== null) {
      const [clients, leafnodes] = [parsed.integer("conns", 0), parsed.integer("leafnodes", 0)];
      if (clients + leafnodes > 0) {
        server.accounts.add(account);
      } else {
        server.accounts.delete(account);
      }
      this.#deps.accounts.count(account, server.id, clients, leafnodes);
    }
  }

  #left({ subject }: PassingMessage): void {
    const id = subject.split(".")[idToken] ?? "";
    this.#forget(this.#servers.get(id));
  }

  #forget(server: TrackedServer | undefined): void {
    if (server !== undefined) {
      this.#servers.delete(server.id);
      for (const account of server.accounts) {
        this.#deps.accounts.count(account, server.id, 0, 0);
      }
    }
  }

  #sweep(): void {
    const now = this.#deps.clock.monotonicMillis();
    const asked = new Set<string>();
    for (const server of this.#servers.values()) {
      if (now - server.lastSeenMillis > maxSilenceMillis) {
        this.#deps.log.debug(`Detected orphan remote server: "${server.id}"`);
        this.#forget(server);
      } else if (server.state === "asked") {
        this.#release(server);
      } else if (server.state === "up" && now - server.lastSeenMillis > askAfterMillis) {
        const [account] = this.#limitedAccountsOf(server);
        if (account !== undefined) {
          server.state = "asked";
          asked.add(account);
        }
      }
    }
    for (const account of asked) {
      this.askFor(account);
    }
  }
}

function parse(body: Uint8Array): Fields | null {
  const parsed = parseJsonObject(utf8Text(body));
  return parsed.ok ? new Fields(parsed.value) : null;
}
