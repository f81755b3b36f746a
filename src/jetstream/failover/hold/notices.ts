// Sends and receives notices in the system account, and learns from its subscription interest which
// servers take part.

import type { InternalClient } from "../../../broker/internal-client.ts";
import { decode, encode } from "../../codec.ts";
import type { HoldingDeps, NoticeLink, Sender } from "./holding-deps.ts";
import type { Notice, Scope } from "./notice.ts";
import { type Channel, formats, linkFormat } from "./notice-formats.ts";

export interface NoticeListener {
  onNotices(scope: Scope, from: Sender, notices: readonly Notice[]): void;
  /** For the servers of the mesh. */
  onJoined(server: string): void;
  onLost(server: string, scope: Scope): void;
}

const scopeOfChannel: Readonly<Record<Channel, Scope>> = {
  mesh: "mesh",
  takeover: "mesh",
  hub: "hub",
  isolated: "hub",
  domain: "domain",
};

export function sendOnLink(link: NoticeLink, notice: Notice): boolean {
  return link.sendNotice(encode(linkFormat, notice));
}

export class Notices implements Disposable {
  readonly #deps: HoldingDeps;
  readonly #listener: NoticeListener;
  readonly #others = { mesh: new Set<string>(), domain: new Set<string>() };
  readonly #resources: DisposableStack = new DisposableStack();
  /** The messages of this turn, by server. */
  readonly #unsent: Map<string, { readonly channel: Channel; readonly notices: Notice[] }[]> =
    new Map();
  readonly #joined: Set<Channel> = new Set();
  #client: InternalClient | null = null;

  constructor(deps: HoldingDeps, listener: NoticeListener) {
    this.#deps = deps;
    this.#listener = listener;
  }

  /** Without this call, notices reach only this server. */
  listen(systemClient: InternalClient): void {
    this.#client = systemClient;
    for (const scope of ["mesh", "domain"] as const) {
      const { prefix } = formats[scope];
      const watch = systemClient.watchInterest(({ subject, isIncomplete }) => {
        if (isIncomplete || subject.startsWith(prefix)) {
          this.#updateMembers(
            scope,
            isIncomplete ? this.#others[scope] : [subject.slice(prefix.length)],
          );
        }
      });
      this.#resources.use(watch);
    }
    for (const channel of ["hub", "isolated", "takeover", "mesh"] as const) {
      this.join(channel);
    }
  }

  /**
   * A server joins "domain" only when it has a link that shares streams, or sees another server
   * join.
   */
  join(channel: Channel): void {
    const { prefix, codec } = formats[channel];
    const scope = scopeOfChannel[channel];
    const deliver = ({ body }: { readonly body: Uint8Array }): void => {
      const message = decode(codec, body);
      if (message) {
        this.#listener.onNotices(scope, message.from, message.notices);
      }
    };
    if (this.#client !== null && !this.#joined.has(channel)) {
      this.#joined.add(channel);
      this.#resources.use(this.#client.subscribe(prefix + this.#deps.self().id, { deliver }));
    }
  }

  #updateMembers(scope: "mesh" | "domain", servers: Iterable<string>): void {
    const others = this.#others[scope];
    for (const server of servers) {
      const isMember = server !== this.#deps.self().id && this.#hasJoined(scope, server);
      if (isMember && !others.has(server)) {
        others.add(server);
        if (scope === "mesh") {
          this.#listener.onJoined(server);
        } else {
          this.join(scope);
        }
      } else if (!isMember && others.delete(server)) {
        this.#listener.onLost(server, scope);
      }
    }
  }

  #hasJoined(channel: Channel, server: string): boolean {
    return this.#client?.hasListener(formats[channel].prefix + server) === true;
  }

  /**
   * Whether all servers of the mesh take part. An older one would deliver a released message to its
   * subscribers again.
   */
  isSupported(channel: Channel): boolean {
    return (
      this.#deps.isSupported() &&
      this.#others.mesh.values().every((id) => this.#hasJoined(channel, id))
    );
  }

  otherServersOf(scope: Scope): readonly string[] {
    return [...this.#others[scope === "domain" ? scope : "mesh"]];
  }

  /**
   * This server is the last, so a notice is queued for the others before this server reacts to it.
   */
  serversOf(scope: Scope): readonly string[] {
    return [...this.otherServersOf(scope), this.#deps.self().id];
  }

  /**
   * This server receives the notice before the call returns, and the others in the order of
   * sending.
   */
  send(scope: Scope, notice: Notice, servers: readonly string[] = this.serversOf(scope)): void {
    const self = this.#deps.self();
    const channel = this.#channelOf(scope, notice);
    for (const server of servers) {
      if (server === self.id) {
        this.#listener.onNotices(scope, self, [notice]);
      } else {
        this.#queue(channel, notice, server);
      }
    }
  }

  #channelOf(scope: Scope, notice: Notice): Channel {
    if (notice.kind === "suspect" || notice.kind === "takeover") {
      return "takeover";
    }
    if (notice.kind === "leaving" && notice.site?.isIsolated && this.isSupported("isolated")) {
      return "isolated";
    }
    return scope;
  }

  #queue(channel: Channel, notice: Notice, server: string): void {
    if (this.#unsent.size === 0) {
      this.#deps.timers.endOfTurn(() => this.#flush());
    }
    const messages = this.#unsent.getOrInsert(server, []);
    const last = messages.at(-1);
    if (last?.channel === channel && last.notices.length < formats[channel].maxNotices) {
      last.notices.push(notice);
    } else {
      messages.push({ channel, notices: [notice] });
    }
  }

  #flush(): void {
    const from = this.#deps.self();
    const unsent = [...this.#unsent];
    this.#unsent.clear();
    for (const [server, messages] of unsent) {
      for (const { channel, notices } of messages) {
        const { prefix, codec } = formats[channel];
        this.#client?.publish(prefix + server, encode(codec, { from, notices }));
      }
    }
  }

  [Symbol.dispose](): void {
    this.#client = null;
    this.#resources.dispose();
  }
}
