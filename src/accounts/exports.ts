// Compiles the exports of an account and decides which accounts may import them.

import { accepted, type Result, refused } from "../base/result.ts";
import { sameValue } from "../config/diff/same-value.ts";
import type {
  ActivationOptions,
  ActivationRules,
  ExportOptions,
  LatencyOptions,
} from "../config/options/options.ts";
import { ListIndex } from "../subjects/list-index.ts";
import { isSubset } from "../subjects/overlap.ts";
import { hasWildcard, isValidSubject, isValidSubscription } from "../subjects/subject.ts";
import { anyToken, tokenAt } from "../subjects/tokens.ts";

/** The time a responder has to reply if the export sets no response threshold. */
export const defaultResponseThresholdMillis: number = 2 * 60 * 1000;

interface Offer {
  readonly subject: string;
  /** The accounts that may import. Null for a public export. */
  readonly approved: ReadonlySet<string> | null;
  /** The 1-based position of the subject token that must name the importer; 0 if there is none. */
  readonly accountTokenPosition: number;
  /** Null if importers need no activation JWT. */
  readonly activationRules?: ActivationRules | null;
}

export interface StreamExport extends Offer {
  readonly kind: "stream";
}

export interface ServiceExport extends Offer {
  readonly kind: "service";
  readonly responseType: ExportOptions["responseType"];
  readonly thresholdMillis: number;
  readonly latency: LatencyOptions | null;
  /** Whether message traces may follow requests into the exporting account. */
  readonly allowsTrace: boolean;
}

export type Export = StreamExport | ServiceExport;

const bySubject: ListIndex<Pick<Offer, "subject">> = new ListIndex(({ subject }) => subject);

/** The context needed to validate an export. */
export interface ExportDeps {
  isAccount(name: string): boolean;
  readonly hasSystemAccount: boolean;
  /** Whether an existing service export of the account covers the subject. */
  isService(subject: string): boolean;
}

/** On failure, returns an error message for the operator. */
export function compileExport(option: ExportOptions, deps: ExportDeps): Result<Export, string> {
  const quoted = JSON.stringify(option.subject);
  const unknownAccount = option.accounts.find((name) => !deps.isAccount(name));
  if (unknownAccount !== undefined) {
    return refused(
      `${JSON.stringify(unknownAccount)} account not defined for ${option.kind} export`,
    );
  }
  const position = option.accountTokenPosition;
  if (position > 0 && tokenAt(option.subject, position) !== anyToken) {
    return refused(`Error adding ${option.kind} export ${quoted}: sublist: invalid subject`);
  }
  const offer: Offer = {
    subject: option.subject,
    approved: option.accounts.length === 0 ? null : new Set(option.accounts),
    accountTokenPosition: position,
    activationRules: option.activationRules ?? null,
  };
  if (option.kind === "stream") {
    return accepted({ kind: "stream", ...offer });
  }
  const error = latencyError(option, deps);
  if (error !== null) {
    return refused(error);
  }
  return accepted({
    kind: "service",
    ...offer,
    responseType: option.responseType,
    thresholdMillis: option.thresholdMillis ?? defaultResponseThresholdMillis,
    latency: option.latency,
    allowsTrace: option.allowTrace,
  });
}

/** Returns the reason why a service export cannot track latency as it specifies, or null. */
export function latencyError(
  option: ExportOptions,
  deps: Omit<ExportDeps, "isAccount">,
): string | null {
  if (option.latency === null) {
    return null;
  }
  const prefix = `Error adding service latency sampling for ${JSON.stringify(option.subject)}`;
  if (!deps.hasSystemAccount) {
    return `${prefix}: system account not setup`;
  }
  const { sampling, subject } = option.latency;
  const on = `${prefix} on subject ${JSON.stringify(subject)}: `;
  if (sampling !== "headers" && (sampling < 1 || sampling > 100)) {
    return `${on}bad sampling percentage, should be 1-100`;
  }
  const isLiteral = isValidSubject(subject) && !hasWildcard(subject);
  if (!isLiteral || deps.isService(subject) || isSubset(subject, option.subject)) {
    return `${on}invalid publish subject`;
  }
  return option.responseType === "single" ? null : `${on}bad service response type`;
}

/**
 * Finds the export for a subject or pattern: an exact match, or else the first export that covers
 * it.
 */
export function findExport<Kind extends Export>(
  exports: readonly Kind[],
  subject: string,
): Kind | null {
  const covering = exportsOn(exports, subject, isSubset);
  return covering.find((offer) => offer.subject === subject) ?? covering[0] ?? null;
}

/** Returns, in their order, the exports to whose subject the pattern has this relation. */
export function exportsOn<Item extends Pick<Offer, "subject">>(
  exports: readonly Item[],
  pattern: string,
  relation: (pattern: string, exported: string) => boolean,
): Item[] {
  return bySubject
    .candidates(isValidSubscription(pattern) ? exports : [], pattern)
    .filter(({ subject }) => isValidSubscription(subject) && relation(pattern, subject));
}

/**
 * Returns the former export if it equals this one. Imports that are not compiled again refer to
 * that object, and loop detection compares exports by identity.
 */
export function keepingIdentity(
  offer: ServiceExport,
  former: readonly ServiceExport[],
): ServiceExport {
  const plain = (one: ServiceExport): object => ({
    ...one,
    approved: one.approved && [...one.approved],
  });
  const known = findExport(former, offer.subject);
  return known !== null && sameValue(plain(known), plain(offer)) ? known : offer;
}

/** Adds an export to the list, in place of an earlier one with the same subject. */
export function replaceBySubject<Kind extends Export>(offers: Kind[], offer: Kind): void {
  const position = bySubject
    .positions(offers, offer.subject)
    .find((known) => offers[known]?.subject === offer.subject);
  offers[position ?? offers.length] = offer;
}

/**
 * Whether an account may import `subject`, which the export covers. `activation` is the activation
 * that the importer presents.
 */
export function mayImport(
  offer: Export,
  importer: string,
  subject: string,
  activation: ActivationOptions | null = null,
): boolean {
  if (offer.accountTokenPosition > 0) {
    // The pattern itself covers the subjects of all accounts, so no account may import it.
    return offer.subject !== subject && tokenAt(subject, offer.accountTokenPosition) === importer;
  }
  const { activationRules: rules = null } = offer;
  if (rules !== null) {
    return activation !== null && isActivated(rules, importer, activation);
  }
  return offer.approved === null || offer.approved.has(importer);
}

function isActivated(
  { signers, revocations }: ActivationRules,
  importer: string,
  activation: ActivationOptions,
): boolean {
  const revokedUntil = Math.max(revocations[importer] ?? 0, revocations["*"] ?? 0);
  return (
    activation.importer === importer &&
    signers.includes(activation.signer) &&
    activation.issuedAt > revokedUntil
  );
}
