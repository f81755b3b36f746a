// Warns about valid settings that are probably mistakes: an open monitoring port, permissions that
// have no effect, and values that do not behave as they appear to.

import { isBcryptHash } from "../../formats/bcrypt-hash.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { isSubset } from "../../subjects/overlap.ts";
import { coveringIn } from "../../subjects/pattern-lists.ts";
import { anyTail, anyToken, tokensOf } from "../../subjects/tokens.ts";
import { isExposed } from "../options/listen-options.ts";
import { claimPlaceholder, type OidcRule } from "../options/oidc-options.ts";
import type { AccountOptions, Options } from "../options/options.ts";
import { setsLimit } from "../options/rate-limit-options.ts";
import {
  isRestricting,
  type PermissionOptions,
  type SubjectLists,
  type UserOptions,
} from "../options/user-options.ts";
import type { ConfigEntries, ConfigNode } from "../syntax/tree.ts";
import { type ConfigDiagnostic, diagnosticAt } from "./diagnostic.ts";

const advisedPayload = 8 * 1024 * 1024;
/** Tokens after `$JS.` that have another purpose and so cannot be domain names. */
const reservedDomains: readonly string[] = ["ACK", "FC", "SNAPSHOT", "EVENT"];

type ConfigWarning = readonly [node: ConfigNode | null, reason: string];

/** Each check, with the top-level keys that it depends on. */
const looks: readonly (readonly [
  keys: string,
  look: (options: Options, entries: ConfigEntries) => Iterable<ConfigWarning>,
])[] = [
  ["listen host net http https http_port https_port http_auth", ofMonitoring],
  [
    "listen port http https http_port https_port websocket mqtt http_gateway cluster gateway leafnodes",
    samePorts,
  ],
  ["accounts authorization leafnodes oidc operator system_account", ofAccounts],
  ["authorization accounts", ofUsers],
  ["oidc accounts authorization", ofOidc],
  ["http_gateway no_auth_user default_sentinel tls", ofHttpGateway],
  ["websocket ws", ofCookies],
  ["rate_limit accounts leafnodes operator", ofRateLimits],
  ["jetstream store_dir max_payload", ofSizes],
  ["jetstream", ofDomain],
];

/**
 * Yields the warnings of all checks, except those that depend on a key in `unread` (keys that could
 * not be decoded).
 */
export function* warningsIn(
  options: Options,
  entries: ConfigEntries,
  unread: ReadonlySet<string>,
): Iterable<ConfigDiagnostic> {
  for (const [keys, look] of looks) {
    const isRead = keys.split(" ").every((key) => !unread.has(key));
    for (const [node, reason] of isRead ? look(options, entries) : []) {
      yield diagnosticAt("warning", node, reason);
    }
  }
}

/**
 * The other listeners are checked in server/open-listeners.ts, which needs the server's
 * authenticator.
 */
function* ofMonitoring(options: Options, entries: ConfigEntries): Iterable<ConfigWarning> {
  if (isExposed(options.http ?? options.https) && options.httpAuth === null) {
    const node = nodeOf(entries, "http https http_port https_port monitor_port");
    const reason =
      "the monitoring port is exposed without authentication: set http_auth, or listen on 127.0.0.1";
    yield [node, reason];
  }
}

function* ofHttpGateway(options: Options, entries: ConfigEntries): Iterable<ConfigWarning> {
  const { httpGateway, noAuthUser, operatorMode, tls } = options;
  const isInherited =
    httpGateway?.noAuthUser === null && !httpGateway.requiresCredentials && !tls?.verifiesClients;
  if (isInherited && (noAuthUser || operatorMode?.defaultSentinel)) {
    const user = noAuthUser ? `no_auth_user ${goQuote(noAuthUser)}` : "default_sentinel";
    yield [
      nodeOf(entries, "http_gateway"),
      `anonymous callers of the HTTP gateway become the ${user}, also through a proxy that is not recognized: set require_credentials or no_auth_user in http_gateway`,
    ];
  }
}

/** Warns if two listeners use the same port, because the second would fail to bind. */
function* samePorts(options: Options, entries: ConfigEntries): Iterable<ConfigWarning> {
  const { client, http, https, websocket, cluster, gateway, leafnodes } = options;
  const listeners = [
    ["port listen", client],
    ["http http_port monitor_port", http],
    ["https https_port", https],
    ["websocket ws", websocket],
    ["mqtt", options.mqtt],
    ["http_gateway", options.httpGateway],
    ["cluster", cluster?.listen],
    ["gateway", gateway?.listen],
    ["leafnodes leaf", leafnodes?.listen],
  ] as const;
  const taken = new Set<number>();
  for (const [keys, listen] of listeners) {
    const port = listen?.port ?? 0;
    if (port !== 0 && taken.has(port)) {
      yield [
        nodeOf(entries, keys),
        `port ${port} is already used by another listener in this configuration`,
      ];
    }
    taken.add(port);
  }
}

function* ofAccounts(options: Options, entries: ConfigEntries): Iterable<ConfigWarning> {
  const { accounts, authorization, leafnodes, operatorMode } = options;
  const system = options.systemAccount ?? "$SYS";
  const node = nodeOf(entries, "accounts");
  if (accounts.length > 0 && authorization.users.length > 0) {
    const [first] = authorization.users;
    const who = goQuote(first?.name ?? first?.nkey ?? "");
    const reason = `${who} and any other users listed here belong to no configured account: they are placed in $G, isolated from the other accounts`;
    yield [nodeOf(entries, "authorization", "users"), reason];
  }
  const linked = new Set([
    ...(leafnodes?.remotes ?? []).map(({ account }) => account),
    ...(leafnodes?.authorization?.users ?? []).map(({ account }) => account),
    leafnodes?.authorization?.user?.account,
    ...options.oidc.flatMap(({ rules }) => rules.map(({ account }) => account)),
  ]);
  const isElsewhere = authorization.callout !== null || operatorMode !== null;
  const isUnused = ({ name, users, exports, imports }: AccountOptions): boolean =>
    users.length + exports.length + imports.length === 0 && name !== system && !linked.has(name);
  for (const { name } of isElsewhere ? [] : accounts.filter(isUnused)) {
    yield [nodeOf(node, name), `account ${goQuote(name)} cannot be used: it has no users`];
  }
}

function* ofUsers(options: Options, entries: ConfigEntries): Iterable<ConfigWarning> {
  const { authorization, accounts } = options;
  const single = nodeOf(entries, "authorization", "password pass");
  if (isPlain(authorization.password)) {
    yield [single, plainReason(1, authorization.user ?? "")];
  }
  yield* ofList(authorization.users, nodeOf(entries, "authorization", "users"));
  yield* ofUnconfined(authorization, nodeOf(entries, "authorization", "users"));
  for (const account of accounts) {
    const { name, users } = account;
    yield* ofUnconfined(account, nodeOf(entries, "accounts", name, "users"));
    yield* ofList(users, nodeOf(entries, "accounts", name, "users"));
  }
}

function* ofList(users: readonly UserOptions[], list: ConfigNode | null): Iterable<ConfigWarning> {
  const plain = users.filter(({ password }) => isPlain(password));
  if (plain.length > 0) {
    yield [list, plainReason(plain.length, plain[0]?.name ?? "")];
  }
  const items = itemsIn(list);
  for (const [index, user] of users.entries()) {
    const node = nodeOf(items[index] ?? null, "permissions permission authorization") ?? list;
    for (const reason of ineffectivePermissions(user.permissions)) {
      yield [node, reason];
    }
  }
}

/** Warns once for each list of users. */
function* ofUnconfined(
  { users, defaultPermissions }: Pick<AccountOptions, "users" | "defaultPermissions">,
  list: ConfigNode | null,
): Iterable<ConfigWarning> {
  const open = users.filter(({ permissions }) => isUnconfined(permissions ?? defaultPermissions));
  const [first] = open;
  if (first !== undefined) {
    const others = open.length === 1 ? "" : ` and ${open.length - 1} more`;
    const reason = unconfinedReason(first.permissions ?? defaultPermissions);
    yield [list, `user ${goQuote(first.name ?? first.nkey ?? "")}${others} can ${reason}`];
  }
}

/**
 * `confined: false` states that the indirect writes are wanted. A user who may publish nothing
 * cannot cause any.
 */
function isUnconfined(permissions: PermissionOptions | null): boolean {
  return (
    permissions !== null &&
    permissions.isConfined === undefined &&
    isRestricting(permissions.publish) &&
    (permissions.responses !== null || !permissions.publish.deny.includes(anyTail))
  );
}

function unconfinedReason(permissions: PermissionOptions | null): string {
  const responses = permissions?.responses ? "allow_responses, " : "";
  return `write to forbidden subjects through ${responses}reply subjects and JetStream: set "confined: true" in the permissions, or "confined: false" to allow it`;
}

export function itemsIn(list: ConfigNode | null): readonly ConfigNode[] {
  return list?.content.kind === "array" ? list.content.items : [];
}

function* ofOidc(options: Options, entries: ConfigEntries): Iterable<ConfigWarning> {
  const block = nodeOf(entries, "oidc");
  for (const [index, { rules }] of options.oidc.entries()) {
    const items = itemsIn(nodeOf(itemsIn(block)[index] ?? block, "rules"));
    const catchAll = rules.findIndex(({ conditions }) => conditions.length === 0);
    for (const [at, rule] of rules.entries()) {
      const reasons =
        catchAll >= 0 && at > catchAll
          ? [`is never used, because rule ${catchAll + 1} matches every token`]
          : ruleMistakes(rule, options);
      for (const reason of reasons) {
        yield [items[at] ?? block, `oidc rule ${at + 1} ${reason}`];
      }
    }
  }
}

/** Finds the ways in which a rule grants more, or less, than it appears to. */
function* ruleMistakes(rule: OidcRule, options: Options): Iterable<string> {
  const { permissions } = rule;
  const { accounts, authorization } = options;
  for (const reason of ineffectivePermissions(permissions)) {
    yield `has an ineffective permission: ${reason}`;
  }
  const owner = accounts.find(({ name }) => name === rule.account) ?? authorization;
  const inherited =
    permissions === null && rule.grants === undefined ? owner.defaultPermissions : null;
  if (rule.grants === undefined && isUnconfined(permissions ?? inherited)) {
    yield `lets its users ${unconfinedReason(permissions ?? inherited)}`;
  }
  const allowed = permissions?.publish.allow ?? [];
  const plainKey = allowed.find(
    (subject) =>
      subject.includes("$KV.") && subject.matchAll(claimPlaceholder).some(([, plain]) => plain),
  );
  if (plainKey !== undefined) {
    yield `allows ${goQuote(plainKey)}, but clients reject keys with characters such as @ or |: write {{key(claim)}}, or use "buckets"`;
  }
  for (const { name } of rule.grants ?? []) {
    const wide = allowed.find((subject) => isSubset(`$JS.API.CONSUMER.CREATE.${name}.>`, subject));
    if (wide !== undefined) {
      yield `allows ${goQuote(wide)}, which opens all of stream ${goQuote(name)} despite the grant`;
    }
  }
  const literal = [inherited?.publish, inherited?.subscribe]
    .flatMap((lists) => [...(lists?.allow ?? []), ...(lists?.deny ?? [])])
    .find((subject) => subject.search(claimPlaceholder) >= 0);
  if (literal !== undefined) {
    yield `inherits the default permission ${goQuote(literal)}, which is matched literally: claims are replaced only in a rule's own permissions`;
  }
}

/**
 * A browser sends its cookies whichever site opens the WebSocket, unless their SameSite attribute
 * forbids it.
 */
function* ofCookies({ websocket }: Options, entries: ConfigEntries): Iterable<ConfigWarning> {
  if (websocket === null || websocket.allowedOrigins.length > 0 || websocket.sameOrigin) {
    return;
  }
  const cookie = websocket.tokenCookie ?? websocket.passwordCookie ?? websocket.jwtCookie;
  if (cookie !== null) {
    const reason = `any web site can log in with a visitor's cookie ${goQuote(cookie)}: set allowed_origins or same_origin`;
    yield [nodeOf(entries, "websocket ws"), reason];
  }
}

/**
 * Limits in a user's entry need no warning, because admission rejects that user's leaf node logins.
 */
function* ofRateLimits(options: Options, entries: ConfigEntries): Iterable<ConfigWarning> {
  const { rateLimits, accounts, leafnodes, operatorMode } = options;
  const blocks = [
    rateLimits?.defaults,
    ...Object.values(rateLimits?.accounts ?? {}),
    ...accounts.map((account) => account.rateLimits),
  ];
  if (leafnodes?.listen && leafnodes.authorization === null && blocks.some(setsLimit)) {
    const remedy =
      operatorMode === null
        ? "define separate users in the leafnodes block"
        : "set the leaf node limit to 0 in the JWTs of limited accounts";
    const reason = `rate limits do not apply to leaf nodes, and a client's credentials may be accepted on the leaf node port: ${remedy}`;
    yield [nodeOf(entries, "leafnodes leaf"), reason];
  }
}

function* ineffectivePermissions(permissions: PermissionOptions | null): Iterable<string> {
  yield* ineffectiveEntries("publish", permissions?.publish);
  yield* ineffectiveEntries("subscribe", permissions?.subscribe);
}

function isPlain(password: string | null): boolean {
  return password !== null && password !== "" && !isBcryptHash(password);
}

function plainReason(count: number, name: string): string {
  const what = count === 1 ? "password" : `passwords (${count}), starting with that`;
  return `plaintext ${what} of ${goQuote(name)}: use a bcrypt hash instead`;
}

/**
 * Warns about allow entries that a deny entry overrides, and entries that look like wildcards but
 * are literal.
 */
function* ineffectiveEntries(what: string, lists: SubjectLists | undefined): Iterable<string> {
  const { allow, deny } = lists ?? { allow: null, deny: [] };
  for (const entry of [...(allow ?? []), ...deny]) {
    const [subject = ""] = entry.split(/\s/);
    const token = tokensOf(subject).find((one) => /[*>]/.test(one) && one.length > 1);
    if (token !== undefined) {
      yield `${what}: ${goQuote(subject)} is matched literally: ${anyToken} and ${anyTail} are wildcards only as a whole token`;
    }
  }
  const deniedForAll = deny.filter((entry) => !/\s/.test(entry));
  for (const entry of allow ?? []) {
    const [denied] = coveringIn(deniedForAll, entry.split(/\s/)[0] ?? "");
    if (denied !== undefined) {
      yield `${what}: allowing ${goQuote(entry)} has no effect: ${goQuote(denied)} is denied`;
    }
  }
}

function* ofSizes({ maxPayload }: Options, entries: ConfigEntries): Iterable<ConfigWarning> {
  if (maxPayload > advisedPayload) {
    yield [
      nodeOf(entries, "max_payload"),
      "messages larger than 8 MB delay all other traffic: use an object store for large payloads",
    ];
  }
}

function* ofDomain(
  { jetStream: { domain } }: Options,
  entries: ConfigEntries,
): Iterable<ConfigWarning> {
  if (domain !== null && reservedDomains.includes(domain)) {
    const reason = `the domain ${goQuote(domain)} is reserved: subjects under $JS.${domain} have another purpose, choose a different name`;
    yield [nodeOf(entries, "jetstream", "domain"), reason];
  }
}

/**
 * Finds a node in the configuration tree by its key path, so that a diagnostic can report its
 * location. Each step is a key, or space-separated alternatives of which the last in the file wins.
 * Returns null if a step is missing.
 */
export function nodeOf(
  from: ConfigEntries | ConfigNode | null,
  ...steps: readonly string[]
): ConfigNode | null {
  let entries = from !== null && "content" in from ? entriesIn(from) : (from ?? []);
  let node: ConfigNode | null = null;
  for (const step of steps) {
    node = find(entries, step);
    entries = node === null ? [] : entriesIn(node);
  }
  return node;
}

/** Tries an exact match first, because a key may itself contain spaces. */
function find(entries: ConfigEntries, step: string): ConfigNode | null {
  const names = step.split(" ");
  return (
    entries.find(({ key }) => key === step) ??
    entries.findLast(({ key }) => names.includes(key.toLowerCase())) ??
    null
  );
}

function entriesIn({ content }: ConfigNode): ConfigEntries {
  return content.kind === "map" ? content.entries : [];
}
