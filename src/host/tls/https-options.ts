// Turns the settings of an HTTPS listener into the list that Bun.serve takes: the default
// certificate, and then one entry for each server name that selects a certificate.

import { X509Certificate } from "node:crypto";
import { dnsNamesIn, matchesHostName } from "../../formats/alternative-names.ts";
import type { HttpsSettings } from "../../ports/http.ts";
import type { TlsSettings } from "../../ports/tls.ts";

/** Bun rejects an empty name, and gives `*` a meaning in every label. */
const selectableName = /^(?:\*\.)?[\w-][\w.-]*$/;

export function httpsOptions(all: HttpsSettings): object[] {
  const named = namedCertificates(all).map(({ serverName, settings }) => ({
    ...optionsOf(settings),
    serverName,
  }));
  return [optionsOf(all[0]), ...named];
}

/** The server names that select a certificate, each with that certificate's settings. */
export function namedCertificates(
  all: HttpsSettings,
): readonly { readonly serverName: string; readonly settings: TlsSettings }[] {
  const owners = (all.length > 1 ? all : []).map((settings) => {
    const { subjectAltName = "" } = new X509Certificate(settings.certificate ?? "");
    return { settings, names: dnsNamesIn(subjectAltName).map((name) => name.toLowerCase()) };
  });
  const serverNames = new Set(owners.flatMap(({ names }) => names));
  return [...serverNames]
    .filter((serverName) => selectableName.test(serverName))
    .map((serverName) => {
      // Bun would prefer an exact name to the wildcard of an earlier certificate.
      const owner = owners.find(({ names }) =>
        names.some((one) => matchesHostName(one, serverName)),
      );
      return { serverName, settings: owner?.settings ?? all[0] };
    });
}

function optionsOf({ certificate, key, minVersion, ciphers = [] }: TlsSettings): object {
  return {
    cert: certificate,
    key,
    minVersion: `TLSv${minVersion}`,
    ...(ciphers.length === 0 ? {} : { ciphers: ciphers.join(":") }),
  };
}
