// Decodes the top-level keys for client limits and timeouts. For most of them, 0 selects the default.

import { defaultOptions, type Options } from "../options/options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { type Draft, type KeyReader, type KeyTable, named } from "./draft.ts";
import {
  booleanOf,
  choiceOf,
  durationOf,
  exactDurationOf,
  integerBetween,
  integerOf,
} from "./expect.ts";

export const noProfiler = "the Go profiler exists only in nats-server";

type NumberKey = {
  [Key in keyof Options]: Options[Key] extends number ? Key : never;
}[keyof Options];

const largestInt32 = 2 ** 31 - 1;
const largestTokenCount = 255;
const shortestLameDuckMillis = 30_000;

const sizeForm = "a size like 8MB";

function count(field: NumberKey, takes?: string): KeyReader {
  return (node, draft) => {
    draft[field] = integerOf(node, takes) || defaultOptions[field];
  };
}

function size(field: NumberKey): KeyReader {
  return (node, draft) => {
    draft[field] =
      integerBetween(node, Number.NEGATIVE_INFINITY, largestInt32, "a size like 8MB, below 2GB") ||
      defaultOptions[field];
  };
}

function duration(field: NumberKey, name: string): KeyReader {
  return (node, draft, diagnostics) => {
    draft[field] = durationOf(node, name, diagnostics) || defaultOptions[field];
  };
}

const maxConnections: KeyReader = (node, draft) => {
  draft.maxConnections = integerOf(node) || -1;
};

const maxSubscriptionTokens: KeyReader = (node, draft) => {
  draft.maxSubscriptionTokens = integerBetween(node, 1, largestTokenCount);
};

function readWriteTimeout(node: ConfigNode, draft: Draft): void {
  draft.writeTimeout = choiceOf(node, ["default", "close", "retry"]);
}

function readLameDuckDuration(node: ConfigNode, draft: Draft, diagnostics: Diagnostics): void {
  const millis = exactDurationOf(node);
  if (millis < shortestLameDuckMillis) {
    diagnostics.wrongValue(node, "a duration of at least 30s");
    return;
  }
  draft.lameDuckDurationMillis = millis;
}

function readLameDuckGrace(node: ConfigNode, draft: Draft, diagnostics: Diagnostics): void {
  const millis = exactDurationOf(node);
  if (millis < 0) {
    diagnostics.wrongValue(node, "a duration that is not negative");
    return;
  }
  draft.lameDuckGraceMillis = millis || defaultOptions.lameDuckGraceMillis;
}

export const limitKeys: KeyTable = {
  max_control_line: size("maxControlLine"),
  max_payload: size("maxPayload"),
  max_pending: count("maxPending", sizeForm),
  ...named(["max_connections", "max_conn"], maxConnections),
  ...named(["max_subscriptions", "max_subs"], count("maxSubscriptions")),
  ...named(["max_sub_tokens", "max_subscription_tokens"], maxSubscriptionTokens),
  max_closed_clients: count("maxClosedClients"),
  ping_interval: duration("pingIntervalMillis", "ping_interval"),
  ping_max: count("pingMax"),
  write_deadline: duration("writeDeadlineMillis", "write_deadline"),
  write_timeout: readWriteTimeout,
  lame_duck_duration: readLameDuckDuration,
  lame_duck_grace_period: readLameDuckGrace,
  connect_error_reports: count("connectErrorReports"),
  reconnect_error_reports: count("reconnectErrorReports"),
  no_header_support: (node, draft) => {
    draft.noHeaderSupport = booleanOf(node);
  },
  no_fast_producer_stall: (node, draft) => {
    draft.noFastProducerStall = booleanOf(node);
  },
  ...named(["disable_sublist_cache", "no_sublist_cache"], (node, draft, diagnostics) => {
    draft.disableSublistCache = booleanOf(node);
    if (draft.disableSublistCache) {
      diagnostics.noEffect(node, "the match cache has a fixed size and is always on");
    }
  }),
  ...named(["prof_port", "prof_block_rate"], (node, _draft, diagnostics) => {
    if (integerOf(node) !== 0) {
      diagnostics.noEffect(node, noProfiler);
    }
  }),
};
