// Decodes the top-level keys for client limits and timeouts. For most of them, 0 selects the
// default.

import { defaultOptions, type Options } from "../options/options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { aliases, type BlockKey, type BlockKeys, field, section } from "./block-keys.ts";
import type { Diagnostics } from "./diagnostics.ts";
import type { Draft } from "./draft.ts";
import {
  booleanOf,
  choiceOf,
  durationOf,
  exactDurationOf,
  integerBetween,
  integerOf,
  sizeOf,
} from "./expect.ts";
import { decodeServerRateLimit } from "./rate-limit.ts";

export const noProfiler = "the Go profiler exists only in nats-server";

type NumberKey = {
  [Key in keyof Options]-?: Options[Key] extends number ? Key : never;
}[keyof Options];

const largestInt32 = 2 ** 31 - 1;
const largestTokenCount = 255;
const shortestLameDuckMillis = 30_000;

/** An idle server uses about half of this. */
const minMemoryBudget = 64 * 1024 * 1024;

const sizeForm = "a size like 8MB";
const sizeBelow2Gb = "a size like 8MB, below 2GB";

function count(option: NumberKey, takes?: string): BlockKey<Draft> {
  return (draft, node) => {
    draft[option] = integerOf(node, takes) || defaultOptions[option];
  };
}

function size(option: NumberKey): BlockKey<Draft> {
  return (draft, node) => {
    draft[option] =
      integerBetween(node, Number.NEGATIVE_INFINITY, largestInt32, sizeBelow2Gb) ||
      defaultOptions[option];
  };
}

function timeout(option: NumberKey, name: string): BlockKey<Draft> {
  return (draft, node, diagnostics) => {
    const millis = durationOf(node, name, diagnostics);
    draft[option] = notNegative(millis, node, diagnostics) || defaultOptions[option];
  };
}

/**
 * Replaces a negative value, with which nats-server would not serve clients, by 0, which selects
 * the default.
 */
function notNegative(value: number, node: ConfigNode, diagnostics: Diagnostics): number {
  if (value < 0) {
    diagnostics.note(node, "is negative, so the default applies");
  }
  return Math.max(value, 0);
}

function readMaxControlLine(draft: Draft, node: ConfigNode, diagnostics: Diagnostics): void {
  size("maxControlLine")(draft, node, diagnostics);
  if (draft.maxControlLine < 0) {
    diagnostics.note(
      node,
      "is negative and therefore unlimited, whereas nats-server admits no client",
    );
    draft.maxControlLine = largestInt32;
  }
}

function readLameDuckDuration(draft: Draft, node: ConfigNode, diagnostics: Diagnostics): void {
  const millis = exactDurationOf(node);
  if (millis < shortestLameDuckMillis) {
    diagnostics.wrongValue(node, "a duration of at least 30s");
    return;
  }
  draft.lameDuckDurationMillis = millis;
}

function readLameDuckGrace(draft: Draft, node: ConfigNode, diagnostics: Diagnostics): void {
  const millis = exactDurationOf(node);
  if (millis < 0) {
    diagnostics.wrongValue(node, "a duration that is not negative");
    return;
  }
  draft.lameDuckGraceMillis = millis || defaultOptions.lameDuckGraceMillis;
}

function readMemoryBudget(draft: Draft, node: ConfigNode, diagnostics: Diagnostics): void {
  const bytes = sizeOf(node);
  if (bytes !== 0 && bytes < minMemoryBudget) {
    diagnostics.wrongValue(node, "a size of at least 64MB");
    return;
  }
  draft.memoryBudget = bytes || null;
}

export const limitKeys: BlockKeys<Draft> = {
  max_control_line: readMaxControlLine,
  max_connect_line: field("maxConnectLine", (node) =>
    integerBetween(node, 0, largestInt32, sizeBelow2Gb),
  ),
  max_payload: size("maxPayload"),
  max_pending: count("maxPending", sizeForm),
  ...aliases("max_connections max_conn", (draft, node, diagnostics) => {
    draft.maxConnections = integerOf(node);
    if (draft.maxConnections === 0) {
      diagnostics.note(node, "is 0, so no client can connect; remove the key to use the default");
    } else if (draft.maxConnections < 0) {
      diagnostics.noEffect(
        node,
        "a negative value is unlimited, whereas nats-server admits no client",
      );
    }
  }),
  ...aliases("max_subscriptions max_subs", count("maxSubscriptions")),
  ...aliases(
    "max_sub_tokens max_subscription_tokens",
    field("maxSubscriptionTokens", (node) => integerBetween(node, 1, largestTokenCount)),
  ),
  rate_limit: section("rateLimits", decodeServerRateLimit),
  max_closed_clients: count("maxClosedClients"),
  memory_budget: readMemoryBudget,
  ping_interval: timeout("pingIntervalMillis", "ping_interval"),
  ping_max: count("pingMax"),
  write_deadline: timeout("writeDeadlineMillis", "write_deadline"),
  write_timeout: field("writeTimeout", (node) => choiceOf(node, ["default", "close", "retry"])),
  lame_duck_duration: readLameDuckDuration,
  lame_duck_grace_period: readLameDuckGrace,
  connect_error_reports: count("connectErrorReports"),
  reconnect_error_reports: count("reconnectErrorReports"),
  no_header_support: field("noHeaderSupport", booleanOf),
  no_fast_producer_stall: field("noFastProducerStall", booleanOf),
  ...aliases("disable_sublist_cache no_sublist_cache", (draft, node, diagnostics) => {
    draft.disableSublistCache = booleanOf(node);
    if (draft.disableSublistCache) {
      diagnostics.noEffect(node, "the match cache has a fixed size and is always on");
    }
  }),
  ...aliases("prof_port prof_block_rate", (_draft, node, diagnostics) => {
    if (integerOf(node) !== 0) {
      diagnostics.noEffect(node, noProfiler);
    }
  }),
};
