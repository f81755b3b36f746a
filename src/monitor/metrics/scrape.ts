// Keeps the state of one /metrics response while it is generated: the requested options, the server
// view, and the number of rows omitted because of the limit.

import { accepted, type Result, refused } from "../../base/result.ts";
import type { Query } from "../query.ts";
import type { ServerView } from "../server-view.ts";
import { type Exposition, type Labels, labelled } from "./exposition.ts";

/** Default maximum number of rows of each kind: accounts, streams, consumers and so on. */
const defaultLimit = 1000;
const prefixPattern = /^[A-Za-z_:][\w:]*$/;

export interface MetricsOptions {
  /**
   * Replaces the `gnatsd` and `jetstream` prefixes, like the Prometheus NATS exporter's flag; ""
   * keeps them.
   */
  readonly prefix: string;
  /** Maximum number of rows of each kind. */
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
  /** The name prefixes of core metrics and of JetStream metrics. */
  readonly core: string;
  readonly jetStream: string;
  /** For each kind, the number of rows beyond the limit. */
  readonly leftOut: Map<string, number> = new Map();
  readonly serverLabel: Labels;
  readonly #accountLabels: Map<string, Labels> = new Map();

  constructor(view: ServerView, options: MetricsOptions, exposition: Exposition) {
    this.view = view;
    this.options = options;
    this.exposition = exposition;
    this.core = options.prefix || "gnatsd";
    this.jetStream = options.prefix || "jetstream";
    // Use the name: the server id changes on every start, which would begin a new series for every
    // metric.
    this.serverLabel = labelled({ server_id: view.identity().name });
  }

  /** Formats a metric that has one value for the whole server. */
  single(name: string, help: string, value: number, type?: "counter"): string {
    return this.exposition.single(this.serverLabel, name, help, value, type);
  }

  /** The labels that identify an account in all metrics. */
  accountLabels(id: string): Labels {
    let labels = this.#accountLabels.get(id);
    if (labels === undefined) {
      const name = this.view.account(id)?.token?.name || id;
      labels = labelled({ account: name, account_name: name, account_id: id });
      this.#accountLabels.set(id, labels);
    }
    return labels;
  }

  /** Rows beyond the limit are counted and replaced by null. */
  *limited<Row extends object>(kind: string, rows: Iterable<Row | null>): Generator<Row | null> {
    let count = 0;
    for (const row of rows) {
      count += row === null ? 0 : 1;
      yield count <= this.options.limit ? row : null;
    }
    this.leftOut.set(kind, Math.max(0, count - this.options.limit));
  }
}
