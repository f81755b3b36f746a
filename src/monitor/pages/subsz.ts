// Renders /subsz: statistics of the interest graph and, on request, its subscriptions.

import { atOnce, forEachInBatches, type Gradual } from "../../base/gradual.ts";
import { pushAll } from "../../base/lists.ts";
import { accepted, refused } from "../../base/result.ts";
import { goTime } from "../../formats/go-time.ts";
import { GradualValue, gradualIfLong } from "../../formats/gradual-json.ts";
import { isValidLiteral } from "../../subjects/subject.ts";
import type { InterestStats } from "../../system/server-stats.ts";
import type { InterestStatistics } from "../../wasm/fabric.ts";
import type { ServerView } from "../server-view.ts";
import { subscriptionBody } from "./connz.ts";
import type { PageResult } from "./page-result.ts";
import { sliceWindow, type Window, windowOf } from "./window.ts";

const scanBatchSize = 100;

export interface SubszOptions {
  readonly subscriptions: boolean;
  readonly offset: number;
  readonly limit: number;
  /** "" selects all accounts. */
  readonly account: string;
  /** List only the subscriptions that match this subject; "" lists all. */
  readonly test: string;
}

export function subsz(view: ServerView, options: SubszOptions): PageResult {
  const { test } = options;
  if (test !== "" && !isValidLiteral(test)) {
    return refused(`invalid test subject, must be valid publish subject: ${test}`);
  }
  const window = windowOf(options.offset, options.limit);
  const page = (): Gradual<object> => pageOf(view, options, window);
  return accepted(isShort(view, options) ? atOnce(page()) : new GradualValue(page));
}

/** Whether the page takes no longer than one step. */
function isShort(view: ServerView, { subscriptions, account }: SubszOptions): boolean {
  return (
    !subscriptions || (account !== "" && statsOf(view, account).subscriptions <= scanBatchSize)
  );
}

function* pageOf(view: ServerView, options: SubszOptions, window: Window): Gradual<object> {
  const { account, test } = options;
  const now = goTime(view.nowNanos());
  const found = options.subscriptions
    ? yield* subscriptionsFound(
        view,
        account === "" ? view.accountNames() : [account],
        test,
        window.offset + window.limit,
      )
    : { total: 0, list: [] };
  const list = sliceWindow(found.list, window);
  const tags = new Map<string, string>();
  const tagOf = (name: string): string => view.accountTraffic(name)?.nameTag ?? name;
  const bodyOf = (one: InterestStats): object =>
    subscriptionBody(
      one,
      one.account,
      one.connectionId,
      tags.getOrInsertComputed(one.account, tagOf),
    );
  const listed = gradualIfLong(list, bodyOf, scanBatchSize);
  return {
    server_id: view.identity().id,
    now,
    ...statsBody(account === "" ? view.interest() : statsOf(view, account)),
    total: found.total,
    offset: window.offset,
    limit: window.limit,
    subscriptions_list: list.length === 0 ? undefined : listed,
  };
}

interface Found {
  readonly total: number;
  /** At least as many as were requested, if that many exist. */
  readonly list: readonly InterestStats[];
}

/**
 * Without a test subject, collects only as many as the page needs, because there may be millions.
 */
function* subscriptionsFound(
  view: ServerView,
  accounts: readonly string[],
  test: string,
  wanted: number,
): Gradual<Found> {
  const list: InterestStats[] = [];
  let total = 0;
  for (const account of accounts) {
    if (test !== "") {
      pushAll(list, view.matching(account, test));
      total = list.length;
    } else {
      total += view.accountTraffic(account)?.subscriptions ?? 0;
      if (list.length < wanted) {
        const interest = view.interestIn(account, wanted - list.length);
        yield* forEachInBatches(interest, scanBatchSize, (one) => list.push(one));
      }
    }
    yield;
  }
  return { total, list };
}

/**
 * Only the subscription count is available per account; the other statistics are kept for the whole
 * graph.
 */
function statsOf(view: ServerView, account: string): InterestStatistics {
  return { ...noStats, subscriptions: view.accountTraffic(account)?.subscriptions ?? 0 };
}

export const noStats: InterestStatistics = {
  subscriptions: 0,
  cachedSubjects: 0,
  inserts: 0,
  removes: 0,
  matches: 0,
  cacheHits: 0,
  maxFanout: 0,
  averageFanout: 0,
};

export function statsBody(stats: InterestStatistics): object {
  return {
    num_subscriptions: stats.subscriptions,
    num_cache: stats.cachedSubjects,
    num_inserts: stats.inserts,
    num_removes: stats.removes,
    num_matches: stats.matches,
    cache_hit_rate: stats.matches === 0 ? 0 : stats.cacheHits / stats.matches,
    max_fanout: stats.maxFanout,
    avg_fanout: stats.averageFanout,
  };
}
