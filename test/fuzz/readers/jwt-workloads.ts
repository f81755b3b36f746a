// Workloads in which the server reads JWTs: pushed account claims, user claims, and the replies of
// an auth callout service.

import { claimsOf } from "./key-ring.ts";
import type { World } from "./world.ts";

const unlimited = { subs: -1, data: -1, payload: -1 };
const limits = { ...unlimited, imports: -1, exports: -1, wildcards: true, conn: -1, leaf: -1 };
const permissions = {
  pub: { allow: [">"], deny: ["secret"] },
  sub: { allow: [">", "work q"], deny: ["secret"] },
  resp: { max: 1, ttl: 1e9 },
};
const grants = {
  ...permissions,
  ...unlimited,
  bearer_token: true,
  src: ["10.0.0.0/8"],
  times: [{ start: "00:00:00", end: "23:59:59" }],
  times_location: "UTC",
  allowed_connection_types: ["STANDARD"],
};
const traffic =
  "SUB > 1\r\nPUB other.service reply 1\r\nx\r\nPUB mapped.a 0\r\n\r\nPUB $JS.API.INFO reply 0\r\n\r\nPING\r\n";

function connect(options: object): string {
  return `CONNECT ${JSON.stringify({ verbose: false, ...options })}\r\n`;
}

function accountClaims(other: string, activation: string, scopedKey: string): object {
  const service = {
    type: "service",
    subject: "service.*",
    token_req: true,
    revocations: { "*": 0 },
    response_type: "Singleton",
    response_threshold: 1e9,
    service_latency: { sampling: 50, results: "latency" },
    account_token_position: 2,
  };
  const template = { ...grants, pub: { allow: ["{{name()}}.>", "{{tag(team)}}.>"] } };
  return {
    limits: {
      ...limits,
      tiered_limits: { R1: { mem_storage: 1e6, disk_storage: -1, streams: 1 } },
    },
    exports: [service, { type: "stream", subject: "events.>" }],
    imports: [
      { type: "service", account: other, subject: "service", local_subject: "other.service" },
      {
        type: "stream",
        account: other,
        subject: "private.*",
        local_subject: "in.$1",
        token: activation,
      },
    ],
    signing_keys: [other, { kind: "user_scope", key: scopedKey, role: "r", template }],
    revocations: { "*": 0 },
    default_permissions: permissions,
    mappings: { "mapped.*": [{ subject: "to.{{wildcard(1)}}", weight: 50, cluster: "" }] },
    trace: { dest: "trace", sampling: 10 },
    authorization: { auth_users: [], allowed_accounts: [], xkey: "" },
    tags: ["a"],
  };
}

export async function jwtWorkload(world: World): Promise<void> {
  const { keys, mutator, random } = world;
  const operator = keys.create("operator");
  const [system = "", account = "", other = "", scoped = ""] = [0, 1, 2, 3].map(() =>
    keys.create("account"),
  );
  const exports = [
    { type: "service", subject: "service" },
    { type: "stream", subject: "private.*", token_req: true },
  ];
  world.start(`
    operator: ${keys.jwt(operator, "operator", operator, { system_account: system })}
    jetstream { store_dir: /store }
    resolver { type: full, dir: /jwt, allow_delete: true }
    resolver_preload {
      ${system}: ${keys.jwt(operator, "account", system, { limits })}
      ${other}: ${keys.jwt(operator, "account", other, { limits, exports })}
    }`);
  await world.run(100);
  const user = keys.create("user");
  const administrator = connect({ jwt: keys.jwt(system, "user", user, grants) });
  const request = (subject: string, body: string): Promise<string> =>
    world.talk(
      0,
      `${administrator}SUB reply 1\r\nPUB ${subject} reply ${body.length}\r\n${body}\r\n`,
      50,
    );
  const activation = keys.jwt(other, "activation", account, {
    subject: "private.*",
    kind: "stream",
  });
  const claims = accountClaims(other, activation, scoped);
  const expiring = { exp: 4e9, nbf: 1 };
  const users = [
    keys.jwt(account, "user", user, grants, expiring),
    keys.jwt(scoped, "user", user, { issuer_account: account, tags: ["team:a"] }),
  ];
  for (let round = 1; round <= 60; round++) {
    const valid = keys.jwt(operator, "account", account, claims, { ...expiring, iat: round });
    const isValid = round % 6 === 1;
    const answer = await request("$SYS.REQ.CLAIMS.UPDATE", isValid ? valid : mutator.mutate(valid));
    for (const jwt of users) {
      const received = await world.talk(0, connect({ jwt }) + traffic);
      if (round === 1 && !received.includes("PONG")) {
        throw new Error(`the undamaged JWTs are rejected: ${answer} ${received}`);
      }
    }
    await world.talk(0, connect({ jwt: mutator.mutate(random.pick(users)) }) + traffic);
    await request(`$SYS.REQ.ACCOUNT.${account}.INFO`, "");
    if (round % 6 === 0) {
      const deletion = keys.jwt(operator, "generic", operator, { accounts: [account] });
      await request("$SYS.REQ.CLAIMS.DELETE", mutator.mutate(deletion));
    }
  }
}

export async function calloutWorkload(world: World): Promise<void> {
  const { keys, mutator } = world;
  const issuer = keys.create("account");
  world.start(`
    accounts { AUTH { users: [{ user: auth, password: auth }] }, A {} }
    authorization { timeout: 0.05, auth_callout { issuer: ${issuer}, account: AUTH, auth_users: [auth] } }`);
  await world.run(100);
  const service = await world.client(0, "auth");
  let isValid = true;
  service.subscribe("$SYS.REQ.USER.AUTH", ({ body, reply }) => {
    const { user_nkey: user, server_id: server } = JSON.parse(claimsOf(body)).nats;
    const jwt = keys.jwt(issuer, "user", user, grants, { aud: "A", exp: 4e9 });
    const response = keys.jwt(issuer, "authorization_response", user, { jwt }, { aud: server.id });
    service.publish(reply, isValid ? response : mutator.mutate(response));
  });
  await world.run(20);
  for (let round = 0; round < 100; round++) {
    const received = await world.talk(0, connect({ user: "ann", pass: "x" }) + traffic, 60);
    if (isValid && !received.includes("PONG")) {
      throw new Error(`the undamaged reply is rejected: ${received}`);
    }
    isValid = false;
  }
}
