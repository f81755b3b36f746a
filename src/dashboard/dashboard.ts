// Serves the dashboard page and its private endpoints on the monitoring port. `answer` returns null
// for any other request.

import builtPage from "../../frontend-bundle/dashboard.txt" with { type: "text" };
import { FirstInOrder } from "../base/first-in-order.ts";
import { forEachInBatches, type Gradual } from "../base/gradual.ts";
import type { Joined } from "../client/client-connection.ts";
import { GradualValue } from "../formats/gradual-json.ts";
import { Fields } from "../formats/json-fields.ts";
import { connzRefusal } from "../monitor/pages/connz.ts";
import { relativeRootPath } from "../monitor/pages/root.ts";
import type { ServerView } from "../monitor/server-view.ts";
import type { Host } from "../ports/host.ts";
import type { HttpReply, HttpRequest, HttpResponse } from "../ports/http.ts";
import { accountCountBody } from "../system/account-counts.ts";
import type { AccountTraffic } from "../system/server-stats.ts";
import { ClusterPages } from "./cluster/cluster-pages.ts";
import type { ClusterQueries } from "./cluster/cluster-queries.ts";
import { connzOptionsOf } from "./cluster/connection-reports.ts";
import { History } from "./history.ts";
import { DashboardPage, jsonResponse, prefersHtml } from "./page.ts";
import { type LoginPolicy, SessionPages, type SessionPagesDeps } from "./session/session-pages.ts";
import type { SessionsDeps } from "./session/sessions.ts";

const usualRows = 50;

export interface DashboardDeps {
  readonly view: ServerView;
  readonly host: Host;
  readonly queries: ClusterQueries;
  readonly accept: SessionsDeps["accept"];
  readonly exportDefinitions: SessionPagesDeps["exportDefinitions"];
  /** Whether http_auth is enabled, in which case every request has already been authenticated. */
  readonly isGuarded: () => boolean;
  /** Whether the page logs in without credentials by itself. */
  readonly logsInAutomatically: boolean;
  /** The prefix of every path: "" or "/some/where". */
  readonly basePath: string;
}

/** `user` is null without a login. */
type Answer = (query: URLSearchParams, user: Joined | null) => HttpReply;

const maxRows = 200;
const scanBatchSize = 100;

interface AccountsQuery {
  /** "" selects all accounts. */
  readonly account: string;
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

  constructor({
    view,
    host,
    queries,
    accept,
    exportDefinitions,
    isGuarded,
    basePath,
    logsInAutomatically,
  }: DashboardDeps) {
    this.#view = view;
    this.#root = basePath === "" ? "/" : basePath;
    const rootPath = `${relativeRootPath(basePath)}/`;
    const page = logsInAutomatically
      ? builtPage.replace("<html", "<html data-automatic-login")
      : builtPage;
    this.#page = new DashboardPage(page, rootPath, host.crypto, host.compression);
    this.#history = new History(view, host.clock, host.timers);
    this.#cluster = new ClusterPages(view, queries, host.timers);
    const loginPolicy = (): LoginPolicy => loginPolicyOf(view, isGuarded());
    this.#sessions = new SessionPages({ ...host, accept, loginPolicy, exportDefinitions });
    this.#answers = new Map<string, Answer>([
      ["history", (query) => jsonResponse(this.#history.since(numberOf(query, "since", 0)))],
      ["cluster", async (_, user) => jsonResponse(await this.#cluster.status(onlyAccountOf(user)))],
      ["connections", (query, user) => this.#connections(query, user)],
      ["streams", (query, user) => this.#streams(query, user)],
      ["accounts", (query, user) => this.#accounts(query, user)],
      ["load", (query, user) => this.#load(query, user)],
      ["stream", (query, user) => this.#stream(query, user)],
      ["dependents", (query, user) => this.#dependents(query, user)],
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
    if (method === "POST") {
      return this.#sessions.answer(name, request);
    }
    const answer = this.#answers.get(name);
    return answer === undefined
      ? null
      : this.#sessions.asViewer(request, (user) =>
          answer(new URLSearchParams(request.query), user),
        );
  }

  async #connections(query: URLSearchParams, user: Joined | null): Promise<HttpResponse> {
    const filter = {
      account: onlyAccountOf(user) || (query.get("account") ?? ""),
      user: query.get("user") ?? "",
      subject: query.get("subject") ?? "",
      search: query.get("search") ?? "",
      isClosed: query.get("state") === "closed",
      ...sortOf(query),
      cid: numberOf(query, "cid", 0),
    };
    const error = connzRefusal(connzOptionsOf(new Fields(filter)));
    const server = query.get("server") ?? "";
    return error === null
      ? jsonResponse(await this.#cluster.connections({ ...filter, server, ...windowOf(query) }))
      : jsonResponse({ error }, 400);
  }

  async #streams(query: URLSearchParams, user: Joined | null): Promise<HttpResponse> {
    return jsonResponse(
      await this.#cluster.streams({
        account: onlyAccountOf(user) || (query.get("account") ?? ""),
        prefix: query.get("prefix") ?? "",
        search: query.get("search") ?? "",
        ...sortOf(query),
        ...windowOf(query),
      }),
    );
  }

  async #load(query: URLSearchParams, user: Joined | null): Promise<HttpResponse> {
    const account = onlyAccountOf(user) || (query.get("account") ?? "");
    const limit = numberOf(query, "limit", 0);
    return jsonResponse(await this.#cluster.load(query.get("server") ?? "", { account, limit }));
  }

  #accounts(query: URLSearchParams, user: Joined | null): HttpResponse {
    const search = query.get("search") ?? "";
    const account = onlyAccountOf(user);
    return jsonResponse(accountsPage(this.#view, { account, search, ...windowOf(query) }));
  }

  async #stream(query: URLSearchParams, user: Joined | null): Promise<HttpResponse> {
    const account = query.get("account") ?? "";
    if (!mayView(user, account)) {
      return otherAccountResponse();
    }
    const page = await this.#cluster.stream({
      account,
      showsOrderingKeys: user !== null,
      stream: query.get("name") ?? "",
      blockedFrom: numberOf(query, "blocked_from", 0),
      consumer: query.get("consumer") ?? "",
      ...windowOf(query),
    });
    return page === null ? jsonResponse({ error: "stream not found" }, 404) : jsonResponse(page);
  }

  async #dependents(query: URLSearchParams, user: Joined | null): Promise<HttpResponse> {
    const account = query.get("account") ?? "";
    return mayView(user, account)
      ? jsonResponse(await this.#cluster.dependents(account, query.get("name") ?? ""))
      : otherAccountResponse();
  }

  [Symbol.dispose](): void {
    this.#history[Symbol.dispose]();
    this.#cluster[Symbol.dispose]();
    this.#sessions[Symbol.dispose]();
  }
}

/**
 * Returns the account to which a login narrows the view, or "" for a visitor and for a user of the
 * system account.
 */
function onlyAccountOf(user: Joined | null): string {
  return user === null || user.isSystem ? "" : user.account;
}

function mayView(user: Joined | null, account: string): boolean {
  return user === null || user.isSystem || user.account === account;
}

function otherAccountResponse(): HttpResponse {
  return jsonResponse({ error: "this page belongs to another account" }, 403);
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

/** A minus sign before the sort key reverses its order. */
function sortOf(query: URLSearchParams): { readonly sort: string; readonly isReversed: boolean } {
  const sort = query.get("sort") ?? "";
  return { sort: sort.replace(/^-/, ""), isReversed: sort.startsWith("-") };
}

function windowOf(query: URLSearchParams): { readonly offset: number; readonly limit: number } {
  return { offset: numberOf(query, "offset", 0), limit: numberOf(query, "limit", usualRows) };
}

/**
 * Lists accounts for the dashboard, paginated and sorted by connection count. There may be very
 * many, most of them idle.
 */
function accountsPage(view: ServerView, wanted: AccountsQuery): object {
  return new GradualValue(() => pageOf(view, wanted));
}

function* pageOf(
  view: ServerView,
  { account, search, offset, limit }: AccountsQuery,
): Gradual<object> {
  const part = search.toLowerCase();
  const first = new FirstInOrder(busiestFirst, offset + Math.min(limit, maxRows));
  let total = 0;
  const names = account === "" ? view.accountNames() : [account];
  yield* forEachInBatches(names, scanBatchSize, (name) => {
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
