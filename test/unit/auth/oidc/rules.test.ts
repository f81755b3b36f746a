import { describe, expect, test } from "bun:test";
import type { Identity } from "../../../../src/auth/identity.ts";
import type { Claims } from "../../../support/oidc-issuer.ts";
import { OidcRig } from "./oidc-rig.ts";

async function logIn(rule: string, claims: Claims): Promise<Identity | string> {
  using rig = await new OidcRig().load(`{ ${rule} }`);
  return await rig.logIn(rig.issuer.token(claims));
}

const pod = { "kubernetes.io": { namespace: "shop", serviceaccount: { name: "cart" } } };

test.each<[string, Claims, boolean]>([
  ["groups: ops", { groups: "ops" }, true],
  ["groups: ops", { groups: ["dev", "ops"] }, true],
  ["groups: ops", { groups: "devops" }, false],
  ["groups: ops", { groups: "dev ops" }, false],
  ["groups: ops", { groups: ["Ops", ["ops"]], Groups: "ops" }, false],
  ["groups: ops", {}, false],
  ['groups: "*"', { groups: "ops" }, false],
  ["groups: [dev, ops]", { groups: ["ops"] }, true],
  ["groups: ops, sub: bob", { groups: "ops" }, false],
  ["realm_access.roles: admin", { realm_access: { roles: ["admin"] } }, true],
  ["realm_access: { roles: admin }", { realm_access: { roles: ["admin"] } }, true],
  ["realm_access.roles: admin", { realm_access: ["admin"] }, false],
  ['"kubernetes.io.serviceaccount.name": cart', pod, true],
  ['"kubernetes.io": { namespace: shop }', pod, true],
  ['"kubernetes.io": { namespace: other }', pod, false],
  ['"https://example.com/roles": admin', { "https://example.com/roles": ["admin"] }, true],
  ["roles: admin", { roles: { admin: { org: "shop" } } }, true],
  ["roles: admin", { roles: { admin: false, other: "admin" } }, false],
  ["roles: constructor", { roles: {} }, false],
  ["constructor.name: Object", {}, false],
  ["verified: true", { verified: true }, true],
  ["verified: true", { verified: "true" }, false],
  ["verified: false", {}, false],
  ["beta: yes", { beta: "yes" }, true],
  ["level: 3", { level: [1, 3] }, true],
  ["level: 3", { level: "3" }, false],
  ['level: "3"', { level: "3" }, true],
  ["sub: 110169484474386276", { sub: "110169484474386276" }, true],
  ["scope: nats.read", { scope: "openid nats.read" }, true],
])("match { %s } with the claims %j is %p", async (match, claims, isMatch) => {
  const expected = isMatch ? expect.any(Object) : expect.stringContaining("no rule matches");
  expect(await logIn(`match: { ${match} }`, claims)).toEqual(expected);
});

test.each<[string, Claims, string | null]>([
  ["client_id: nats", { aud: undefined, client_id: "nats" }, null],
  ["client_id: [nats, web]", { aud: undefined, client_id: "web" }, 'its client_id is "web"'],
  ["client_id: nats", { aud: "other", client_id: "nats" }, 'its audience is "other"'],
  ["client_id: nats", { aud: [], client_id: "nats" }, "its audience is []"],
  ["sub: ann", { aud: undefined, client_id: "nats" }, 'does not name "client_id"'],
])(
  "client_id replaces only a missing audience, and only by choice: match { %s }, %j",
  async (match, claims, reason) => {
    const expected = reason === null ? expect.any(Object) : expect.stringContaining(reason);
    expect(await logIn(`match: { ${match} }`, claims)).toEqual(expected);
  },
);

describe("a placeholder", () => {
  test.each([
    ["4f1c-9a_B", "4f1c-9a_B", "4f1c-9a_B"],
    ["ann@example.com", "ann=40example=2Ecom", "ann@example%2Ecom"],
    ["auth0|4:2/é", "auth0=7C4=3A2=2F=C3=A9", "auth0|4:2/é"],
    ["a=2Eb", "a=3D2Eb", "a=2Eb"],
  ])("with key() encodes %j for a bucket, beside the plain form", async (sub, key, plain) => {
    expect(
      await logIn('permissions: { publish: "$KV.b.{{key(sub)}}.{{sub}}" }', { sub }),
    ).toMatchObject({
      permissions: { publish: { allow: [`$KV.b.${key}.${plain}`] } },
    });
  });

  test.each<[unknown, string[]]>([
    ["auth0|a-b_c:d@e", ["a.auth0|a-b_c:d@e.z"]],
    ["józef", ["a.józef.z"]],
    ["x.y", ["a.x%2Ey.z"]],
    ["x%2Ey", ["a.x%252Ey.z"]],
    [
      ["*", ">"],
      ["a.%2A.z", "a.%3E.z"],
    ],
    ["x y\r\n\u00a0\ufeff", ["a.x%20y%0D%0A%C2%A0%EF%BB%BF.z"]],
    ["$SYS$&", ["a.%24SYS%24&.z"]],
    ["{{sub}}", ["a.{{sub}}.z"]],
    [42, ["a.42.z"]],
    [
      ["x", "", null, "x", {}, true],
      ["a.x.z", "a.true.z"],
    ],
    ...[undefined, null, "", [], {}, 2 ** 53, 1.5, "\ud800"].map((v): [unknown, string[]] => [
      v,
      [],
    ]),
  ])("for the claim %j allows %j", async (team, allow) => {
    expect(await logIn('permissions: { publish: "a.{{team}}.z" }', { team })).toMatchObject({
      permissions: { publish: { allow } },
    });
  });

  test.each([[undefined], [null], [""], [[]], [{}], [["x", null]]])(
    "in a restriction rejects a token whose claim is %j",
    async (team) => {
      for (const permissions of [
        'publish: { deny: "a.{{team}}" }',
        'subscribe: { deny: "a.{{team}}" }',
        'subscribe: ["a", "a {{team}}"]',
      ]) {
        expect(await logIn(`permissions: { ${permissions} }`, { team })).toContain(
          'the claim "team" is missing or unusable',
        );
      }
    },
  );

  test("gives every combination of different claims, and one value per claim", async () => {
    const rule =
      'permissions: { publish: { deny: "{{a}}.{{kubernetes.io.namespace}}.{{b}}.{{a}}" } }';
    expect(await logIn(rule, { ...pod, a: [1, 2], b: ["x", "y"] })).toMatchObject({
      permissions: { publish: { deny: ["1.shop.x.1", "1.shop.y.1", "2.shop.x.2", "2.shop.y.2"] } },
    });
  });

  test("cannot expand to an unbounded number of subjects", async () => {
    const many = Array.from({ length: 100 }, (_, index) => index);
    expect(await logIn('permissions: { publish: "{{a}}.{{b}}" }', { a: many, b: many })).toContain(
      "more than 1024 subjects",
    );
  });
});

test("a rule without permissions has the default permissions of its account", async () => {
  using rig = new OidcRig();
  await rig.loadConfig(`
    accounts { A { default_permissions { publish: a } } }
    authorization { default_permissions { publish: g } }
    oidc: ${rig.issuer.entry("{ match: { sub: ann }, account: A }, {}")}`);
  expect(await rig.logIn()).toMatchObject({ permissions: { publish: { allow: ["a"] } } });
  expect(await rig.logIn(rig.issuer.token({ sub: "bob" }))).toMatchObject({
    account: "$G",
    permissions: { publish: { allow: ["g"] } },
  });
});
