// Serves the dashboard page and its private endpoints on the monitoring port. `answer` returns null for any other request.

import builtPage from "../../web/dashboard.txt" with { type: "text" };
import { FirstInOrder } from "../base/first-in-order.ts";
import { forEachInBatches, type Gradual } from "../base/gradual.ts";
import { GradualValue } from "../formats/gradual-json.ts";
import { relativeRootPath } from "../monitor/pages/root.ts";
import type { ServerView } from "../monitor/server-view.ts";
import type { Host } from "../ports/host.ts";
import type { HttpReply, HttpRequest, HttpResponse } from "../ports/http.ts";
import { accountCountBody } from "../system/account-counts.ts";
import type { AccountTraffic } from "../system/server-stats.ts";
import { ClusterPages } from "./cluster/cluster-pages.ts";
import type { ClusterQueries } from "./cluster/cluster-queries.ts";
import { History } from "./history.ts";
import { DashboardPage, jsonResponse, prefersHtml } from "./page.ts";
import { type LoginPolicy, SessionPages } from "./session/session-pages.ts";
import type { SessionsDeps } from "./session/sessions.ts";

const usualRows = 50;

export interface DashboardDeps {
  readonly view: ServerView;
  readonly host: Host;
  readonly queries: ClusterQueries;
  readonly accept: SessionsDeps["accept"];
  /** Whether http_auth is enabled, in which case every request has already been authenticated. */
  readonly isGuarded: () => boolean;
  /** The prefix of every path: "" or "/some/where". */
  readonly basePath: string;
}

type Answer = (query: URLSearchParams) => HttpReply;

const maxRows = 200;
const scanBatchSize = 100;

interface AccountsQuery {
  /** A substring of the name; "" matches all. */
  readonly search: string;
  readonly offset: number;
  readonly limit: number;
}

export class Dashboard implements Disposable {
  readonly #view: ServerView;
  readonly #root: string;
  readonly #page: DashboardPage;
  readonly #history: History;
  readonly #cluster: ClusterPages;
  readonly #sessions: SessionPages;
  readonly #answers: ReadonlyMap<string, Answer>;

  constructor({ view, host, queries, accept, isGuarded, basePath }: DashboardDeps) {
    this.#view = view;
    this.#root = basePath === "" ? "/" : basePath;
    const rootPath = `${relativeRootPath(basePath)}/`;
    this.#page = new DashboardPage(builtPage, rootPath, host.crypto, host.compression);
    this.#history = new History(view, host.clock, host.timers);
    this.#cluster = new ClusterPages(view, queries, host.timers);
    const loginPolicy = (): LoginPolicy => loginPolicyOf(view, isGuarded());
    this.#sessions = new SessionPages({ ...host, accept, loginPolicy });
    this.#answers = new Map<string, Answer>([
      ["history", (query) => jsonResponse(this.#history.since(numberOf(query, "since", 0)))],
      ["cluster", async () => jsonResponse(await this.#cluster.status())],
      ["streams", (query) => this.#streams(query)],
      ["accounts", (query) => this.#accounts(query)],
      ["stream", (query) => this.#stream(query)],
    ]);
  }

  answer(request: HttpRequest): HttpReply | null {
    const { method, path } = request;
    if (path === this.#root) {
      const isWanted = method === "GET" && prefersHtml(request.header("accept"));
      return isWanted ? this.#page.answer(request) : null;
    }
    const directory = `${this.#root === "/" ? "" : this.#root}/dashboard/`;
    if (!path.startsWith(directory)) {
      return null;
    }
    const name = path.slice(directory.length);
    return method === "POST"
      ? this.#sessions.answer(name, request)
      : (this.#answers.get(name)?.(new URLSearchParams(request.query)) ?? null);
  }

  async #streams(query: URLSearchParams): Promise<HttpResponse> {
    return jsonResponse(
      await this.#cluster.streams({
        account: query.get("account") ?? "",
        search: query.get("search") ?? "",
        sort: query.get("sort") ?? "",
        ...windowOf(query),
      }),
    );
  }

  #accounts(query: URLSearchParams): HttpResponse {
    const search = query.get("search") ?? "";
    return jsonResponse(accountsPage(this.#view, { search, ...windowOf(query) }));
  }

  async #stream(query: URLSearchParams): Promise<HttpResponse> {
    const page = await this.#cluster.stream({
      account: query.get("account") ?? "",
      stream: query.get("name") ?? "",
      consumer: query.get("consumer") ?? "",
      ...windowOf(query),
    });
    return page === null ? jsonResponse({ error: "stream not found" }, 404) : jsonResponse(page);
  }

  [Symbol.dispose](): void {
    this.#history[Symbol.dispose]();
    this.#cluster[Symbol.dispose]();
    this.#sessions[Symbol.dispose]();
  }
}

function loginPolicyOf(view: ServerView, isPortGuarded: boolean): LoginPolicy {
  const { client, tls } = view.options();
  return {
    notReady: view.notReady(),
    clientHost: client.host,
    needsCertificate: tls?.verifiesClients ?? false,
    isPortGuarded,
  };
}

/** A value that is not a valid number is treated as missing. */
function numberOf(query: URLSearchParams, name: string, otherwise: number): number {
  const number = Number(query.get(name) ?? otherwise);
  return Number.isFinite(number) && number >= 0 ? Math.floor(number) : otherwise;
}

function windowOf(query: URLSearchParams): { readonly offset: number; readonly limit: number } {
  return { offset: numberOf(query, "offset", 0), limit: numberOf(query, "limit", usualRows) };
}

/** Lists accounts for the dashboard, paginated and sorted by connection count. There may be very many, most of them idle. */
function accountsPage(view: ServerView, wanted: AccountsQuery): object {
  return new GradualValue(() => pageOf(view, wanted));
}

function* pageOf(view: ServerView, { search, offset, limit }: AccountsQuery): Gradual<object> {
  const part = search.toLowerCase();
  const first = new FirstInOrder(busiestFirst, offset + Math.min(limit, maxRows));
  let total = 0;
  yield* forEachInBatches(view.accountNames(), scanBatchSize, (name) => {
    const traffic = name.toLowerCase().includes(part) ? view.accountTraffic(name) : undefined;
    if (traffic !== undefined) {
      first.add(traffic);
      total += 1;
    }
  });
  return { total, accounts: first.items().slice(offset).map(accountCountBody) };
}

function busiestFirst(one: AccountTraffic, other: AccountTraffic): number {
  return (
    other.connections + other.leafnodes - one.connections - one.leafnodes ||
    other.received.messages - one.received.messages ||
    (one.name < other.name ? -1 : 1)
  );
}
