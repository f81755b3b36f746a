// Renders /accountz: the list of accounts, or the details of one account with its exports, imports
// and mappings.

import type { Export, ServiceExport, StreamExport } from "../../accounts/exports.ts";
import type { ImportsAndExports, ServiceImport, StreamImport } from "../../accounts/imports.ts";
import { accepted, refused } from "../../base/result.ts";
import { bigNanosPerSecond } from "../../base/time-units.ts";
import type {
  LatencyOptions,
  MappingDestination,
  MappingOptions,
} from "../../config/options/options.ts";
import { omitEmpty, sortedMap } from "../../formats/go-json.ts";
import { goTime } from "../../formats/go-time.ts";
import { withPlaceholders } from "../../subjects/transform.ts";
import {
  type SystemExport,
  type SystemImport,
  systemExports,
  systemImportsOf,
} from "../../system/system-imports.ts";
import type { AccountDetail, ServerView } from "../server-view.ts";
import type { PageResult } from "./page-result.ts";
import { noStats, statsBody } from "./subsz.ts";

const wholeWeight = 100;
/** The end of the year 9999. */
const maxTimeSeconds = 253_402_300_799;

/** The names of service response types in the JSON. */
const responseTypes = { single: "Singleton", stream: "Streamed", chunked: "Chunked" } as const;

const thresholdMillis = 120_000;

/**
 * Midge serves the JetStream API inside each account and needs no import. Tools expect the one that
 * nats-server has, so it is shown for all accounts whenever JetStream is enabled.
 */
const jetStreamApi = "$JS.API.>";
const jetStreamExport: SystemExport = {
  subject: jetStreamApi,
  responseType: "single",
  accountTokenPosition: 0,
};
const jetStreamImport: SystemImport = {
  local: jetStreamApi,
  remote: jetStreamApi,
  sharesRequester: true,
};

/** An `account` of "" returns the list. */
export function accountz(view: ServerView, account: string): PageResult {
  const head = {
    server_id: view.identity().id,
    now: goTime(view.nowNanos()),
    system_account: omitEmpty(view.systemAccount() ?? ""),
  };
  if (account === "") {
    return accepted({ ...head, accounts: omitEmpty(view.accountNames()) });
  }
  const detail = accountInfo(view, account);
  return detail.ok ? accepted({ ...head, account_detail: detail.value }) : detail;
}

export function accountInfo(view: ServerView, name: string): PageResult {
  const account = view.account(name);
  return account
    ? accepted(accountBody(name, account, importsAndExportsOf(view, account)))
    : refused(`Account ${name} does not exist`);
}

function importsAndExportsOf(
  view: ServerView,
  { importsAndExports }: AccountDetail,
): ImportsAndExports {
  const system = view.systemAccount();
  return system === null
    ? importsAndExports
    : withSystemExports(importsAndExports, system, view.jetStream() !== null);
}

function accountBody(
  name: string,
  account: AccountDetail,
  importsAndExports: ImportsAndExports,
): object {
  const { traffic } = account;
  return {
    account_name: name,
    update_time: goTime(account.updatedNanos),
    is_system: omitEmpty(account.isSystem),
    expired: account.isExpired === true,
    complete: account.lacksImports !== true,
    jetstream_enabled: account.hasJetStream,
    leafnode_connections: traffic.leafnodes,
    client_connections: traffic.connections,
    subscriptions: traffic.subscriptions,
    mappings: omitEmpty(mappingsBody(account.mappings)),
    exports: omitEmpty([
      ...importsAndExports.serviceExports.map(serviceExportBody),
      ...importsAndExports.streamExports.map(streamExportBody),
    ]),
    imports: omitEmpty([
      ...importsAndExports.streamImports.map(streamImportBody),
      ...importsAndExports.serviceImports.map(serviceImportBody),
    ]),
    issuer_key: omitEmpty(account.token?.issuer),
    name_tag: traffic.nameTag,
    tags: omitEmpty(account.token?.tags),
    revoked_user: revocationsBody(account.revokedUsers ?? []),
    sublist_stats: statsBody({ ...noStats, subscriptions: traffic.subscriptions }),
  };
}

function serviceExportBody(offer: ServiceExport): object {
  return {
    subject: offer.subject,
    type: "service",
    token_req: omitEmpty(Boolean(offer.activationRules)),
    response_type: responseTypes[offer.responseType],
    service_latency: offer.latency ? latencyBody(offer.latency) : undefined,
    ...importersBody(offer),
  };
}

function streamExportBody(offer: StreamExport): object {
  return {
    subject: offer.subject,
    type: "stream",
    token_req: omitEmpty(Boolean(offer.activationRules)),
    ...importersBody(offer),
  };
}

function importersBody({ approved, activationRules }: Export): object {
  return {
    approved_accounts: omitEmpty([...(approved ?? [])]),
    revoked_activations: revocationsBody(Object.entries(activationRules?.revocations ?? {})),
  };
}

/** A JWT may contain any number as a time, so each is limited to the years that tools can parse. */
function revocationsBody(revocations: Iterable<readonly [string, number]>): object | undefined {
  const times = Array.from(revocations, ([key, seconds]) => {
    const limited = Math.min(Math.max(Math.trunc(seconds), 0), maxTimeSeconds);
    return [key, goTime(BigInt(limited) * bigNanosPerSecond)] as const;
  });
  return omitEmpty(sortedMap(Object.fromEntries(times)));
}

function streamImportBody(taken: StreamImport): object {
  return {
    subject: taken.from,
    account: taken.exporter,
    local_subject: taken.to,
    type: "stream",
    invalid: false,
    share: false,
    tracking: false,
  };
}

function serviceImportBody(taken: ServiceImport): object {
  const latency = taken.offer?.latency;
  return {
    subject: taken.to,
    account: taken.exporter,
    to: taken.from,
    local_subject: taken.from,
    type: "service",
    invalid: false,
    share: taken.share,
    tracking: false,
    latency: latency ? latencyBody(latency) : undefined,
  };
}

function latencyBody({ sampling, subject }: LatencyOptions): object {
  return { sampling, results: subject };
}

function mappingsBody(mappings: readonly MappingOptions[]): Record<string, readonly object[]> {
  const body: Record<string, readonly object[]> = {};
  for (const { source, destinations } of mappings) {
    const byCluster = Map.groupBy(destinations, ({ cluster }) => cluster ?? "");
    const everywhere = byCluster.get("") ?? [];
    byCluster.delete("");
    const isLossy = destinations.some(({ destination }) => destination === source);
    body[source] = [["", everywhere] as const, ...byCluster].flatMap(([cluster, members]) =>
      choicesBody(source, members, isLossy, cluster),
    );
  }
  return body;
}

/**
 * Lists destinations by ascending weight, with cumulative weights. Any remainder up to 100 maps to
 * the original subject.
 */
function choicesBody(
  source: string,
  members: readonly MappingDestination[],
  isLossy: boolean,
  cluster: string,
): readonly object[] {
  const choices = members.map(({ destination, weight }) => ({ destination, weight }));
  const total = choices.reduce((sum, { weight }) => sum + weight, 0);
  if (total !== wholeWeight && !isLossy) {
    choices.push({ destination: withPlaceholders(source), weight: wholeWeight - total });
  }
  let below = 0;
  return choices
    .toSorted((first, second) => first.weight - second.weight)
    .map(({ destination, weight }) => {
      below += weight;
      return { subject: destination, weight: below, cluster: omitEmpty(cluster) };
    });
}

/**
 * Adds the implicit system imports and exports to an account's configured ones, for display in
 * /accountz.
 */
function withSystemExports(
  importsAndExports: ImportsAndExports,
  system: string,
  hasJetStream: boolean,
): ImportsAndExports {
  const isSystem = importsAndExports.name === system;
  const offers = isSystem ? [...systemExports, ...(hasJetStream ? [jetStreamExport] : [])] : [];
  const exported = new Set(importsAndExports.serviceExports.map(({ subject }) => subject));
  const taken = new Set(importsAndExports.serviceImports.map(({ from }) => from));
  const imports = [
    ...systemImportsOf(importsAndExports.name, isSystem),
    ...(hasJetStream && !isSystem ? [jetStreamImport] : []),
  ].filter(({ local }) => !taken.has(local));
  return {
    ...importsAndExports,
    serviceExports: [
      ...importsAndExports.serviceExports,
      ...offers.filter(({ subject }) => !exported.has(subject)).map(offerOf),
    ],
    serviceImports: [
      ...importsAndExports.serviceImports,
      ...imports.map(
        ({ local, remote, sharesRequester }): ServiceImport => ({
          exporter: system,
          from: local,
          to: remote,
          transform: null,
          keepsSubject: false,
          share: sharesRequester,
          offer: null,
        }),
      ),
    ],
  };
}

function offerOf(offered: SystemExport): ServiceExport {
  const base = { kind: "service", approved: null, latency: null, allowsTrace: false } as const;
  return { ...offered, ...base, thresholdMillis };
}
