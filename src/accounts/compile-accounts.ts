// Compiles account definitions: their mappings, their exports, and their imports from each other
// and from accounts that are already compiled. The caller decides which accounts to compile
// together and how to treat errors.

import type { Gradual } from "../base/gradual.ts";
import type { Result } from "../base/result.ts";
import type { AccountOptions, ExportOptions } from "../config/options/options.ts";
import type { Random } from "../ports/random.ts";
import type { CompiledAccount } from "./account.ts";
import {
  compileExport,
  type Export,
  findExport,
  keepingIdentity,
  replaceBySubject,
  type ServiceExport,
  type StreamExport,
} from "./exports.ts";
import {
  compileServiceImport,
  compileStreamImport,
  type ImportsAndExports,
  type ServiceImport,
  type StreamImport,
} from "./imports.ts";
import { Mappings } from "./mappings.ts";

/** Non-null parts are unchanged, so their compiled objects are reused. */
export interface AccountToCompile {
  readonly options: AccountOptions;
  readonly mappings: Mappings | null;
  readonly exports: Pick<ImportsAndExports, "streamExports" | "serviceExports"> | null;
}

export interface OtherAccounts {
  isAccount(name: string): boolean;
  /** The account as it was last compiled. Undefined if it is new or is being removed. */
  importsAndExportsOf(name: string): ImportsAndExports | undefined;
  readonly hasSystemAccount: boolean;
}

export interface ImportProblem {
  readonly account: string;
  readonly text: string;
}

export interface CompiledAccounts {
  readonly accounts: ReadonlyMap<string, CompiledAccount>;
  /** Error messages for invalid mappings and exports, which are left out of the result. */
  readonly errors: readonly string[];
  /** Error messages for invalid imports, which are also left out. */
  readonly importErrors: readonly ImportProblem[];
}

/** The imports and exports of an account while they are being compiled. */
interface OpenImportsAndExports extends ImportsAndExports {
  readonly streamExports: StreamExport[];
  readonly serviceExports: ServiceExport[];
  readonly streamImports: StreamImport[];
  readonly serviceImports: ServiceImport[];
}

interface OpenAccount extends AccountToCompile {
  readonly importsAndExports: OpenImportsAndExports;
}

/**
 * Compiles the exports of all accounts before any import, so that the order of the accounts does
 * not matter.
 */
export function* compileAccounts(
  accounts: readonly AccountToCompile[],
  others: OtherAccounts,
  random: Random,
): Gradual<CompiledAccounts> {
  const errors: string[] = [];
  const importErrors: ImportProblem[] = [];
  const open: OpenAccount[] = [];
  const mappings: (Mappings | undefined)[] = [];
  for (const account of accounts) {
    open.push({ ...account, importsAndExports: unresolvedImports(account) });
    mappings.push(mappingsOf(account, random, errors));
    yield;
  }
  for (const kind of ["stream", "service"] as const) {
    for (const account of open) {
      yield* compileExports(account, kind, others, errors);
    }
  }
  const allImportsAndExports = new Map<string, ImportsAndExports>(
    open.map(({ importsAndExports }) => [importsAndExports.name, importsAndExports]),
  );
  const found = {
    get: (name: string) => allImportsAndExports.get(name) ?? others.importsAndExportsOf(name),
  };
  const keep = <T>(account: string, result: Result<T, string>, into: T[]): void => {
    if (result.ok) {
      into.push(result.value);
    } else {
      importErrors.push({ account, text: result.refusal });
    }
  };
  for (const { options, importsAndExports } of open) {
    for (const option of options.imports.filter(({ kind }) => kind === "stream")) {
      keep(
        importsAndExports.name,
        compileStreamImport(option, importsAndExports, found),
        importsAndExports.streamImports,
      );
      yield;
    }
  }
  for (const { options, importsAndExports } of open) {
    for (const option of options.imports.filter(({ kind }) => kind === "service")) {
      keep(
        importsAndExports.name,
        compileServiceImport(option, importsAndExports, found),
        importsAndExports.serviceImports,
      );
      yield;
    }
  }
  const compiled = new Map<string, CompiledAccount>();
  open.forEach(({ options, importsAndExports }, at) => {
    const mapped = mappings[at];
    if (mapped !== undefined) {
      compiled.set(options.name, { options, importsAndExports, mappings: mapped });
    }
  });
  return { accounts: compiled, errors, importErrors };
}

function unresolvedImports({ options, exports }: AccountToCompile): OpenImportsAndExports {
  return {
    name: options.name,
    streamExports: [...(exports?.streamExports ?? [])],
    serviceExports: [...(exports?.serviceExports ?? [])],
    streamImports: [],
    serviceImports: [],
  };
}

function mappingsOf(
  { options, mappings }: AccountToCompile,
  random: Random,
  errors: string[],
): Mappings | undefined {
  if (mappings !== null) {
    return mappings;
  }
  const compiled = Mappings.compile(options.mappings, random);
  if (!compiled.ok) {
    errors.push(compiled.refusal);
    return undefined;
  }
  return compiled.value;
}

function* compileExports(
  { options, exports, importsAndExports }: OpenAccount,
  kind: ExportOptions["kind"],
  others: OtherAccounts,
  errors: string[],
): Gradual<void> {
  if (exports !== null) {
    return;
  }
  const deps = {
    isAccount: (name: string): boolean => others.isAccount(name),
    hasSystemAccount: others.hasSystemAccount,
    isService: (subject: string): boolean =>
      findExport(importsAndExports.serviceExports, subject) !== null,
  };
  for (const option of options.exports.filter((offered) => offered.kind === kind)) {
    const compiled = compileExport(option, deps);
    if (compiled.ok) {
      addExport(importsAndExports, compiled.value, others.importsAndExportsOf(options.name));
    } else {
      errors.push(compiled.refusal);
    }
    yield;
  }
}

/** A second export of the same subject replaces the first. */
function addExport(
  { streamExports, serviceExports }: OpenImportsAndExports,
  offer: Export,
  former: ImportsAndExports | undefined,
): void {
  if (offer.kind === "stream") {
    replaceBySubject(streamExports, offer);
  } else {
    replaceBySubject(serviceExports, keepingIdentity(offer, former?.serviceExports ?? []));
  }
}
