// The claims of an account: what it may use, trades and grants, and who may sign for it. What of it makes the account's
// definition is worked out in account-definition.ts.

import { Fields, type JsonObject } from "../../base/decode.ts";
import { guardedRead } from "../../base/input-guard.ts";
import { accepted, type Result, refused } from "../../base/result.ts";
import type { AccountOptions, MappingOptions, MessageTraceOptions } from "../../config/options.ts";
import type { Crypto } from "../../ports/crypto.ts";
import { PatternSet } from "../../subjects/pattern-set.ts";
import { hasWildcard, isValidLiteral } from "../../subjects/subject.ts";
import { withoutPlaceholders } from "../../subjects/transform.ts";
import { isPublicNkey } from "../nkey.ts";
import { readJetStreamLimits } from "./account-limits.ts";
import { ClaimFindings, nameSet, readRevocations } from "./claim-reader.ts";
import { type ClaimedExport, readExport } from "./export-claims.ts";
import { type ClaimedImport, readImport } from "./import-claims.ts";
import type { Token } from "./token.ts";
import { permissionsOf, readGrants, readPermissions, type UserGrants } from "./user-grants.ts";

/** When the account asks a service of its own who its users are. */
export interface ExternalAuthorization {
  /** Those who are let in without it, the service itself among them. */
  readonly users: readonly string[];
  /** Into which the service may put users; `*` alone is all. */
  readonly accounts: readonly string[];
  /** "" asks in the clear. */
  readonly xkey: string;
}

export interface AccountClaims {
  /** A... */
  readonly subject: string;
  readonly issuer: string;
  readonly id: string;
  readonly name: string;
  readonly tags: readonly string[];
  readonly issuedAt: number;
  /** In seconds; 0 is never. */
  readonly expires: number;
  /** With what users may do that were signed with it, where the key says so. */
  readonly signingKeys: ReadonlyMap<string, UserGrants | null>;
  /** By public key of a user, or `*`: what was issued until then is void. */
  readonly revocations: ReadonlyMap<string, number>;
  readonly refusesBearers: boolean;
  readonly authorization: ExternalAuthorization | null;
  readonly exports: readonly ClaimedExport[];
  readonly imports: readonly ClaimedImport[];
  /** What does not depend on the time of day or on other tokens. */
  readonly fixed: Omit<AccountOptions, "name" | "nkey" | "users" | "exports" | "imports">;
  /** What of it has no effect here. */
  readonly unknown: readonly string[];
}

const accountFields = nameSet(
  `imports exports limits signing_keys revocations default_permissions mappings authorization trace cluster_traffic
  description info_url tags type version issuer_account`,
);
const limitFields = nameSet(
  `subs data payload imports exports wildcards disallow_bearer conn leaf mem_storage disk_storage streams consumer
  max_ack_pending mem_max_stream_bytes disk_max_stream_bytes max_bytes_required tiered_limits`,
);
const none = -1;

/** The refusal lists the faults. */
export function readAccountClaims(token: Token, crypto: Crypto): Result<AccountClaims, string> {
  return guardedRead(() => accountClaimsIn(token, crypto));
}

function accountClaimsIn(token: Token, crypto: Crypto): Result<AccountClaims, string> {
  const findings = new ClaimFindings();
  const { nats, subject } = token;
  const fields = new Fields(nats);
  const limits = fields.object("limits") ?? {};
  const exports = findings.objects(fields, "exports").map((one) => readExport(one, findings));
  const imports = findings
    .objects(fields, "imports")
    .map((one) => readImport(one, { importer: subject, crypto, findings }));
  const limited = readLimits(limits, { exports, imports }, findings);
  const claims: AccountClaims = {
    subject,
    issuer: token.issuer,
    id: token.id,
    name: token.name,
    tags: token.tags,
    issuedAt: token.issuedAt,
    expires: token.expires,
    signingKeys: readSigningKeys(fields.array("signing_keys"), findings),
    revocations: readRevocations(fields.object("revocations"), findings),
    refusesBearers: limited.refusesBearers,
    authorization: readAuthorization(fields.object("authorization"), findings),
    exports,
    imports,
    fixed: {
      limits: limited.limits,
      mappings: readMappings(fields.object("mappings"), findings),
      defaultPermissions: defaultPermissionsIn(fields.object("default_permissions"), findings),
      messageTrace: readTrace(fields.object("trace"), findings),
      jetStream:
        token.version === 1
          ? null
          : readJetStreamLimits(limits, fields.string("cluster_traffic", ""), findings),
    },
    unknown: [],
  };
  if (!isPublicNkey(subject, "account")) {
    findings.fault("subject is not an account public key");
  }
  checkOverlaps(exports, imports, findings);
  findings.finish(nats, fields, accountFields);
  return findings.faults.length > 0
    ? refused(findings.faults.join("; "))
    : accepted({ ...claims, unknown: [...findings.unknown] });
}

function readLimits(
  object: JsonObject,
  traded: Pick<AccountClaims, "exports" | "imports">,
  findings: ClaimFindings,
): Pick<AccountClaims, "refusesBearers"> & Pick<AccountOptions, "limits"> {
  const fields = new Fields(object);
  const mostImports = fields.integer("imports", 0);
  const mostExports = fields.integer("exports", 0);
  const limited = {
    refusesBearers: fields.boolean("disallow_bearer", false),
    limits: {
      maxConnections: fields.integer("conn", 0),
      maxSubscriptions: fields.integer("subs", 0),
      maxPayload: fields.integer("payload", 0),
      maxLeafnodes: fields.integer("leaf", 0),
    },
  };
  if (mostImports !== none && traded.imports.length > mostImports) {
    findings.fault("the account contains more imports than allowed by the operator");
  }
  if (mostExports !== none && traded.exports.length > mostExports) {
    findings.fault("the account contains more exports than allowed by the operator");
  }
  const mayUseWildcards = mostExports === none || fields.boolean("wildcards", false);
  if (!mayUseWildcards && traded.exports.some(({ option }) => hasWildcard(option.subject))) {
    findings.fault("the account contains wildcard exports that are not allowed by the operator");
  }
  if (fields.integer("data", none) > 0) {
    findings.unknown.add("limits.data");
  }
  findings.finish(object, fields, limitFields);
  return limited;
}

/** Keys as text, or with the role they stand for. */
function readSigningKeys(
  entries: readonly unknown[],
  findings: ClaimFindings,
): AccountClaims["signingKeys"] {
  const keys = new Map<string, UserGrants | null>();
  for (const entry of entries) {
    const scope = typeof entry === "object" && entry !== null ? new Fields({ ...entry }) : null;
    const key = typeof entry === "string" ? entry : (scope?.string("key", "") ?? "");
    if (!isPublicNkey(key, "account")) {
      findings.fault(`${JSON.stringify(key.slice(0, 64))} is not a valid account signing key`);
    }
    if (scope !== null && scope.string("kind", "") !== "user_scope") {
      findings.fault("unknown signing key scope");
    }
    const template = scope === null ? null : (scope.object("template") ?? {});
    keys.set(key, template === null ? null : readGrants(template, none, findings));
    if (scope !== null && scope.problem !== null) {
      findings.fault(scope.problem);
    }
  }
  return keys;
}

function readAuthorization(
  object: JsonObject | null,
  findings: ClaimFindings,
): ExternalAuthorization | null {
  const fields = new Fields(object ?? {});
  const users = fields.strings("auth_users");
  const accounts = fields.strings("allowed_accounts");
  const xkey = fields.string("xkey", "");
  findings.finish(object ?? {}, fields, nameSet("auth_users allowed_accounts xkey"));
  if (accounts.length > 0 && users.length === 0) {
    findings.fault("External authorization cannot have accounts without users specified");
  }
  if (!users.every((user) => isPublicNkey(user, "user"))) {
    findings.fault("an AuthUser is not a valid user public key");
  }
  const isAny = accounts.length === 1 && accounts[0] === "*";
  if (!isAny && !accounts.every((account) => isPublicNkey(account, "account"))) {
    findings.fault("AllowedAccounts can only be a list of accounts or *");
  }
  if (xkey !== "" && !isPublicNkey(xkey, "curve")) {
    findings.fault("XKey is not a valid public xkey");
  }
  return users.length === 0 ? null : { users, accounts, xkey };
}

function readMappings(
  object: JsonObject | null,
  findings: ClaimFindings,
): readonly MappingOptions[] {
  const all = new Fields(object ?? {});
  const mappings = Object.keys(object ?? {}).map((source) => ({
    source,
    destinations: findings.objects(all, source).map((entry) => {
      const fields = new Fields(entry);
      const destination = {
        destination: fields.string("subject", ""),
        weight: fields.integer("weight", 0) || 100,
        cluster: fields.string("cluster", "") || null,
      };
      findings.finish(entry, fields, nameSet("subject weight cluster"));
      if (destination.weight < 0 || destination.weight > 100) {
        findings.fault(`Mapping ${JSON.stringify(source)} has a weight that exceeds 100`);
      }
      return destination;
    }),
  }));
  if (all.problem !== null) {
    findings.fault(all.problem);
  }
  return mappings;
}

function defaultPermissionsIn(
  object: JsonObject | null,
  findings: ClaimFindings,
): AccountOptions["defaultPermissions"] {
  const fields = new Fields(object ?? {});
  const read = readPermissions(fields, findings);
  findings.finish(object ?? {}, fields, nameSet("pub sub resp"));
  findings.checkSubjects([...read.publish.allow, ...read.publish.deny]);
  findings.checkSubjects([...read.subscribe.allow, ...read.subscribe.deny], true);
  return permissionsOf(read);
}

function readTrace(object: JsonObject | null, findings: ClaimFindings): MessageTraceOptions | null {
  if (object === null) {
    return null;
  }
  const fields = new Fields(object);
  const destination = fields.string("dest", "");
  const sampling = fields.integer("sampling", 0);
  findings.finish(object, fields, nameSet("dest sampling"));
  if (!isValidLiteral(destination)) {
    findings.fault("the account Trace.Destination is not a valid publish subject");
  }
  if (sampling < 0 || sampling > 100) {
    findings.fault("the account Trace.Sampling is not valid, should be in the range [1..100]");
  }
  return { destination, sampling: sampling || 100 };
}

function checkOverlaps(
  exports: readonly ClaimedExport[],
  imports: readonly ClaimedImport[],
  findings: ClaimFindings,
): void {
  for (const kind of ["stream", "service"]) {
    const offers = exports.filter(({ option }) => option.kind === kind);
    const covered = coveredAmong(offers.map(({ option }) => option.subject));
    if (covered !== null) {
      findings.fault(`${kind} export subject ${JSON.stringify(covered)} is already exported`);
    }
  }
  const services = imports.map(({ option }) => option).filter(({ kind }) => kind === "service");
  for (const [account, taken] of Map.groupBy(services, (option) => option.account)) {
    const names = taken.map(({ to, subject }) => withoutPlaceholders(to ?? subject).subject);
    const covered = coveredAmong(names);
    if (covered !== null) {
      const what = `${JSON.stringify(covered)} in account ${JSON.stringify(account)}`;
      findings.fault(`overlapping subject namespace for ${what}`);
    }
  }
}

/** The first that another of them covers. */
function coveredAmong(subjects: readonly string[]): string | null {
  const places = new PatternSet<number>();
  subjects.forEach((subject, at) => {
    places.add(subject, at);
  });
  return subjects.find((subject) => places.covering(subject).length > 1) ?? null;
}
