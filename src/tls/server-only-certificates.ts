// Finds the certificates that a server presents when it dials another server, but whose extended
// key usage lacks clientAuth. Public CAs issue such certificates.

import type { DialTlsOptions } from "../config/options/link-options.ts";
import type { Options } from "../config/options/options.ts";
import type { ServerOnlyCertificate } from "../ports/tls.ts";
import { type DialCredentials, dialKey } from "./tls-credentials.ts";

/** The top-level block is not used for dialling if each listed gateway has a block of its own. */
function gatewayBlocks({ gateway }: Options): readonly (DialTlsOptions | null)[] {
  const others = gateway?.gateways.filter(({ name }) => name !== gateway.name) ?? [];
  const own = gateway?.tls ?? null;
  return others.length === 0 ? [own] : others.map(({ tls }) => tls ?? own);
}

export function serverOnlyCertificates(
  options: Options,
  dialled: DialCredentials,
): readonly ServerOnlyCertificate[] {
  const remotes = options.leafnodes?.remotes.filter(({ isDisabled }) => !isDisabled) ?? [];
  const blocks = [
    ["route", [options.cluster?.tls ?? null]],
    ["gateway", gatewayBlocks(options)],
    ["leaf node", remotes.map(({ tls }) => tls)],
  ] as const;
  return blocks.flatMap(([link, all]) => {
    const files = all.flatMap((tls) =>
      tls !== null && dialled.get(dialKey(tls))?.details?.lacksClientAuth === true
        ? (tls.certificates[0]?.certificate ?? [])
        : [],
    );
    // A hub may ask for no certificate, and a seed server without routes waits for its peers.
    const isNeeded =
      link === "gateway" || (link === "route" && options.cluster?.routes.length !== 0);
    return Array.from(new Set(files), (file) => {
      const peers = link === "leaf node" ? "a hub that verifies certificates" : "every server";
      const orElse = link === "leaf node" ? ", or remove it if the hub needs none" : "";
      return {
        link,
        file,
        severity: isNeeded ? "warning" : "note",
        problem: `its extended key usage lacks clientAuth, so ${peers} rejects this server's ${link} connections`,
        advice: `reissue it from a private CA with extendedKeyUsage=serverAuth,clientAuth${orElse}`,
      };
    });
  });
}
