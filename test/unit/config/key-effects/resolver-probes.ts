// Probes of operator mode and the account resolver, on simulated servers.

import { ip } from "../../../simulation/cluster/configured-servers.ts";
import { signToken, type TestAccount, TestOperator } from "../../../support/tokens.ts";
import {
  all,
  connect,
  listening,
  logAfter,
  type Observe,
  type Probe,
  pub,
  start,
  talk,
} from "./probe.ts";

const operator = new TestOperator();
const [one, other] = [operator.account("one"), operator.account("other")];
const issued = { iat: 1_700_000_000 };
const cluster = `cluster { name: c, port: 6222, routes: ["nats://${ip(0)}:6222"] }\n`;

function withResolver(inner: string, accounts: readonly TestAccount[] = []): string {
  const tokens = Object.fromEntries(
    accounts.map((account) => [account.id, account.token({}, issued)]),
  );
  return cluster + operator.config(tokens, `{ dir: /jwt, ${inner} }`);
}

/** The CONNECT of a bearer user, which needs no signature. */
function userOf(account: TestAccount): string {
  const [, jwt] = new TextDecoder()
    .decode(account.credentials({ bearer_token: true }, issued))
    .split("\n");
  return `${connect({ jwt })}SUB r 1\r\n`;
}

const administrator = userOf(operator.system);
const push = (account: TestAccount): string =>
  pub("$SYS.REQ.CLAIMS.UPDATE", account.token({}, issued), "r");
const deletion = pub(
  "$SYS.REQ.CLAIMS.DELETE",
  signToken(operator.keys, {
    kind: "generic",
    subject: operator.keys.getPublicKey(),
    nats: { accounts: [one.id] },
  }),
  "r",
);
const files: Observe = (servers) =>
  Promise.resolve([...servers.simulation.machine(ip(0)).disk.files()].map(([path]) => path).join());
const ready = logAfter(300);
const lookups = `${administrator}SUB $SYS.REQ.ACCOUNT.*.CLAIMS.LOOKUP 2\r\n`;

export const resolverProbes: readonly Probe<Observe>[] = [
  {
    keys: "operator",
    config: `«operator: ${operator.token({ system_account: "" })}»\nresolver: MEMORY`,
    observe: talk(connect()),
    effect: /Violation/,
  },
  {
    keys: "trusted_keys",
    config: `«trusted_keys: [${operator.keys.getPublicKey()}]»\nresolver: MEMORY\nresolver_preload { ${one.id}: ${one.token({}, issued)} }`,
    observe: all(ready, talk(connect()), talk(userOf(one), "PING\r\n")),
    effect: /Violation.*PONG/s,
  },
  {
    keys: "resolver_preload",
    config: `operator: ${operator.token({ system_account: "" })}\nresolver: MEMORY\n«resolver_preload { ${one.id}: ${one.token({}, issued)} }»`,
    observe: all(ready, talk(userOf(one), "PING\r\n")),
    effect: /PONG/,
  },
  {
    keys: "resolver_pinned_accounts",
    config: `${withResolver("type: full", [one])}«resolver_pinned_accounts: [${other.id}]»`,
    observe: all(ready, talk(userOf(one))),
    effect: /Violation/,
  },
  {
    keys: "resolver: type",
    config: withResolver("«type: full»"),
    observe: all(ready, files),
    effect: /\.jwt/,
  },
  {
    keys: "resolver: dir",
    config: withResolver("type: full, «dir: /chosen»"),
    observe: all(ready, files),
    effect: /\/chosen\//,
  },
  {
    keys: "resolver: limit",
    config: withResolver("type: full, «limit: 2»"),
    observe: all(ready, talk(administrator, push(one), 200, push(other), 200)),
    effect: /"error"/,
  },
  {
    keys: "resolver: allow_delete",
    config: withResolver("type: full, «allow_delete: true»", [one]),
    observe: all(ready, talk(administrator, deletion)),
    effect: /deleted 1/,
  },
  {
    keys: "resolver: hard_delete",
    config: withResolver("type: full, allow_delete: true, «hard_delete: true»", [one]),
    observe: all(ready, talk(administrator, deletion, 200), files),
    effect: /deleted 1(?!.*\.jwt\.deleted)/s,
  },
  {
    keys: "resolver: interval",
    config: withResolver('type: full, «interval: "1s"»'),
    observe: all(
      ready,
      listening(0, [`${administrator}SUB $SYS.REQ.CLAIMS.PACK 2\r\n`], logAfter(3500)),
    ),
    effect: /(?:CLAIMS\.PACK.*){3}/s,
  },
  {
    keys: "resolver: timeout",
    config: withResolver('type: cache, «timeout: "200ms"»'),
    observe: all(ready, start(1, withResolver("type: full")), async (servers) => {
      servers.simulation.network.cut(ip(0), ip(1));
      return talk(userOf(one), 400)(servers);
    }),
    effect: /Violation/,
  },
  {
    keys: "resolver: ttl",
    config: withResolver('type: cache, «ttl: "1s"»', [one]),
    observe: all(
      ready,
      start(1, withResolver("type: full", [one]), 2000),
      listening(1, [lookups], talk(userOf(one))),
    ),
    effect: /CLAIMS\.LOOKUP/,
  },
];
