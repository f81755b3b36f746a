// One answer to a collector while it is made: what it asked for, the server it looks at, and what the limit left out.

import { accepted, type Result, refused } from "../../base/result.ts";
import type { Query } from "../query.ts";
import type { ServerView } from "../server-view.ts";
import { type Exposition, type Labels, labelled } from "./exposition.ts";

/** Accounts, streams, consumers and so on, of each kind. */
const defaultLimit = 1000;
const prefixPattern = /^[A-Za-z_:][\w:]*$/;

export interface MetricsOptions {
  /** In place of `gnatsd` and `jetstream`, as the exporter's flag; "" leaves them. */
  readonly prefix: string;
  /** Rows of a kind. */
  readonly limit: number;
  readonly accounts: boolean;
  readonly streams: boolean;
  readonly consumers: boolean;
  readonly connections: boolean;
}

export function metricsOptions(query: Query): Result<MetricsOptions, string> {
  const prefix = query.text("prefix");
  if (prefix !== "" && !prefixPattern.test(prefix)) {
    return refused(`${JSON.stringify(prefix)} is not a valid metric name prefix`);
  }
  const unlessOff = (name: string): boolean => query.text(name) === "" || query.flag(name);
  const limit = query.text("limit") === "" ? defaultLimit : query.unsigned("limit");
  return accepted({
    prefix,
    limit,
    accounts: unlessOff("accounts"),
    streams: unlessOff("streams"),
    consumers: unlessOff("consumers"),
    connections: query.flag("connections"),
  });
}

export class Scrape {
  readonly view: ServerView;
  readonly options: MetricsOptions;
  readonly exposition: Exposition;
  /** Before names of the server's own metrics, and of those of JetStream. */
  readonly core: string;
  readonly jetStream: string;
  /** By kind, how many there were beyond the limit. */
  readonly leftOut: Map<string, number> = new Map();
  readonly serverLabel: Labels;
  readonly #accountLabels: Map<string, Labels> = new Map();

  constructor(view: ServerView, options: MetricsOptions, exposition: Exposition) {
    this.view = view;
    this.options = options;
    this.exposition = exposition;
    this.core = options.prefix || "gnatsd";
    this.jetStream = options.prefix || "jetstream";
    // The id is another one after each start: every series would begin anew.
    this.serverLabel = labelled({ server_id: view.identity().name });
  }

  /** Of an account, as all metrics name it. */
  accountLabels(id: string): Labels {
    let labels = this.#accountLabels.get(id);
    if (labels === undefined) {
      const name = this.view.account(id)?.token?.name || id;
      labels = labelled({ account: name, account_name: name, account_id: id });
      this.#accountLabels.set(id, labels);
    }
    return labels;
  }

  /** Those beyond are null. */
  *atMost<Row extends object>(kind: string, rows: Iterable<Row | null>): Generator<Row | null> {
    let count = 0;
    for (const row of rows) {
      count += row === null ? 0 : 1;
      yield count <= this.options.limit ? row : null;
    }
    this.leftOut.set(kind, Math.max(0, count - this.options.limit));
  }
}
