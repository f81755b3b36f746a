// Reads and validates the files that a tls block names. During a reload the caller keeps the old
// credentials until the new ones have been validated.

import { assert } from "../base/assert.ts";
import { DiskError } from "../base/server-error.ts";
import { StartError } from "../base/start-error.ts";
import { defaultCiphers } from "../config/options/cipher-suites.ts";
import type { DialTlsOptions } from "../config/options/link-options.ts";
import type { Options } from "../config/options/options.ts";
import type { CertificateFiles, TlsOptions } from "../config/options/tls-options.ts";
import { normalizedPem } from "../formats/pem-text.ts";
import type { Host } from "../ports/host.ts";
import type { CertificateInfo, TlsSettings } from "../ports/tls.ts";

export interface Credential extends ClientCredential {
  readonly details: CertificateInfo;
}

/** The credential for outgoing connections, which need not present a certificate. */
export interface ClientCredential {
  readonly settings: TlsSettings;
  readonly details: CertificateInfo | null;
  /** Problems with the files that do not prevent their use. */
  readonly warnings: readonly string[];
}

export interface TlsCredentials {
  readonly options: TlsOptions;
  /** In the order of the configuration. */
  readonly credentials: readonly Credential[];
}

type Sources = Pick<Host, "disk" | "tls">;

/** Returns null if `options` is null. Throws StartError with code "tls". */
export function readCredentials(options: TlsOptions | null, host: Sources): TlsCredentials | null {
  if (options === null) {
    return null;
  }
  const { certificates, verifiesClients, verifiesIfGiven } = options;
  const common = {
    ...commonSettings(options, host, verifiesClients || verifiesIfGiven),
    isCertificateOptional: verifiesIfGiven,
  };
  const credentials = certificates.map((files, index): Credential => {
    const which = certificates.length > 1 ? ` ${index + 1}/${certificates.length}` : "";
    const { details, ...pair } = readPair(options, host, common, files, which);
    assert(details !== null, "the key pair has no certificate");
    return { ...pair, details };
  });
  return { options, credentials };
}

/**
 * Like `readCredentials`, for outgoing connections. They present the first configured certificate,
 * if there is one.
 */
export function readClientCredential(
  options: DialTlsOptions | null,
  host: Sources,
): ClientCredential | null {
  if (options === null) {
    return null;
  }
  const common = commonSettings(options, host, !options.isInsecure);
  return readPair(options, host, common, options.certificates[0] ?? null, "");
}

export type DialCredentials = ReadonlyMap<string, ClientCredential>;

/**
 * Reads the credentials for all dialled servers, keyed by `dialKey`. Throws StartError with code
 * "tls".
 */
export function readDialCredentials(options: Options, host: Sources): DialCredentials {
  const { cluster, gateway, leafnodes } = options;
  const all = [cluster, gateway, ...(gateway?.gateways ?? []), ...(leafnodes?.remotes ?? [])];
  const found: Map<string, ClientCredential> = new Map();
  for (const tls of all.flatMap((each) => each?.tls ?? [])) {
    const credential = readClientCredential(tls, host);
    if (credential !== null) {
      found.set(dialKey(tls), credential);
    }
  }
  return found;
}

/** Returns a key that identifies the options, ignoring their location in the configuration file. */
export function dialKey(tls: DialTlsOptions): string {
  return JSON.stringify({ ...tls, location: null });
}

function commonSettings(options: TlsOptions, host: Sources, verifiesPeer: boolean): TlsSettings {
  const { authorityFile, minVersion, curves } = options;
  const ciphers = options.ciphers.length > 0 ? options.ciphers : defaultCiphers;
  const authorities = authorityFile === null ? null : textOf(options, host, authorityFile, "");
  return { certificate: null, key: null, authorities, verifiesPeer, minVersion, ciphers, curves };
}

function readPair(
  options: TlsOptions,
  host: Sources,
  common: TlsSettings,
  files: CertificateFiles | null,
  which: string,
): ClientCredential {
  const prefix = `error parsing X509 certificate/key pair${which}: `;
  const settings: TlsSettings = {
    ...common,
    certificate: files && textOf(options, host, files.certificate, prefix),
    key: files && textOf(options, host, files.key, prefix),
  };
  const examined = host.tls.examine(settings);
  if (!examined.ok) {
    const isOfPair = !examined.refusal.includes("root ca");
    throw errorAt(options, `${isOfPair ? prefix : ""}${examined.refusal}`);
  }
  const { certificate: details, damagedAuthorityLines } = examined.value;
  const warnings = damagedAuthorityLines.map(
    (line) => `TLS CA file ${options.authorityFile}: skipped a damaged certificate at line ${line}`,
  );
  if (details?.warning) {
    warnings.push(`TLS certificate ${files?.certificate} ${details.warning}`);
  }
  return { settings, details, warnings };
}

function textOf(options: TlsOptions, { disk }: Sources, path: string, prefix: string): string {
  try {
    return normalizedPem(disk.readText(path));
  } catch (failure) {
    if (failure instanceof DiskError) {
      throw errorAt(options, `${prefix}${failure.message}`);
    }
    throw failure;
  }
}

function errorAt({ location }: TlsOptions, message: string): StartError {
  return new StartError("tls", location === null ? message : `${location}: ${message}`);
}

/**
 * Returns whether both have the same options and file contents, ignoring their location in the
 * configuration file.
 */
export function isSameSecurity(one: TlsCredentials | null, other: TlsCredentials | null): boolean {
  return comparable(one) === comparable(other);
}

function comparable(read: TlsCredentials | null): string {
  return JSON.stringify(
    read && [{ ...read.options, location: null }, read.credentials.map(({ settings }) => settings)],
  );
}
