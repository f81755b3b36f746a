// Parses and validates the claims of an account JWT: limits, imports, exports, permissions and
// signing keys. account-definition.ts converts the claims to an account definition.

import { guardedRead } from "../../base/input-guard.ts";
import { accepted, type Result, refused } from "../../base/result.ts";
import {
  type AccountJetStreamOptions,
  type AccountOptions,
  emptyAccount,
  type JetStreamLimitOptions,
  type MappingOptions,
  type MessageTraceOptions,
} from "../../config/options/options.ts";
import { Fields, type JsonObject } from "../../formats/json-fields.ts";
import { isNkeyId, isSigningNkey, isXkey, keysById, nkeyIdOf } from "../../formats/ml-dsa-nkey.ts";
import { isPostQuantumNkey } from "../../formats/nkey.ts";
import type { Crypto } from "../../ports/crypto.ts";
import { PatternTrie } from "../../subjects/pattern-trie.ts";
import { hasWildcard, isValidSubject } from "../../subjects/subject.ts";
import { withoutPlaceholders } from "../../subjects/transform.ts";
import { ClaimDiagnostics, nameSet, readRevocations } from "./claim-reader.ts";
import { type ClaimedExport, readExport } from "./export-claims.ts";
import { type ClaimedImport, readImport } from "./import-claims.ts";
import { isMlDsa, type Jwt } from "./jwt.ts";
import { permissionsOf, readGrants, readPermissions, type UserGrants } from "./user-grants.ts";

/** The auth callout settings of an account. */
export interface ExternalAuthorization {
  /** The users that bypass the callout, including the service itself. */
  readonly users: readonly string[];
  /** The accounts to which the service may assign users. A single `*` means all. */
  readonly accounts: readonly string[];
  /** The service's curve key. With "", requests are sent in plaintext. */
  readonly xkey: string;
}

export interface AccountClaims extends Pick<Jwt, "issuer" | "id" | "name" | "tags" | "issuedAt"> {
  /** The account's public key (A...). */
  readonly subject: string;
  /**
   * The ID of the account's own key. It differs from the subject after that key was replaced by an
   * ML-DSA key.
   */
  readonly identityKey: string;
  /** The account's ML-DSA public keys, including signing keys, by ID. */
  readonly publicKeys: ReadonlyMap<string, string>;
  /** Unix time in seconds; 0 means never. */
  readonly expires: number;
  /**
   * Maps the ID of each signing key to its user permission template, or to null if the key is not
   * scoped.
   */
  readonly signingKeys: ReadonlyMap<string, UserGrants | null>;
  /** The account itself forbids its identity key to sign, whatever its operator requires. */
  readonly requiresSigningKeys: boolean;
  /**
   * Maps a user's public key, or `*`, to a time. JWTs issued at or before that time are revoked.
   */
  readonly revocations: ReadonlyMap<string, number>;
  readonly refusesBearers: boolean;
  readonly authorization: ExternalAuthorization | null;
  readonly exports: readonly ClaimedExport[];
  readonly imports: readonly ClaimedImport[];
  /** The options that depend neither on the current time nor on other JWTs. */
  readonly fixed: Omit<AccountOptions, "name" | "nkey" | "users" | "exports" | "imports">;
  /** The names of fields that have no effect in this server. */
  readonly unknown: readonly string[];
  /** Describes the entries that are ignored or replaced. */
  readonly warnings: readonly string[];
}

const accountFields = nameSet(
  `imports exports limits signing_keys revocations default_permissions mappings authorization trace cluster_traffic
  description info_url tags type version issuer_account public_key strict_signing_key_usage`,
);
const limitFields = nameSet(
  `subs data payload imports exports wildcards disallow_bearer conn leaf mem_storage disk_storage streams consumer
  max_ack_pending mem_max_stream_bytes disk_max_stream_bytes max_bytes_required tiered_limits`,
);
const none = -1;

const noUntieredLimits: JetStreamLimitOptions = {
  maxMemory: 0,
  maxStore: 0,
  maxStreams: 0,
  maxConsumers: 0,
  maxAckPending: 0,
  memoryMaxStreamBytes: 0,
  storeMaxStreamBytes: 0,
  maxBytesRequired: false,
};

/** The claims of an account of which only the public key is known. No other key signs for it. */
export function claimsWithoutJwt(publicKey: string): AccountClaims {
  return {
    subject: publicKey,
    identityKey: publicKey,
    publicKeys: new Map(),
    issuer: "",
    id: "",
    name: "",
    tags: [],
    issuedAt: 0,
    expires: 0,
    signingKeys: new Map(),
    requiresSigningKeys: false,
    revocations: new Map(),
    refusesBearers: false,
    authorization: null,
    exports: [],
    imports: [],
    fixed: emptyAccount(publicKey),
    unknown: [],
    warnings: [],
  };
}

/** On failure, returns all validation errors in one message. */
export function readAccountClaims(jwt: Jwt, crypto: Crypto): Result<AccountClaims, string> {
  return guardedRead(() => accountClaimsIn(jwt, crypto));
}

function accountClaimsIn(jwt: Jwt, crypto: Crypto): Result<AccountClaims, string> {
  const diagnostics = new ClaimDiagnostics();
  const { nats, subject } = jwt;
  const fields = new Fields(nats);
  const limits = fields.object("limits") ?? {};
  const exports = diagnostics
    .objects(fields, "exports")
    .map((one) => readExport(one, diagnostics))
    .map((one) => ({
      ...one,
      revocations: Object.fromEntries(revocationsById(Object.entries(one.revocations), crypto)),
    }));
  const imports = diagnostics
    .objects(fields, "imports")
    .map((one) => readImport(one, { importer: subject, crypto, diagnostics }));
  const limited = readLimits(limits, { exports, imports }, diagnostics);
  const signingKeys = readSigningKeys(fields.array("signing_keys"), jwt, diagnostics);
  const claims: AccountClaims = {
    subject,
    identityKey: nkeyIdOf(jwt.subjectKey, crypto.mlDsa),
    publicKeys: keysById([jwt.subjectKey, ...signingKeys.keys()], crypto.mlDsa),
    issuer: jwt.issuer,
    id: jwt.id,
    name: jwt.name,
    tags: jwt.tags,
    issuedAt: jwt.issuedAt,
    expires: jwt.expires,
    signingKeys: new Map(
      [...signingKeys].map(([key, scope]) => [nkeyIdOf(key, crypto.mlDsa), scope]),
    ),
    requiresSigningKeys: fields.boolean("strict_signing_key_usage", false),
    revocations: revocationsById(
      readRevocations(fields.object("revocations"), diagnostics),
      crypto,
    ),
    refusesBearers: limited.refusesBearers,
    authorization: readAuthorization(fields.object("authorization"), diagnostics),
    exports: exports.filter(({ option }) => diagnostics.isUsable("export", option.subject)),
    imports: imports.filter(({ option }) => diagnostics.isUsable("import", option.subject)),
    fixed: {
      limits: limited.limits,
      mappings: readMappings(fields.object("mappings"), diagnostics),
      defaultPermissions: defaultPermissionsIn(fields.object("default_permissions"), diagnostics),
      messageTrace: readTrace(fields.object("trace"), diagnostics),
      jetStream:
        jwt.version === 1
          ? null
          : readJetStreamLimits(limits, fields.string("cluster_traffic", ""), diagnostics),
    },
    unknown: [],
    warnings: diagnostics.warnings,
  };
  if (!isNkeyId(subject, "account")) {
    diagnostics.error("subject is not an account public key");
  }
  if (claims.requiresSigningKeys && signingKeys.size === 0) {
    diagnostics.error("strict signing key usage requires at least one signing key");
  }
  checkOverlaps(claims.exports, claims.imports, diagnostics);
  diagnostics.finish(nats, fields, accountFields);
  return diagnostics.errors.length > 0
    ? refused(diagnostics.errors.join("; "))
    : accepted({ ...claims, unknown: [...diagnostics.unknown] });
}

/**
 * A revocation may name a full ML-DSA key. If it also names the key's ID, the later time applies.
 */
function revocationsById(
  revocations: Iterable<readonly [string, number]>,
  { mlDsa }: Crypto,
): ReadonlyMap<string, number> {
  const byId = new Map<string, number>();
  for (const [key, time] of revocations) {
    const id = nkeyIdOf(key, mlDsa);
    byId.set(id, Math.max(time, byId.get(id) ?? time));
  }
  return byId;
}

function readLimits(
  object: JsonObject,
  wired: Pick<AccountClaims, "exports" | "imports">,
  diagnostics: ClaimDiagnostics,
): Pick<AccountClaims, "refusesBearers"> & Pick<AccountOptions, "limits"> {
  const fields = new Fields(object);
  const maxImports = fields.limit("imports", 0);
  const maxExports = fields.limit("exports", 0);
  const limited = {
    refusesBearers: fields.boolean("disallow_bearer", false),
    limits: {
      maxConnections: fields.limit("conn", 0),
      maxSubscriptions: fields.limit("subs", 0),
      maxPayload: fields.limit("payload", 0),
      maxLeafnodes: fields.limit("leaf", 0),
    },
  };
  if (maxImports !== none && wired.imports.length > maxImports) {
    diagnostics.error("the account contains more imports than allowed by the operator");
  }
  if (maxExports !== none && wired.exports.length > maxExports) {
    diagnostics.error("the account contains more exports than allowed by the operator");
  }
  const mayUseWildcards = maxExports === none || fields.boolean("wildcards", false);
  if (!mayUseWildcards && wired.exports.some(({ option }) => hasWildcard(option.subject))) {
    diagnostics.error("the account contains wildcard exports that are not allowed by the operator");
  }
  if (fields.limit("data", none) > 0) {
    diagnostics.unknown.add("limits.data");
  }
  diagnostics.finish(object, fields, limitFields);
  return limited;
}

/** Each entry is a plain key or a scoped signing key with a permission template. */
function readSigningKeys(
  entries: readonly unknown[],
  jwt: Jwt,
  diagnostics: ClaimDiagnostics,
): AccountClaims["signingKeys"] {
  const keys = new Map<string, UserGrants | null>();
  for (const entry of entries) {
    const scope = typeof entry === "object" && entry !== null ? new Fields({ ...entry }) : null;
    const key = typeof entry === "string" ? entry : (scope?.string("key", "") ?? "");
    diagnostics.error(signingKeyError(key, keys.has(key), jwt));
    if (scope !== null && scope.string("kind", "") !== "user_scope") {
      diagnostics.error("unknown signing key scope");
    }
    const template = scope === null ? null : (scope.object("template") ?? {});
    keys.set(key, template === null ? null : readGrants(template, none, diagnostics, true));
    if (scope !== null && scope.problem !== null) {
      diagnostics.error(scope.problem);
    }
  }
  return keys;
}

function signingKeyError(key: string, isRepeated: boolean, jwt: Jwt): string | null {
  if (!isSigningNkey(key, "account")) {
    return `${JSON.stringify(key.slice(0, 64))} is not a valid account signing key`;
  }
  if (!isPostQuantumNkey(key)) {
    return null;
  }
  if (!isMlDsa(jwt.algorithm)) {
    return "an Ed25519 issuer cannot sign an account with post-quantum signing keys";
  }
  return isRepeated || key === jwt.subjectKey ? "a post-quantum key is listed twice" : null;
}

function readAuthorization(
  object: JsonObject | null,
  diagnostics: ClaimDiagnostics,
): ExternalAuthorization | null {
  const fields = new Fields(object ?? {});
  const users = fields.strings("auth_users");
  const accounts = fields.strings("allowed_accounts");
  const xkey = fields.string("xkey", "");
  diagnostics.finish(object ?? {}, fields, nameSet("auth_users allowed_accounts xkey"));
  if (accounts.length > 0 && users.length === 0) {
    diagnostics.error("External authorization cannot have accounts without users specified");
  }
  if (isPostQuantumNkey(xkey) && users.length > 0 && !users.some(isPostQuantumNkey)) {
    diagnostics.error("an X-Wing xkey requires at least one post-quantum auth user");
  }
  if (!users.every((user) => isNkeyId(user, "user"))) {
    diagnostics.error("an AuthUser is not a valid user public key");
  }
  const isAny = accounts.length === 1 && accounts[0] === "*";
  if (!isAny && !accounts.every((account) => isNkeyId(account, "account"))) {
    diagnostics.error("AllowedAccounts can only be a list of accounts or *");
  }
  if (xkey !== "" && !isXkey(xkey)) {
    diagnostics.error("XKey is not a valid public xkey");
  }
  return users.length === 0 ? null : { users, accounts, xkey };
}

function readMappings(
  object: JsonObject | null,
  diagnostics: ClaimDiagnostics,
): readonly MappingOptions[] {
  const all = new Fields(object ?? {});
  const mappings = Object.keys(object ?? {}).map((source) => ({
    source,
    destinations: diagnostics.objects(all, source).map((entry) => {
      const fields = new Fields(entry);
      const destination = {
        destination: fields.string("subject", ""),
        weight: fields.integer("weight", 0) || 100,
        cluster: fields.string("cluster", "") || null,
      };
      diagnostics.finish(entry, fields, nameSet("subject weight cluster"));
      if (destination.weight < 0 || destination.weight > 100) {
        diagnostics.error(`Mapping ${JSON.stringify(source)} has a weight that exceeds 100`);
      }
      return destination;
    }),
  }));
  diagnostics.error(all.problem);
  return mappings;
}

function defaultPermissionsIn(
  object: JsonObject | null,
  diagnostics: ClaimDiagnostics,
): AccountOptions["defaultPermissions"] {
  const fields = new Fields(object ?? {});
  const read = readPermissions(fields, diagnostics);
  diagnostics.finish(object ?? {}, fields, nameSet("pub sub resp"));
  return permissionsOf(read);
}

function readTrace(
  object: JsonObject | null,
  diagnostics: ClaimDiagnostics,
): MessageTraceOptions | null {
  if (object === null) {
    return null;
  }
  const fields = new Fields(object);
  const destination = fields.string("dest", "");
  const sampling = fields.integer("sampling", 0);
  diagnostics.finish(object, fields, nameSet("dest sampling"));
  diagnostics.checkSubjects([destination]);
  if (isValidSubject(destination) && hasWildcard(destination)) {
    diagnostics.error("the account Trace.Destination is not a valid publish subject");
  }
  if (sampling < 0 || sampling > 100) {
    diagnostics.error("the account Trace.Sampling is not valid, should be in the range [1..100]");
  }
  return diagnostics.isUsable("trace destination", destination)
    ? { destination, sampling: sampling || 100 }
    : null;
}

function checkOverlaps(
  exports: readonly ClaimedExport[],
  imports: readonly ClaimedImport[],
  diagnostics: ClaimDiagnostics,
): void {
  for (const kind of ["stream", "service"]) {
    const offers = exports.filter(({ option }) => option.kind === kind);
    const covered = coveredAmong(offers.map(({ option }) => option.subject));
    if (covered !== null) {
      diagnostics.error(`${kind} export subject ${JSON.stringify(covered)} is already exported`);
    }
  }
  const services = imports.map(({ option }) => option).filter(({ kind }) => kind === "service");
  for (const [account, taken] of Map.groupBy(services, (option) => option.account)) {
    const names = taken.map(({ to, subject }) => withoutPlaceholders(to ?? subject).subject);
    const covered = coveredAmong(names);
    if (covered !== null) {
      const what = `${JSON.stringify(covered)} in account ${JSON.stringify(account)}`;
      diagnostics.error(`overlapping subject namespace for ${what}`);
    }
  }
}

/** Returns the first subject that another subject in the list covers. */
function coveredAmong(subjects: readonly string[]): string | null {
  const positions = new PatternTrie<number>();
  subjects.forEach((subject, at) => {
    positions.add(subject, at);
  });
  return subjects.find((subject) => positions.covering(subject).length > 1) ?? null;
}

/**
 * Reads the JetStream limits of an account JWT: either one set of limits, or one tier per replica
 * count. Returns null if JetStream is not enabled for the account.
 */
function readJetStreamLimits(
  limits: JsonObject,
  traffic: string,
  diagnostics: ClaimDiagnostics,
): AccountJetStreamOptions | null {
  if (!["", "system", "owner"].includes(traffic)) {
    diagnostics.error(`unknown cluster traffic option: ${JSON.stringify(traffic.slice(0, 64))}`);
  }
  const clusterTraffic = traffic === "owner" ? "owner" : "system";
  const own = limitsIn(limits, diagnostics);
  const fields = new Fields(limits);
  const tiered = fields.object("tiered_limits") ?? {};
  const byName = new Fields(tiered);
  const tiers = Object.fromEntries(
    Object.keys(tiered).map((name) => [name, limitsIn(byName.object(name) ?? {}, diagnostics)]),
  );
  const problem = fields.problem ?? byName.problem;
  diagnostics.error(problem);
  if (Object.keys(tiers).length === 0) {
    return isAnything(own) ? { ...own, clusterTraffic } : null;
  }
  if (isAnything(own)) {
    diagnostics.warn("the JetStream limits outside tiered_limits are ignored");
  }
  return Object.values(tiers).some(isAnything)
    ? { ...noUntieredLimits, clusterTraffic, tiers }
    : null;
}

function isAnything({ maxMemory, maxStore }: JetStreamLimitOptions): boolean {
  return maxMemory !== 0 || maxStore !== 0;
}

function limitsIn(object: JsonObject, diagnostics: ClaimDiagnostics): JetStreamLimitOptions {
  const fields = new Fields(object);
  const limitOf = (name: string): number => {
    const value = fields.limit(name, 0);
    return value > 0 ? value : -1;
  };
  const options: JetStreamLimitOptions = {
    maxMemory: fields.limit("mem_storage", 0),
    maxStore: fields.limit("disk_storage", 0),
    maxStreams: limitOf("streams"),
    maxConsumers: limitOf("consumer"),
    maxAckPending: limitOf("max_ack_pending"),
    memoryMaxStreamBytes: limitOf("mem_max_stream_bytes"),
    storeMaxStreamBytes: limitOf("disk_max_stream_bytes"),
    maxBytesRequired: fields.boolean("max_bytes_required", false),
  };
  diagnostics.error(fields.problem);
  return options;
}
