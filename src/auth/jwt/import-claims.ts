// Parses and validates one import in an account JWT, including the activation JWT with which the
// exporter authorizes it.

import type { ActivationOptions, ImportOptions } from "../../config/options/options.ts";
import { Fields, type JsonObject } from "../../formats/json-fields.ts";
import type { Crypto } from "../../ports/crypto.ts";
import { isSubset } from "../../subjects/overlap.ts";
import { type ClaimDiagnostics, nameSet } from "./claim-reader.ts";
import { kindIn } from "./export-claims.ts";
import { type Jwt, previewJwt } from "./jwt.ts";

export interface ClaimedImport {
  readonly option: ImportOptions;
  readonly activation: ActivationOptions | null;
  /**
   * The activation JWT. An ML-DSA signature has not been verified yet, because that takes the
   * exporter's key.
   */
  readonly token: { readonly text: string; readonly algorithm: string } | null;
  /** The expiry of the activation, as Unix time in seconds; 0 means never. */
  readonly expires: number;
  readonly notBefore: number;
}

export interface ImportContext {
  readonly importer: string;
  readonly crypto: Crypto;
  readonly diagnostics: ClaimDiagnostics;
}

const importFields = nameSet("name subject account token to local_subject type share allow_trace");

export function readImport(object: JsonObject, context: ImportContext): ClaimedImport {
  const { diagnostics } = context;
  const fields = new Fields(object);
  const kind = kindIn(fields, diagnostics);
  const subject = fields.string("subject", "");
  const local = fields.string("local_subject", "");
  const former = fields.string("to", "");
  const isFormerService = kind === "service" && former !== "";
  const option: ImportOptions = {
    kind,
    account: fields.string("account", ""),
    // In the legacy form of a service import, `subject` is the importer's subject and `to` is the
    // exporter's.
    subject: isFormerService ? former : subject,
    to: (isFormerService ? subject : local) || null,
    prefix: (kind === "stream" && former) || null,
    share: fields.boolean("share", false),
    allowTrace: fields.boolean("allow_trace", false),
  };
  const text = fields.string("token", "");
  diagnostics.checkSubjects([subject]);
  diagnostics.error(importError(option, local !== "" && former !== ""));
  diagnostics.finish(object, fields, importFields);
  const jwt = text === "" ? null : activationIn(text, option, context);
  return {
    option,
    activation:
      jwt === null ? null : { signer: jwt.issuer, importer: jwt.subject, issuedAt: jwt.issuedAt },
    token: jwt && { text, algorithm: jwt.algorithm },
    expires: jwt?.expires ?? 0,
    notBefore: jwt?.notBefore ?? 0,
  };
}

function importError(option: ImportOptions, isNamedTwice: boolean): string | null {
  if (option.account === "") {
    return "account to import from is not specified";
  }
  if (isNamedTwice) {
    return "Local Subject replaces To";
  }
  if (option.kind === "service" && option.allowTrace) {
    return "AllowTrace only valid for stream import";
  }
  return option.kind === "stream" && option.share
    ? "sharing information (for latency tracking) is only valid for services"
    : null;
}

/**
 * Records an error if the activation does not match this import. Returns null if it cannot be
 * decoded.
 */
function activationIn(text: string, option: ImportOptions, context: ImportContext): Jwt | null {
  const { importer, crypto, diagnostics } = context;
  const quoted = JSON.stringify(option.subject);
  const decoded = previewJwt("activation", text, crypto);
  if (!decoded.ok) {
    diagnostics.error(`import ${quoted} contains an invalid activation token`);
    return null;
  }
  const jwt = decoded.value;
  const fields = new Fields(jwt.nats);
  const pattern = fields.string("subject", "");
  // Version 2 uses `type` for the JWT type, so the import kind is in `kind`.
  const kind = fields.string(jwt.version === 1 ? "type" : "kind", "");
  if (jwt.issuer !== option.account && jwt.issuerAccount !== option.account) {
    diagnostics.error(`activation token doesn't match account for import ${quoted}`);
  }
  if (jwt.subject !== importer) {
    diagnostics.error(`activation token doesn't match account it is being included in, ${quoted}`);
  }
  if (kind !== option.kind) {
    diagnostics.error(`mismatch between the token's import type and that of import ${quoted}`);
  }
  if (pattern === "" || !isSubset(option.subject, pattern)) {
    diagnostics.error(`activation token import subject doesn't match import ${quoted}`);
  }
  return jwt;
}
