// Implements the `oidc explain` command, which shows what a configuration would grant to a token.
// It runs the same checks as the server, including fetching the issuer's keys.

import type { Identity } from "../auth/identity.ts";
import { OidcLogin } from "../auth/oidc/oidc-login.ts";
import { claimAt, unmetCondition } from "../auth/oidc/rules.ts";
import { entryFor, quoted, readToken, timeText } from "../auth/oidc/token.ts";
import { TokenVerifier } from "../auth/oidc/token-verifier.ts";
import { ServerError } from "../base/server-error.ts";
import { configure } from "../config/load.ts";
import type { OidcRule } from "../config/options/oidc-options.ts";
import type { Options } from "../config/options/options.ts";
import type { RateLimit } from "../config/options/rate-limit-options.ts";
import { allPermissions, type SubjectLists } from "../config/options/user-options.ts";
import { looksLikeJwt } from "../formats/compact-jwt.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import { SilentLog } from "../host/logging/silent-log.ts";
import type { Host } from "../ports/host.ts";
import {
  type Command,
  type CommandDeps,
  type CommandLine,
  jsonFlag,
  operands,
  printable,
} from "./command.ts";

export const oidcCommand: Command = {
  name: "oidc",
  summary: "show what a configuration grants to an OpenID Connect token",
  forms: ["explain CONFIG [TOKEN | FILE | -] [--json]"],
  description: `Verifies an OpenID Connect token as a server with the configuration file CONFIG would, and prints the account, permissions
and limits that it is granted, or why it is rejected. Give the token itself, a file that contains it, or - (the default)
for standard input. The exit code is 1 if the token is rejected.`,
  flags: [jsonFlag],
  actions: { explain: [] },
  run,
};

/** The fields of the JSON output. */
interface Explanation {
  readonly accepted: boolean;
  readonly reason?: string;
  /** For each rule up to the one that matches, whether it does and why not. */
  readonly rules?: readonly string[];
  readonly grant?: Grant;
}

type Grant = ReturnType<typeof grantOf>;

/**
 * Returns the exit code. Rejects with ServerError if the configuration or the token's file cannot
 * be read.
 */
async function run(line: CommandLine, deps: CommandDeps): Promise<number> {
  const { host } = deps;
  const [config = "", source = "-"] = operands(line, "CONFIG", "[TOKEN]");
  if (looksLikeJwt(config)) {
    throw new ServerError("usage", "give the configuration file first, and then the token");
  }
  const { options } = configure({ config }, deps.ports);
  if (options.oidc.length === 0) {
    throw new ServerError("usage", `${config} has no oidc block`);
  }
  const token =
    source === "-" ? (await Array.fromAsync(deps.inputLines())).join("\n") : tokenAt(source, host);
  const explanation = await explain(token, options, host);
  deps.print(
    line.flags.has("json")
      ? `${JSON.stringify(explanation, null, 2)}\n`
      : `${linesOf(explanation).map(printable).join("\n")}\n`,
  );
  return explanation.accepted ? 0 : 1;
}

/** The error does not repeat the argument, which may be an opaque token. */
function tokenAt(source: string, { disk }: Host): string {
  if (looksLikeJwt(source)) {
    return source;
  }
  if (!disk.exists(source)) {
    throw new ServerError("token", "the token is neither a JWT nor an existing file");
  }
  return disk.readText(source);
}

async function explain(text: string, options: Options, host: Host): Promise<Explanation> {
  const token = readToken(text);
  if (!token.ok) {
    return { accepted: false, reason: token.refusal };
  }
  const entry = entryFor(token.value.claims, options.oidc);
  if (!entry.ok) {
    return { accepted: false, reason: entry.refusal };
  }
  using verifier = new TokenVerifier({ ...host, log: new SilentLog() });
  verifier.load([{ ...entry.value, cacheDirectory: null }]);
  const verified = await verifier.verify(token.value, entry.value);
  if (!verified.ok) {
    return { accepted: false, reason: verified.refusal.reason };
  }
  const rules = [...ruleOutcomes(entry.value.rules, token.value.claims)];
  const identity = new OidcLogin(options, verifier).grant(verified.value, entry.value, null);
  return identity.ok
    ? { accepted: true, rules, grant: grantOf(identity.value, entry.value.issuer) }
    : { accepted: false, reason: identity.refusal, rules };
}

function* ruleOutcomes(rules: readonly OidcRule[], claims: JsonObject): Iterable<string> {
  for (const rule of rules) {
    const unmet = unmetCondition(rule, claims);
    if (unmet === null) {
      yield "matches";
      return;
    }
    const wanted = unmet.values.map(quoted).join(" or ");
    yield `does not match: ${unmet.claim} is ${quoted(claimAt(claims, unmet.claim))}, not ${wanted}`;
  }
}

function grantOf(identity: Identity, issuer: string) {
  const {
    publish,
    subscribe,
    responses,
    isConfined = false,
    grants,
  } = identity.permissions ?? allPermissions;
  const { maxPayload = -1, maxSubscriptions = -1, rates = {} } = identity.limits ?? {};
  const rateOf = (rate: RateLimit): Readonly<Record<string, number>> => ({
    ...(rate.messageBurst && {
      messages: rate.messagesPerSecond,
      message_burst: rate.messageBurst,
    }),
    ...(rate.byteBurst && { bytes: rate.bytesPerSecond, byte_burst: rate.byteBurst }),
  });
  return {
    issuer,
    user: identity.user,
    expires: timeText(identity.expiresAtMillis),
    account: identity.account,
    publish,
    subscribe,
    allow_responses: responses !== null,
    confined: isConfined,
    streams: grants?.streams,
    consumer_prefix: grants?.consumerPrefix,
    mqtt_client_id: identity.mqttClientIds,
    max_payload: maxPayload,
    max_subscriptions: maxSubscriptions,
    rate_limit: Object.fromEntries(
      Object.entries(rates).map(([scope, rate]) => [`per_${scope}`, rateOf(rate)]),
    ),
    connection_types: identity.allowedConnectionTypes,
  };
}

function linesOf({ reason, rules = [], grant }: Explanation): readonly string[] {
  const ruleLines = rules.map((outcome, index) => `Rule ${index + 1} ${outcome}`);
  if (grant === undefined) {
    return [...ruleLines, `The token is rejected: ${reason}`];
  }
  const limit = (value: number): string => (value < 0 ? "" : String(value));
  const rates = Object.entries(grant.rate_limit).map(([scope, rate]) => {
    const settings = Object.entries(rate).map(([key, value]) => `${key} ${value}`);
    return `${scope} ${settings.join(", ") || "unlimited"}`;
  });
  const rows = [
    ["Issuer", grant.issuer],
    ["User", grant.user],
    ["Expires", grant.expires],
    ["Account", grant.account],
    ["Publish", listsText(grant.publish)],
    ["Subscribe", listsText(grant.subscribe)],
    ["Responses", grant.allow_responses ? "allowed" : ""],
    ["Confined", grant.confined ? "yes" : ""],
    ...(grant.streams ?? []).map(({ name, read }) => [
      "Read",
      read.length === 0 ? "" : `${read.join(", ")} in ${name}`,
    ]),
    ["Consumer prefix", grant.consumer_prefix ?? ""],
    ["MQTT client ID", grant.mqtt_client_id?.join(", ") ?? ""],
    ["Max payload", limit(grant.max_payload)],
    ["Max subscriptions", limit(grant.max_subscriptions)],
    ["Rate limit", rates.join("; ")],
    ["Connection types", grant.connection_types.join(", ")],
  ];
  const shown = rows.filter(([, value]) => value !== "");
  return [
    ...ruleLines,
    "The token is accepted.",
    ...shown.map(([name, value]) => `  ${`${name}:`.padEnd(19)}${value}`),
  ];
}

function listsText({ allow, deny }: SubjectLists): string {
  if (allow?.length === 0) {
    return "nothing";
  }
  const allowed = allow?.join(", ") ?? "everything";
  return deny.length === 0 ? allowed : `${allowed}, except ${deny.join(", ")}`;
}
