// Lists accounts for the dashboard, paginated and sorted by connection count. There may be very many, most of them idle.

import { FirstInOrder } from "../base/first-in-order.ts";
import { forEachInBatches, type Gradual } from "../base/gradual.ts";
import { GradualValue } from "../formats/gradual-json.ts";
import type { ServerView } from "../monitor/server-view.ts";
import { accountCountBody } from "../system/account-counts.ts";
import type { AccountTraffic } from "../system/server-stats.ts";

const maxRows = 200;
const scanBatchSize = 100;

export interface AccountsQuery {
  /** A substring of the name; "" matches all. */
  readonly search: string;
  readonly offset: number;
  readonly limit: number;
}

export function accountsPage(view: ServerView, wanted: AccountsQuery): object {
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
