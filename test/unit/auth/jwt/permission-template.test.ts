import { describe, expect, test } from "bun:test";
import type { AccountClaims } from "../../../../src/auth/jwt/account-claims.ts";
import { ClaimDiagnostics } from "../../../../src/auth/jwt/claim-reader.ts";
import { expandTemplate, maxExpansion } from "../../../../src/auth/jwt/permission-template.ts";
import type { UserClaims } from "../../../../src/auth/jwt/user-claims.ts";
import { readGrants } from "../../../../src/auth/jwt/user-grants.ts";

const empty = readGrants({}, -1, new ClaimDiagnostics());
const many = Array.from({ length: 65 }, (_, index) => `n:${index}`);
const user: UserClaims = {
  algorithm: "ed25519-nkey",
  subjectKey: "U1",
  subject: "U1",
  issuer: "A2",
  account: "A1",
  name: "ann",
  audience: "",
  tags: ["team:red", "team:blue", "city:rome", ...many],
  issuedAt: 0,
  expires: 0,
  grants: empty,
  warnings: [],
  unknown: [],
};
const account: AccountClaims = {
  subject: "A1",
  identityKey: "A1",
  publicKeys: new Map(),
  issuer: "O1",
  id: "",
  name: "shop",
  tags: ["region:eu"],
  issuedAt: 0,
  expires: 0,
  signingKeys: new Map(),
  revocations: new Map(),
  refusesBearers: false,
  requiresSigningKeys: false,
  authorization: null,
  exports: [],
  imports: [],
  fixed: {
    limits: { maxConnections: -1, maxSubscriptions: -1, maxPayload: -1, maxLeafnodes: -1 },
    mappings: [],
    defaultPermissions: null,
    messageTrace: null,
    jetStream: null,
  },
  unknown: [],
  warnings: [],
};

function publishing(allow: readonly string[], deny: readonly string[] = []): unknown {
  const filled = expandTemplate({ ...empty, publish: { allow, deny } }, user, account);
  return filled.ok ? filled.value.publish : filled.refusal;
}

describe("a template of permissions", () => {
  test("is filled from the user and account JWTs", () => {
    const allow = [
      "{{name()}}.{{subject()}}",
      "{{ account-name() }}.{{Account-Subject()}}",
      "{{account-tag(region)}}.{{tag(city)}}.>",
      "plain.*",
    ];
    expect(publishing(allow)).toEqual({
      allow: ["ann.U1", "shop.A1", "eu.rome.>", "plain.*"],
      deny: [],
    });
  });

  test("makes one subject for each pair of values", () => {
    expect(publishing(["{{tag(team)}}.{{tag(team)}}"])).toEqual({
      allow: ["red.red", "red.blue", "blue.red", "blue.blue"],
      deny: [],
    });
  });

  test("that expands to an empty allow list denies everything", () => {
    expect(publishing(["{{tag(none)}}.x"])).toEqual({ allow: [], deny: [">"] });
  });

  test("is rejected if a deny entry would be dropped, an operation is unknown, or it expands too far", () => {
    expect(publishing([], ["{{tag(none)}}.x"])).toMatch(/generated invalid subject/);
    expect(publishing(["{{secret()}}"])).toMatch(/not defined/);
    expect(publishing(["{{tag(n)}}.{{tag(n)}}"])).toMatch(String(maxExpansion));
  });
});
