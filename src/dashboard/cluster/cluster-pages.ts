// Provides the dashboard's views of the whole cluster: its status, its connections, its streams and
// the details of one stream.

import { refused } from "../../base/result.ts";
import { Fields, isJsonObject, type JsonObject } from "../../formats/json-fields.ts";
import { accountOf, hasServersToItself } from "../../monitor/diagnosis/finding-accounts.ts";
import type { LoadzOptions } from "../../monitor/pages/loadz.ts";
import type { ServerView } from "../../monitor/server-view.ts";
import type { Timers } from "../../ports/timers.ts";
import { serverVersion } from "../../protocol/version.ts";
import {
  type ClusterQueries,
  entriesIn,
  noReport,
  type QueryKind,
  type Reply,
} from "./cluster-queries.ts";
import { clusterStatus } from "./cluster-status.ts";
import {
  type ConnectionFilter,
  maxListedConnections,
  mergedConnections,
} from "./connection-reports.ts";
import {
  type IndexQuery,
  isSortedByName,
  maxRows,
  mergedIndex,
  rank,
  type StreamQuery,
} from "./stream-reports.ts";

const rosterMillis = 1000;

export interface StreamsQuery extends Omit<IndexQuery, "count"> {
  readonly offset: number;
  readonly limit: number;
}

export interface ConnectionsQuery extends ConnectionFilter {
  /** "" selects all servers. */
  readonly server: string;
  readonly offset: number;
  readonly limit: number;
}

export class ClusterPages implements Disposable {
  readonly #view: ServerView;
  readonly #queries: ClusterQueries;
  readonly #timer: Disposable | null;

  constructor(view: ServerView, queries: ClusterQueries, timers: Pick<Timers, "every">) {
    this.#view = view;
    this.#queries = queries;
    // The roster must see a server's route before the server fails, even if no dashboard is open.
    this.#timer =
      view.options().cluster &&
      timers.every(rosterMillis, () => queries.roster.observe(), "shared");
  }

  /** Unless `viewer` is "", it is the account whose findings are listed. */
  async status(viewer: string): Promise<object> {
    const account = hasServersToItself(this.#view, viewer) ? "" : viewer;
    const replies = await this.#queries.queryAll("report", { account });
    const { name, cluster } = this.#view.identity();
    const own = { name, cluster, state: "up", lastSeenMillis: 0 } as const;
    const { servers, findings } = clusterStatus(
      [own, ...this.#queries.roster.others()],
      replies,
      account,
    );
    return {
      server: name,
      version: this.#view.software.midgeVersion,
      protocol_version: serverVersion,
      servers,
      account,
      findings: findings.filter((one) => viewer === "" || ["", viewer].includes(accountOf(one))),
    };
  }

  /** The /loadz response of one server, or of all for "", beginning with this one. */
  async load(server: string, options: LoadzOptions): Promise<object> {
    const replies = await this.#repliesOf(server, "load", options);
    const servers: JsonObject[] = [];
    const missing: object[] = [];
    for (const [name, reply] of replies) {
      if (reply.ok) {
        servers.push(reply.value);
      } else {
        missing.push({ server: name, reason: reply.refusal });
      }
    }
    return { servers, missing };
  }

  /** First selects the connections of the page, then requests their rows from their servers. */
  async connections({ server, offset, limit, ...filter }: ConnectionsQuery): Promise<object> {
    const count = offset + Math.min(limit, maxRows);
    const query = { ...filter, count };
    const replies = await this.#repliesOf(server, "connections", query);
    const indexes = new Map<string, JsonObject>();
    /** The servers whose connections are not listed, and why. */
    const missing = new Map<string, string>();
    let total = 0;
    for (const [name, reply] of replies) {
      if (reply.ok && typeof reply.value["total"] === "number") {
        indexes.set(name, reply.value);
        total += reply.value["total"];
      } else {
        missing.set(name, reply.ok ? noReport.unsupported : reply.refusal);
      }
    }
    const merged = await this.#queries.inTurns(
      mergedConnections(indexes, filter.sort, count, filter.isReversed),
    );
    const entries = merged.slice(offset);
    const rows = new Map<string, JsonObject>();
    const requests = [...Map.groupBy(entries, ([, , name]) => name)].map(async ([name, own]) => {
      const cids = own.map(([, cid]) => cid);
      const reply = await this.#queries.queryServer(name, "connection-rows", { ...filter, cids });
      if (!reply.ok) {
        missing.set(name, reply.refusal);
        return;
      }
      for (const row of new Fields(reply.value).array("rows").filter(isJsonObject)) {
        rows.set(`${row["cid"]} ${name}`, row);
      }
    });
    await Promise.all(requests);
    return {
      total,
      max_listed: maxListedConnections,
      connections: entries.flatMap(([, cid, name]) => rows.get(`${cid} ${name}`) ?? []),
      missing: Array.from(missing, ([name, reason]) => ({ server: name, reason })),
    };
  }

  /** First selects the streams of the page, then requests their rows. */
  async streams({ offset, limit, ...filter }: StreamsQuery): Promise<object> {
    const count = offset + Math.min(limit, maxRows);
    const indexes = await this.#indexes({ ...filter, count });
    const merged = await this.#queries.inTurns(
      mergedIndex(indexes.map(entriesIn), count, filter.isReversed),
    );
    const entries = merged.slice(offset);
    const replies = successful(await this.#queries.queryAll("rows", { entries }));
    const rows = replies.map((reply) => new Fields(reply).array("rows"));
    return {
      total: Math.max(0, ...indexes.map((index) => index.integer("total", 0))),
      streams: entries.flatMap((_, at) => bestInformed(rows.map((all) => all[at])) ?? []),
    };
  }

  /** Returns null if no server knows the stream. */
  async stream(query: StreamQuery): Promise<object | null> {
    const local = await this.#queries.queryLocal("stream", query);
    if (local.ok && rankOf(local.value) === rank.leader) {
      return local.value;
    }
    return bestInformed(successful(await this.#queries.queryAll("stream", query)));
  }

  /** `missing` names the servers that have sent no report. */
  async dependents(account: string, stream: string): Promise<object> {
    const replies = await this.#repliesOf("", "dependents", { account, stream });
    const found = successful(replies).flatMap((reply) => new Fields(reply).array("dependents"));
    const distinct = new Map(found.map((one) => [JSON.stringify(one), one]));
    return {
      dependents: [...distinct.keys()].sort().map((key) => distinct.get(key)),
      missing: [...replies].filter(([, reply]) => !reply.ok).map(([name]) => name),
    };
  }

  [Symbol.dispose](): void {
    this.#timer?.[Symbol.dispose]();
  }

  /** "" selects all servers. One that is not up has a refusal, so that the page can name it. */
  async #repliesOf(
    server: string,
    kind: QueryKind,
    query: object,
  ): Promise<ReadonlyMap<string, Reply>> {
    if (server !== "") {
      return new Map([[server, await this.#queries.queryServer(server, kind, query)]]);
    }
    const replies = new Map(await this.#queries.queryAll(kind, query));
    for (const { name } of this.#queries.roster.others()) {
      replies.getOrInsert(name, refused(noReport.unreachable));
    }
    return replies;
  }

  /**
   * Every JetStream server knows the names of all streams, but only the replicas know their sizes.
   */
  async #indexes(query: IndexQuery): Promise<readonly Fields[]> {
    const replies =
      isSortedByName(query) && this.#view.jetStream() !== null
        ? new Map([["", await this.#queries.queryLocal("index", query)]])
        : await this.#queries.queryAll("index", query);
    return successful(replies).map((reply) => new Fields(reply));
  }
}

function successful(replies: ReadonlyMap<string, Reply>): readonly JsonObject[] {
  return [...replies.values()].flatMap((reply) => (reply.ok ? [reply.value] : []));
}

function rankOf(report: JsonObject): number {
  return typeof report["rank"] === "number" ? report["rank"] : 0;
}

function bestInformed(reports: readonly unknown[]): JsonObject | null {
  const known = reports.filter(isJsonObject).filter((report) => rankOf(report) > 0);
  return known.sort((one, other) => rankOf(other) - rankOf(one))[0] ?? null;
}
