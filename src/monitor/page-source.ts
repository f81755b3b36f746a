// Serves the monitoring endpoints to the system account: parses the options of each request and
// renders the same data as over HTTP.

import { messageOf } from "../base/server-error.ts";
import { nanosPerMilli } from "../base/time-units.ts";
import { goDuration } from "../formats/go-time.ts";
import type { OptionReader } from "../system/option-reader.ts";
import type { PageName, PageReply, PageSource } from "../system/page-source.ts";
import { accountInfo, accountz } from "./pages/accountz.ts";
import { accstatz, hasAccstatz } from "./pages/accstatz.ts";
import {
  type ConnectionState,
  type ConnzOptions,
  connz,
  type SubscriptionListing,
} from "./pages/connz.ts";
import { expvars } from "./pages/expvarz.ts";
import { gatewayz } from "./pages/gatewayz.ts";
import { healthz, healthzOptions } from "./pages/healthz.ts";
import { ipqueuesz } from "./pages/ipqueuesz.ts";
import { isMetaLeader, type JszOptions, jsz, jszOfAccount, raftz } from "./pages/jsz.ts";
import { leafz } from "./pages/leafz.ts";
import { loadz } from "./pages/loadz.ts";
import type { PageResult } from "./pages/page-result.ts";
import { routez } from "./pages/routez.ts";
import { subsz } from "./pages/subsz.ts";
import { type RequestCounts, varz } from "./pages/varz.ts";
import type { ServerView } from "./server-view.ts";

const states: readonly ConnectionState[] = ["open", "closed", "any"];
const longestProfileNanos = 15_000_000_000;

type ProfileCpu = (millis: number) => Promise<Uint8Array>;

type Render = (options: OptionReader, account: string | null) => PageReply;

export class MonitorPages implements PageSource {
  readonly #renderers: Readonly<Record<PageName, Render>>;

  constructor(view: ServerView, requests: () => RequestCounts, profileCpu?: ProfileCpu) {
    this.#renderers = {
      VARZ: () => pageReply(varz(view, requests())),
      SUBSZ: (options, account) => of(renderSubsz(view, options, account)),
      CONNZ: (options, account) => of(connz(view, connzOptions(options, account))),
      ROUTEZ: (options) => pageReply(routez(view, subscriptionsWanted(options))),
      GATEWAYZ: (options) => renderGatewayz(view, options),
      LEAFZ: (options) => renderLeafz(view, options),
      ACCOUNTZ: (options) => of(accountz(view, options.text("account"))),
      JSZ: (options, account) => renderJsz(view, options, account),
      HEALTHZ: (options) => renderHealthz(view, options),
      PROFILEZ: (options) => profilez(options, profileCpu),
      EXPVARZ: () => pageReply(expvars(view)),
      IPQUEUESZ: () => pageReply(ipqueuesz()),
      RAFTZ: (options) =>
        pageReply(raftz(view, options.text("account"), options.text("group")) ?? {}),
      LOADZ: (options, account) => {
        const wanted = { account: options.text("account"), limit: options.integer("limit") };
        return pageReply(loadz(view, account === null ? wanted : { ...wanted, account }));
      },
      INFO: (_options, account) => of(accountInfo(view, account ?? "")),
      STATZ: (options, account) => renderStatz(view, options, account),
    };
  }

  render(page: PageName, options: OptionReader, account: string | null): PageReply {
    return this.#renderers[page](options, account);
  }
}

function pageReply(data: object): PageReply {
  return { kind: "data", data };
}

function of(result: PageResult): PageReply {
  return result.ok ? pageReply(result.value) : { kind: "refused", description: result.refusal };
}

/** A request about one account always includes the subscription list. */
function renderSubsz(view: ServerView, options: OptionReader, account: string | null): PageResult {
  const isListWanted = options.flag("subscriptions");
  const named = options.text("account");
  return subsz(view, {
    subscriptions: account !== null || isListWanted,
    offset: options.integer("offset"),
    limit: options.integer("limit"),
    account: account ?? named,
    test: options.text("test"),
  });
}

function connzOptions(options: OptionReader, account: string | null): ConnzOptions {
  const subscriptions = subscriptionsWanted(options);
  const named = options.text("acc");
  return {
    sort: options.text("sort", "server.SortOpt"),
    auth: options.flag("auth"),
    subscriptions,
    offset: options.integer("offset"),
    limit: options.integer("limit"),
    connectionId: options.unsigned("cid"),
    mqttClient: options.text("mqtt_client"),
    state: states[options.integer("state", "server.ConnState")] ?? "open",
    user: options.text("user"),
    account: account ?? named,
    filterSubject: options.text("filter_subject"),
  };
}

function subscriptionsWanted(options: OptionReader): SubscriptionListing {
  const hasNames = options.flag("subscriptions");
  return options.flag("subscriptions_detail") ? "detail" : namesIf(hasNames);
}

export function namesIf(hasNames: boolean): "names" | "none" {
  return hasNames ? "names" : "none";
}

function renderGatewayz(view: ServerView, options: OptionReader): PageReply {
  const cluster = options.text("name");
  const showsAccounts = options.flag("accounts");
  const account = options.text("account_name");
  const subscriptions = subscriptionsWanted(options);
  return pageReply(gatewayz(view, { cluster, showsAccounts, account, subscriptions }));
}

function renderLeafz(view: ServerView, options: OptionReader): PageReply {
  const subscriptions = namesIf(options.flag("subscriptions"));
  return pageReply(leafz(view, { subscriptions, account: options.text("account") }));
}

/** With leader_only, servers other than the meta leader do not reply. */
function renderJsz(view: ServerView, options: OptionReader, account: string | null): PageReply {
  const wanted: JszOptions = {
    account: account ?? options.text("account"),
    accounts: options.flag("accounts"),
    streams: options.flag("streams"),
    consumers: options.flag("consumer"),
    directConsumers: options.flag("direct_consumer"),
    config: options.flag("config"),
    offset: options.integer("offset"),
    limit: options.integer("limit"),
    leaderOnly: options.flag("leader_only"),
    raft: options.flag("raft"),
    streamLeaderOnly: options.flag("stream_leader_only"),
    showsOrderingKeys: true,
  };
  if (account !== null) {
    return of(jszOfAccount(view, wanted));
  }
  const isSilent = wanted.leaderOnly && !isMetaLeader(view.jetStream());
  return isSilent ? { kind: "silent" } : of(jsz(view, wanted));
}

function renderHealthz(view: ServerView, options: OptionReader): PageReply {
  const { code, body } = healthz(view, healthzOptions(options));
  const { status, ...rest } = body;
  return pageReply({ status, status_code: code, ...rest });
}

/** Go's other profiles have no equivalent here. The errors are those of nats-server. */
function profilez(options: OptionReader, profileCpu: ProfileCpu | undefined): PageReply {
  const name = options.text("name");
  options.integer("debug");
  const nanos = options.integer("duration", "time.Duration");
  const failure = (error: string): object => ({ profile: null, error });
  if (name === "") {
    return pageReply(failure("Profile name not specified"));
  }
  if (name === "cpu" && (nanos <= 0 || nanos > longestProfileNanos)) {
    return pageReply(failure(`Duration ${goDuration(nanos)} should be between 0s and 15s`));
  }
  if (name !== "cpu" || profileCpu === undefined || options.error !== null) {
    return pageReply(failure(`Profile ${JSON.stringify(name)} not found`));
  }
  const data = profileCpu(nanos / nanosPerMilli).then(
    (profile) => ({ profile: profile.toBase64(), error: "" }),
    (error) => failure(`Failed to start CPU profile: ${messageOf(error)}`),
  );
  return { kind: "later", data };
}

/** Sends no reply if no selected account has connections, unless include_unused is set. */
function renderStatz(view: ServerView, options: OptionReader, account: string | null): PageReply {
  const named = options.texts("accounts");
  const includesUnused = options.flag("include_unused");
  const wanted = { accounts: account === null ? named : [account], includesUnused };
  const isSilent = !includesUnused && !hasAccstatz(view, wanted);
  return isSilent ? { kind: "silent" } : pageReply(accstatz(view, wanted));
}
