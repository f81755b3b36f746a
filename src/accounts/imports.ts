// Compiles the imports of an account, checks that the exporter authorizes them, and detects import
// cycles. It sees only the names, imports, exports and mappings of accounts.

import { accepted, type Result, refused } from "../base/result.ts";
import type { ActivationOptions, ImportOptions } from "../config/options/options.ts";
import { ListIndex } from "../subjects/list-index.ts";
import { parseMappingFunction } from "../subjects/mapping-function.ts";
import { collide, isSubset, matches } from "../subjects/overlap.ts";
import { hasWildcard, isValidSubject } from "../subjects/subject.ts";
import { tokensOf } from "../subjects/tokens.ts";
import { SubjectTransform, withoutPlaceholders, withPlaceholders } from "../subjects/transform.ts";
import { findExport, mayImport, type ServiceExport, type StreamExport } from "./exports.ts";
import type { Mappings } from "./mappings.ts";

/** The maximum length, in accounts, of a path that the cycle search follows. */
const circleSearchDepth = 1024;

const notAuthorized = {
  stream: "stream import not authorized",
  service: "service import not authorized",
} as const;
const formsCycle = "import forms a cycle";
const searchExhausted = "search cycle depth exhausted";
const invalidSubject = "sublist: invalid subject";

export interface StreamImport {
  readonly exporter: string;
  /** The pattern in the exporting account. */
  readonly from: string;
  /** The pattern in the importing account. */
  readonly to: string;
  /**
   * Maps the exporter's subjects to the importer's. Null if they are identical or both are literal.
   */
  readonly transform: SubjectTransform | null;
  /** Whether message traces may follow messages into the importing account. */
  readonly allowsTrace: boolean;
}

export interface ServiceImport {
  readonly exporter: string;
  /** The subject or pattern that the importing account publishes to. */
  readonly from: string;
  /** The subject or pattern in the exporting account. */
  readonly to: string;
  /**
   * Maps the importer's subject to the exporter's. Null if the subject simply becomes `to` or stays
   * unchanged.
   */
  readonly transform: SubjectTransform | null;
  readonly keepsSubject: boolean;
  /** Whether details of the requester are shared with the responder. */
  readonly share: boolean;
  /** Null for system services, which need no export. */
  readonly offer: ServiceExport | null;
}

/**
 * The imports and exports of one account. Imports are added one at a time, in the order in which
 * they are validated.
 */
export interface ImportsAndExports {
  readonly name: string;
  readonly streamExports: readonly StreamExport[];
  readonly serviceExports: readonly ServiceExport[];
  readonly streamImports: readonly StreamImport[];
  readonly serviceImports: readonly ServiceImport[];
}

type Import = StreamImport | ServiceImport;

/** Searches imports by `to`. */
export const importsByDestination: ListIndex<Import> = new ListIndex(({ to }) => to);
/** The exporter is part of the pattern, because many accounts may export the same subject. */
const importsBySource: ListIndex<Import> = new ListIndex(
  ({ exporter, from }) => `${exporter}.${from}`,
);

/** Returns the stream imports that take a subject which is published in the exporting account. */
export function streamImportsOn(
  imports: readonly StreamImport[],
  exporter: string,
  subject: string,
): StreamImport[] {
  return importsBySource
    .candidates(imports, `${exporter}.${subject}`)
    .filter((one) => one.exporter === exporter && matches(one.from, subject));
}

/** Looks up an account by name; undefined if it does not exist. */
export type AllImportsAndExports = Pick<ReadonlyMap<string, ImportsAndExports>, "get">;

/** On failure, returns an error message for the operator. */
export function compileStreamImport(
  option: ImportOptions,
  importer: ImportsAndExports,
  allImportsAndExports: AllImportsAndExports,
): Result<StreamImport, string> {
  const exporter = allImportsAndExports.get(option.account);
  if (exporter === undefined) {
    return refused(`${JSON.stringify(option.account)} account not defined for stream import`);
  }
  const from = option.subject;
  const isOffered = isOfferedTo(exporter.streamExports, importer.name, from, option.activation);
  if (option.prefix !== null && option.prefix !== "" && hasWildcard(option.prefix)) {
    return streamError(
      from,
      isOffered ? "stream import prefix can not contain wildcard tokens" : notAuthorized.stream,
    );
  }
  if (!isOffered) {
    return streamError(from, notAuthorized.stream);
  }
  const wanted = targetOf(option);
  const circle =
    circleError(importer, exporter, wanted, allImportsAndExports, streamSteps) ??
    circleError(importer, exporter, from, allImportsAndExports, streamSteps);
  if (circle !== null) {
    return streamError(from, circle);
  }
  let transform: SubjectTransform | null = null;
  if (hasWildcard(from) && wanted !== from) {
    const parsed = SubjectTransform.parseReversible(from, withPlaceholders(wanted));
    if (!parsed.ok) {
      const pair = `${JSON.stringify(from)} to ${JSON.stringify(wanted)}`;
      return streamError(
        from,
        `failed to create mapping transform for stream import subject from ${pair}: ${parsed.refusal}`,
      );
    }
    transform = parsed.value;
  }
  if (duplicateOf(importer.streamImports, exporter.name, from) !== undefined) {
    return streamError(from, "stream import already exists");
  }
  const to = hasWildcard(from) ? withoutPlaceholders(wanted).subject : wanted;
  const allowsTrace = option.allowTrace;
  return accepted({ exporter: exporter.name, from, to, transform, allowsTrace });
}

function streamError(subject: string, what: string): { ok: false; refusal: string } {
  return refused(`Error adding stream import ${JSON.stringify(subject)}: ${what}`);
}

function targetOf({ subject, prefix, to }: ImportOptions): string {
  if (prefix !== null && prefix !== "") {
    return prefix.endsWith(".") ? `${prefix}${subject}` : `${prefix}.${subject}`;
  }
  return to === null || to === "" ? subject : to;
}

/** On failure, returns an error message for the operator. */
export function compileServiceImport(
  option: ImportOptions,
  importer: ImportsAndExports,
  allImportsAndExports: AllImportsAndExports,
): Result<ServiceImport, string> {
  const exporter = allImportsAndExports.get(option.account);
  if (exporter === undefined) {
    return refused(`${JSON.stringify(option.account)} account not defined for service import`);
  }
  const to = option.subject;
  const from = option.to === null || option.to === "" ? to : option.to;
  const taken = duplicateOf(importer.serviceImports, exporter.name, from);
  if (taken !== undefined) {
    return refused(
      `Duplicate service import subject ${JSON.stringify(from)}, previously used in import for account ` +
        `${JSON.stringify(taken.exporter)}, subject ${JSON.stringify(taken.to)}`,
    );
  }
  if (!isValidSubject(from) || !isValidSubject(to)) {
    return serviceError(to, invalidSubject);
  }
  if (!isOfferedTo(exporter.serviceExports, importer.name, to, option.activation)) {
    return serviceError(to, notAuthorized.service);
  }
  // The cycle search uses the pattern that the compiled import will have.
  const pattern = hasWildcard(to) ? withoutPlaceholders(from).subject : from;
  const circle = circleError(importer, exporter, pattern, allImportsAndExports, serviceSteps);
  if (circle !== null) {
    return serviceError(to, circle);
  }
  const offer = findExport(exporter.serviceExports, to);
  const compiled = compileSystemServiceImport(exporter.name, from, to, option.share, offer);
  return compiled.ok ? compiled : serviceError(to, compiled.refusal);
}

/**
 * Compiles only the subject translation, without authorization or cycle checks. Used directly for
 * imports that the server adds itself.
 */
export function compileSystemServiceImport(
  exporter: string,
  from: string,
  to: string,
  share: boolean,
  offer: ServiceExport | null,
): Result<ServiceImport, string> {
  const base = { exporter, share, offer };
  if (!hasWildcard(to) || to === from) {
    return accepted({ ...base, from, to, transform: null, keepsSubject: hasWildcard(to) });
  }
  const target = withoutPlaceholders(to).subject;
  const backward = SubjectTransform.parseReversible(target, withPlaceholders(from));
  const transform = backward.ok ? backward.value.reversed() : null;
  if (!backward.ok || transform === null) {
    const pair = `${JSON.stringify(from)} to ${JSON.stringify(target)}`;
    const why = backward.ok ? "not reversible" : backward.refusal;
    return refused(
      `failed to create mapping transform for service import subject from ${pair}: ${why}`,
    );
  }
  const source = withoutPlaceholders(from).subject;
  return accepted({ ...base, from: source, to: target, transform, keepsSubject: false });
}

function serviceError(subject: string, what: string): { ok: false; refusal: string } {
  return refused(`Error adding service import ${JSON.stringify(subject)}: ${what}`);
}

function duplicateOf(
  imports: readonly Import[],
  exporter: string,
  from: string,
): Import | undefined {
  return importsBySource
    .candidates(imports, `${exporter}.${from}`)
    .find((one) => one.exporter === exporter && one.from === from);
}

function isOfferedTo(
  exports: readonly (StreamExport | ServiceExport)[],
  importer: string,
  subject: string,
  activation: ActivationOptions | undefined,
): boolean {
  const offer = isValidSubject(subject) ? findExport(exports, subject) : null;
  return offer !== null && mayImport(offer, importer, subject, activation);
}

/**
 * An import as an edge in the cycle search: it applies to subjects that overlap `meets`, and
 * continues with `becomes`.
 */
interface Step {
  readonly exporter: string;
  readonly meets: string;
  readonly becomes: string;
}

type StepsOf = (importsAndExports: ImportsAndExports, wanted: string) => readonly Step[];

/** A stream path continues only through accounts that export the subject again. */
const streamSteps: StepsOf = ({ streamImports, streamExports }, wanted) =>
  streamImports.length > 0 && findExport(streamExports, wanted) !== null
    ? importsByDestination.candidates(streamImports, wanted).map(({ exporter, to }) => ({
        exporter,
        meets: to,
        becomes: to,
      }))
    : [];

const serviceSteps: StepsOf = ({ serviceImports }, wanted) =>
  importsByDestination.candidates(serviceImports, wanted).map(({ exporter, from, to }) => ({
    exporter,
    meets: to,
    becomes: from,
  }));

interface Search {
  readonly allImportsAndExports: AllImportsAndExports;
  readonly stepsOf: StepsOf;
  /** The accounts on the path from the importer to the current position. */
  readonly path: Set<string>;
  /**
   * Pairs of account and subject known to lead to no cycle. Several paths may reach the same pair.
   */
  readonly done: Set<string>;
}

/**
 * Follows the exporter's own imports whose subjects overlap `subject`. Returns null if there is no
 * cycle.
 */
function circleError(
  importer: ImportsAndExports,
  exporter: ImportsAndExports,
  subject: string,
  allImportsAndExports: AllImportsAndExports,
  stepsOf: StepsOf,
): string | null {
  const search = {
    allImportsAndExports,
    stepsOf,
    path: new Set([importer.name]),
    done: new Set<string>(),
  };
  return follow(search, exporter, subject);
}

function follow(
  search: Search,
  importsAndExports: ImportsAndExports,
  wanted: string,
): string | null {
  const { allImportsAndExports, stepsOf, path, done } = search;
  const importKey = `${importsAndExports.name} ${wanted}`;
  if (done.has(importKey)) {
    return null;
  }
  if (path.size >= circleSearchDepth) {
    return searchExhausted;
  }
  const isImporter = path.has(importsAndExports.name);
  for (const step of stepsOf(importsAndExports, wanted).filter(({ meets }) =>
    collide(wanted, meets),
  )) {
    const next = path.has(step.exporter) ? undefined : allImportsAndExports.get(step.exporter);
    if (next === undefined) {
      return formsCycle;
    }
    path.add(importsAndExports.name);
    const error = follow(search, next, isSubset(step.becomes, wanted) ? step.becomes : wanted);
    if (error !== null) {
      return error;
    }
  }
  if (!isImporter) {
    path.delete(importsAndExports.name);
  }
  done.add(importKey);
  return null;
}

/**
 * Applies the importing account's own mappings to the subjects of its stream imports. A mapping
 * applies only if it treats all subjects of the import alike, because imported messages are not
 * mapped one by one.
 */
export function mappedImports(
  imports: readonly StreamImport[],
  mappings: Mappings,
): readonly StreamImport[] {
  return mappings.isEmpty ? imports : imports.map((one) => mappedImport(one, mappings));
}

function mappedImport(one: StreamImport, mappings: Mappings): StreamImport {
  const mapping = mappings.fixedTransformOf(one.to);
  if (mapping === null || !keepsAll(mapping)) {
    return one;
  }
  const { from } = one;
  const wanted = mapping.rewrite(one.transform?.destination ?? withPlaceholders(one.to));
  if (!hasWildcard(from)) {
    return { ...one, to: wanted };
  }
  const to = withoutPlaceholders(wanted).subject;
  if (wanted === withPlaceholders(from)) {
    return { ...one, to, transform: null };
  }
  const transform = SubjectTransform.parseReversible(from, wanted);
  return transform.ok ? { ...one, to, transform: transform.value } : one;
}

/**
 * Whether the mapping only rearranges tokens reversibly. Subscriptions must be translated back to
 * the exporter's subjects.
 */
function keepsAll(mapping: SubjectTransform): boolean {
  const isPlain = tokensOf(mapping.destination).every((token) => {
    const step = parseMappingFunction(token);
    return step.ok && (step.value.kind === "literal" || step.value.kind === "wildcard");
  });
  return isPlain && mapping.reversed() !== null;
}
