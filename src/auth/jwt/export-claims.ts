// Parses and validates one export in an account JWT.

import { nanosPerMilli } from "../../base/time-units.ts";
import type { ExportOptions, LatencyOptions } from "../../config/options/options.ts";
import { Fields, type JsonObject } from "../../formats/json-fields.ts";
import { hasWildcard, isValidSubject } from "../../subjects/subject.ts";
import { anyToken, tokenAt } from "../../subjects/tokens.ts";
import { type ClaimDiagnostics, nameSet, readRevocations } from "./claim-reader.ts";

export interface ClaimedExport {
  readonly option: ExportOptions;
  /** Importers must present an activation JWT. */
  readonly needsActivation: boolean;
  /** Revocation times, by the importer's public key or `*`. */
  readonly revocations: Readonly<Record<string, number>>;
}

const exportFields = nameSet(
  `name subject type token_req revocations response_type response_threshold service_latency account_token_position
  advertise allow_trace description info_url`,
);
const responseTypes: Readonly<Record<string, ExportOptions["responseType"]>> = {
  "": "single",
  Singleton: "single",
  Stream: "stream",
  Chunked: "chunked",
};

export function readExport(object: JsonObject, diagnostics: ClaimDiagnostics): ClaimedExport {
  const fields = new Fields(object);
  const kind = kindIn(fields, diagnostics);
  const subject = fields.string("subject", "");
  const responseType = fields.string("response_type", "");
  const threshold = fields.number("response_threshold", 0);
  const latency = fields.object("service_latency");
  const option: ExportOptions = {
    kind,
    subject,
    accounts: [],
    accountTokenPosition: fields.integer("account_token_position", 0),
    responseType: responseTypes[responseType] ?? "single",
    thresholdMillis: threshold === 0 ? null : threshold / nanosPerMilli,
    latency: latency === null ? null : readLatency(latency, diagnostics),
    allowTrace: fields.boolean("allow_trace", false),
  };
  const needsActivation = fields.boolean("token_req", false);
  const revocations = Object.fromEntries(
    readRevocations(fields.object("revocations"), diagnostics),
  );
  diagnostics.checkSubjects([subject]);
  diagnostics.error(exportError(option, responseType));
  diagnostics.finish(object, fields, exportFields);
  return { option, needsActivation, revocations };
}

export function kindIn(fields: Fields, diagnostics: ClaimDiagnostics): ExportOptions["kind"] {
  const kind = fields.string("type", "");
  if (kind !== "stream" && kind !== "service") {
    diagnostics.error(`unknown export type ${JSON.stringify(kind.slice(0, 64))}`);
  }
  return kind === "service" ? kind : "stream";
}

function exportError(option: ExportOptions, responseType: string): string | null {
  const { kind, subject, accountTokenPosition: position } = option;
  if (!Object.hasOwn(responseTypes, responseType) || (kind === "stream" && responseType !== "")) {
    return `invalid response type for ${kind}: ${JSON.stringify(responseType.slice(0, 64))}`;
  }
  if (kind === "stream" && (option.latency !== null || option.thresholdMillis !== null)) {
    return "latency tracking and response thresholds are only permitted for services";
  }
  if (kind === "stream" && option.allowTrace) {
    return "AllowTrace only valid for service export";
  }
  if ((option.thresholdMillis ?? 0) < 0) {
    return "negative response threshold is invalid";
  }
  const isValid = position === 0 || (position > 0 && tokenAt(subject, position) === anyToken);
  return isValid ? null : `Account Token Position ${position} must match a * in: ${subject}`;
}

function readLatency(object: JsonObject, diagnostics: ClaimDiagnostics): LatencyOptions {
  const fields = new Fields(object);
  const rate = object["sampling"];
  const isByHeaders =
    rate === 0 ||
    rate === undefined ||
    (typeof rate === "string" && rate.toLowerCase() === "headers");
  const sampling = isByHeaders ? "headers" : fields.integer("sampling", 0);
  const subject = fields.string("results", "");
  diagnostics.checkSubjects([subject]);
  if (isValidSubject(subject) && hasWildcard(subject)) {
    diagnostics.error("results subject can not contain wildcards");
  }
  if (sampling !== "headers" && (sampling < 1 || sampling > 100)) {
    diagnostics.error("sampling percentage needs to be between 1-100");
  }
  diagnostics.finish(object, fields, nameSet("sampling results"));
  return { sampling, subject };
}
