// Runs a dashboard query on every reachable server of the cluster, and responds to the queries of
// the other servers. Queries travel in the system account.

import type { Gradual } from "../../base/gradual.ts";
import { containedError } from "../../base/input-guard.ts";
import { loadKind } from "../../base/load-cause.ts";
import { accepted, type Result, refused } from "../../base/result.ts";
import type { JobQueue } from "../../base/scheduler.ts";
import { utf8Bytes } from "../../base/text.ts";
import { bigNanosPerMilli } from "../../base/time-units.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import type { PassingMessage } from "../../broker/message.ts";
import { goJson } from "../../formats/go-json.ts";
import { Fields, type JsonObject, parseJsonObject } from "../../formats/json-fields.ts";
import type { ClusterRoster } from "../../monitor/diagnosis/cluster-roster.ts";
import type { LocalDiagnosis } from "../../monitor/diagnosis/local-diagnosis.ts";
import { loadz } from "../../monitor/pages/loadz.ts";
import type { ServerView } from "../../monitor/server-view.ts";
import type { Host } from "../../ports/host.ts";
import { AssetHistory } from "./asset-history.ts";
import { connectionIndex, connectionRows } from "./connection-reports.ts";
import { FindingLists } from "./finding-lists.ts";
import { streamDependents } from "./stream-dependents.ts";
import { type IndexEntry, streamDetail, streamIndex, streamRows } from "./stream-reports.ts";

const replyTimeoutMillis = 1500;
/** For a scan of all connections. The page itself waits for five seconds. */
const scanTimeoutMillis = 3500;
const maxRunningQueries = 64;
/** All viewers share one run of the checks for this long. */
const reportCacheMillis = 500;
const subjectHashLength = 24;

/** Why a server has sent no report. */
export const noReport = {
  timeout: "it did not respond in time",
  unsupported: "it runs nats-server or an earlier release, or has no system account",
  guarded: "it requires http_auth, and the server that you are viewing does not",
  down: "it is not a running server of this cluster",
  unreachable: "it is down or unreachable",
  tooLarge: "its report is larger than max_payload",
  busy: "it is busy with other dashboard requests",
} as const;

export interface ClusterQueriesDeps {
  readonly view: ServerView;
  readonly host: Pick<Host, "clock" | "timers" | "crypto" | "log">;
  readonly diagnosis: LocalDiagnosis;
  /** A client in the system account; null if there is no such account or no other server. */
  readonly client: InternalClient | null;
}

export type QueryKind =
  | "report"
  | "index"
  | "rows"
  | "stream"
  | "dependents"
  | "connections"
  | "connection-rows"
  | "load";
export type Reply = Result<JsonObject, string>;

/** Returns the server's report with the findings of one account, or with all findings for "". */
type ReportFor = (account: string) => object;

export class ClusterQueries implements Disposable {
  readonly roster: ClusterRoster;
  readonly #deps: ClusterQueriesDeps;
  readonly #work: JobQueue;
  readonly #history: AssetHistory;
  readonly #subscription: Disposable | undefined;
  #report: Promise<ReportFor> | null = null;
  #reportExpiryMillis = 0;
  #running = 0;
  #isDisposed = false;

  constructor(deps: ClusterQueriesDeps) {
    const { host, client, view, diagnosis } = deps;
    this.#deps = deps;
    this.roster = diagnosis.roster;
    this.#work = host.timers.scheduler.background;
    this.#history = new AssetHistory(view, host, this.#work);
    const isClustered = view.options().cluster !== null || view.options().jetStream.isEnabled;
    this.#subscription = isClustered
      ? client?.subscribe(this.#subjectOf(view.identity().name), {
          deliver: (message) => this.#respond(message),
        })
      : undefined;
  }

  async queryLocal(kind: QueryKind, query: object): Promise<Reply> {
    return replyIn(await this.#run(new Fields({ ...query, kind })));
  }

  /**
   * Like `queryAll`, this reaches only the servers of the roster, whatever name the viewer has
   * given.
   */
  async queryServer(server: string, kind: QueryKind, query: object): Promise<Reply> {
    if (server === this.#deps.view.identity().name) {
      return await this.queryLocal(kind, query);
    }
    const isUp = this.roster.others().some(({ name, state }) => name === server && state === "up");
    return isUp ? await this.#request(server, kind, query) : refused(noReport.down);
  }

  /**
   * Returns the replies by server name, beginning with this server's. Servers that are not up are
   * skipped.
   */
  async queryAll(kind: QueryKind, query: object): Promise<ReadonlyMap<string, Reply>> {
    const { view } = this.#deps;
    const others = this.roster.others().filter(({ state }) => state === "up");
    const remote = others.map(
      async ({ name }) => [name, await this.#request(name, kind, query)] as const,
    );
    const local = await this.queryLocal(kind, query);
    return new Map([[view.identity().name, local], ...(await Promise.all(remote))]);
  }

  /** Runs long work on the replies, within the time budget of the queries. */
  inTurns<T>(work: Gradual<T>): Promise<T> {
    return this.#work.resultOf("dashboard", work);
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true;
    this.#history[Symbol.dispose]();
    this.#subscription?.[Symbol.dispose]();
    this.#deps.client?.[Symbol.dispose]();
  }

  #bodyOf(kind: QueryKind, query: object): string {
    return goJson({ ...query, kind, guarded: this.#deps.view.options().httpAuth !== null });
  }

  /** The name is hashed because it may contain dots and wildcards. */
  #subjectOf(server: string): string {
    const hash = this.#deps.host.crypto.sha256(utf8Bytes(server)).toHex();
    return `$SYS.DASHBOARD.${hash.slice(0, subjectHashLength)}`;
  }

  #request(server: string, kind: QueryKind, query: object): Promise<Reply> {
    const { client } = this.#deps;
    const { promise, resolve } = Promise.withResolvers<Reply>();
    // Without responders, the callback runs before `request` returns.
    let failure: string = noReport.unsupported;
    if (client === null || this.#isDisposed) {
      return Promise.resolve(refused(failure));
    }
    const timeoutMillis = kind === "connections" ? scanTimeoutMillis : replyTimeoutMillis;
    client.request(this.#subjectOf(server), this.#bodyOf(kind, query), timeoutMillis, (reply) =>
      resolve(reply === null ? refused(failure) : replyIn(reply.bodyText())),
    );
    failure = noReport.timeout;
    return promise;
  }

  #respond(message: PassingMessage): void {
    const { view, client } = this.#deps;
    const { reply } = message;
    const parsed = parseJsonObject(message.bodyText());
    if (reply === "" || !parsed.ok) {
      return;
    }
    const query = new Fields(parsed.value);
    // An open monitoring port must not expose a server that protects its own.
    const isAllowed = view.options().httpAuth === null || query.boolean("guarded", false);
    const body = isAllowed ? this.#run(query) : Promise.resolve(errorBody(noReport.guarded));
    void body.then((text) => {
      const bytes = utf8Bytes(text);
      // The other server would close the route on a larger message.
      const isTooLarge = bytes.length > view.options().maxPayload;
      if (!this.#isDisposed) {
        client?.publish(reply, isTooLarge ? errorBody(noReport.tooLarge) : bytes);
      }
    });
  }

  /** Resolves with the reply as JSON text, and never rejects. */
  async #run(query: Fields): Promise<string> {
    const { view, host } = this.#deps;
    try {
      if (query.string("kind", "") === "report") {
        return goJson((await this.#sharedReport())(query.string("account", "")));
      }
      return this.#running >= maxRunningQueries
        ? errorBody(noReport.busy)
        : goJson(await this.#overTurns(listReport(view, this.#history, query)));
    } catch (error) {
      host.log.error(`Dashboard query: ${containedError(error)}`);
      return errorBody("it had an internal error");
    }
  }

  #sharedReport(): Promise<ReportFor> {
    const { view, diagnosis, host } = this.#deps;
    if (this.#report === null || host.clock.monotonicMillis() >= this.#reportExpiryMillis) {
      this.#reportExpiryMillis = Number.POSITIVE_INFINITY;
      this.#report = this.#overTurns(serverReport(view, diagnosis)).finally(() => {
        this.#reportExpiryMillis = host.clock.monotonicMillis() + reportCacheMillis;
      });
    }
    return this.#report;
  }

  async #overTurns<T>(work: Gradual<T>): Promise<T> {
    this.#running += 1;
    try {
      // Start in a later turn, so that the work never runs inside the delivery of a message.
      const { load } = this.#deps.host.timers.scheduler;
      const cause = { kind: loadKind.monitoring, client: load.cause.client, stream: null };
      await new Promise<void>((resolve) => this.#work.add("dashboard", resolve));
      return await load.charge(cause, () => this.#work.resultOf("dashboard", work));
    } finally {
      this.#running -= 1;
    }
  }
}

function listReport(view: ServerView, history: AssetHistory, query: Fields): Gradual<object> {
  switch (query.string("kind", "")) {
    case "connections":
      return connectionIndex(view, query);
    case "connection-rows":
      return connectionRows(view, query);
    case "load":
      return loadReport(view, query);
    default:
      return streamReport(view, history, query);
  }
}

function* loadReport(view: ServerView, query: Fields): Gradual<object> {
  yield;
  return loadz(view, { account: query.string("account", ""), limit: query.integer("limit", 0) });
}

function* streamReport(view: ServerView, history: AssetHistory, query: Fields): Gradual<object> {
  const jetStream = view.jetStream();
  const text = (name: string): string => query.string(name, "");
  const number = (name: string): number => Math.max(0, query.integer(name, 0));
  if (jetStream === null) {
    return {};
  }
  const account = text("account");
  switch (text("kind")) {
    case "index": {
      const count = number("count");
      return yield* streamIndex(jetStream, {
        account,
        prefix: text("prefix"),
        search: text("search"),
        sort: text("sort"),
        isReversed: query.boolean("isReversed", false),
        count,
      });
    }
    case "rows":
      return yield* streamRows(jetStream, entriesIn(query));
    case "dependents":
      return yield* streamDependents(jetStream, account, text("stream"));
    case "stream":
      return yield* streamDetail(jetStream, history, {
        account,
        stream: text("stream"),
        consumer: text("consumer"),
        showsOrderingKeys: query.boolean("showsOrderingKeys", false),
        blockedFrom: number("blockedFrom"),
        offset: number("offset"),
        limit: number("limit"),
      });
    default:
      return { error: noReport.unsupported };
  }
}

export function entriesIn(fields: Fields): readonly IndexEntry[] {
  return fields
    .array("entries")
    .filter(
      (entry): entry is IndexEntry =>
        Array.isArray(entry) &&
        typeof entry[0] === "string" &&
        typeof entry[1] === "string" &&
        typeof entry[2] === "number",
    );
}

function errorBody(error: string): string {
  return goJson({ error });
}

function replyIn(text: string): Reply {
  const parsed = parseJsonObject(text);
  if (!parsed.ok) {
    return refused(noReport.unsupported);
  }
  const { error } = parsed.value;
  return typeof error === "string" ? refused(error) : accepted(parsed.value);
}

/**
 * Builds this server's report for the dashboard's cluster status: its key metrics and its findings.
 */
function* serverReport(view: ServerView, diagnosis: LocalDiagnosis): Gradual<ReportFor> {
  const lists = new FindingLists();
  yield* diagnosis.run((finding) => lists.add(finding));
  const { connections, received, sent } = view.traffic();
  const { residentBytes, cpuPercent } = view.process();
  const stored = view.jetStreamStats();
  const stats = {
    version: view.software.midgeVersion,
    start: Number(view.startNanos / bigNanosPerMilli),
    is_meta_leader: view.jetStream()?.context.cluster?.status.isLeading ?? false,
    connections,
    in_msgs: received.messages,
    out_msgs: sent.messages,
    mem: residentBytes,
    cpu: cpuPercent,
    stored: stored === null ? undefined : stored.storage + stored.memory,
  };
  const others = diagnosis.roster.others();
  return (account) => ({ stats, ...lists.of(account), others });
}
