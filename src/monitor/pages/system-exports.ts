// Adds the implicit system imports and exports to an account's configured ones, for display in /accountz.

import type { ServiceExport } from "../../accounts/exports.ts";
import type { ImportsAndExports, ServiceImport } from "../../accounts/imports.ts";
import {
  type SystemExport,
  type SystemImport,
  systemExports,
  systemImportsOf,
} from "../../system/system-imports.ts";

const thresholdMillis = 120_000;

/**
 * Midge serves the JetStream API inside each account and needs no import. Tools expect the one that nats-server has, so it is
 * shown for all accounts whenever JetStream is enabled.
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

export function withSystemExports(
  importsAndExports: ImportsAndExports,
  system: string,
  hasJetStream: boolean,
): ImportsAndExports {
  const isSystem = importsAndExports.name === system;
  const offers = isSystem ? [...systemExports, ...(hasJetStream ? [jetStreamExport] : [])] : [];
  const taken = new Set(importsAndExports.serviceImports.map(({ from }) => from));
  const imports = [
    ...systemImportsOf(importsAndExports.name, isSystem),
    ...(hasJetStream && !isSystem ? [jetStreamImport] : []),
  ].filter(({ local }) => !taken.has(local));
  return {
    ...importsAndExports,
    serviceExports: [...importsAndExports.serviceExports, ...offers.map(offerOf)],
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
