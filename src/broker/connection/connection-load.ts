// Represents a connection in the accounting of the event loop's time.

import { type LoadClient, type LoadClientDetails, loadKind } from "../../base/load-cause.ts";
import { addressOf } from "../../formats/address.ts";
import type { ConnectionSession, SessionKind } from "./connection-session.ts";

const kindNames: Readonly<Record<SessionKind, string>> = {
  client: "Client",
  mqtt: "MQTT",
  route: "Route",
  gateway: "Gateway",
  leafnode: "Leafnode",
};

type LoadedSession = Pick<ConnectionSession, "kind" | "isRegistered"> & {
  readonly account: { readonly name: string } | null;
  /** Only a client has these three. */
  readonly identity?: object | null;
  readonly details?: { readonly name: string; readonly user: string };
  readonly mqttClient?: string;
  /** Only a link has these two. */
  readonly remoteName?: string;
  readonly requester?: { readonly user: string } | null;
};

export interface LoadedConnection {
  readonly cid: number;
  readonly host: string;
  readonly port: number;
  readonly session: LoadedSession | null;
}

export class ConnectionLoad implements LoadClient {
  readonly serverId: string;
  #connection: LoadedConnection;
  /** Saves each chunk of input from inspecting the session. */
  #hasLoggedIn = false;

  constructor(connection: LoadedConnection, serverId: string) {
    this.#connection = connection;
    this.serverId = serverId;
  }

  /**
   * Copies what a report needs. The history outlasts the connection, and must not keep it or a
   * stopped server in memory.
   */
  detach(): void {
    const { cid, host, port, session } = this.#connection;
    const { name, user } = this.describe();
    const identity = this.#isLoggedIn ? {} : null;
    const account = { name: this.account };
    const copy = session && { kind: session.kind, account, identity, details: { name, user } };
    this.#connection = { cid, host, port, session: copy };
  }

  get #isLoggedIn(): boolean {
    const { session } = this.#connection;
    return session !== null && session.identity !== null && session.isRegistered !== false;
  }

  /** The kind of work that the connection's input begins as. */
  get inputKind(): string {
    this.#hasLoggedIn ||= this.#isLoggedIn;
    return this.#hasLoggedIn ? loadKind.messaging : loadKind.logins;
  }

  /** A client is in the global account until it has logged in, but is not one of its users. */
  get account(): string {
    return this.#isLoggedIn ? (this.#connection.session?.account?.name ?? "") : "";
  }

  describe(): LoadClientDetails {
    const { cid, host, port, session } = this.#connection;
    const details = session?.details;
    return {
      kind: kindNames[session?.kind ?? "client"],
      name: session?.remoteName ?? session?.mqttClient ?? details?.name ?? "",
      cid,
      // The user name of a failed login may be a mistyped password.
      user: this.#isLoggedIn ? (details?.user ?? session?.requester?.user ?? "") : "",
      address: port === 0 ? host : addressOf(host, port),
    };
  }
}
