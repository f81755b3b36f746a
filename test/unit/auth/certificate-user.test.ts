import { expect, test } from "bun:test";
import { userOfCertificate } from "../../../src/auth/certificate-user.ts";
import type { ConfiguredUser } from "../../../src/auth/user-list.ts";
import type { PeerCertificate } from "../../../src/ports/tls-session.ts";

const certificate: PeerCertificate = {
  der: new Uint8Array(0),
  digest: "",
  publicKeyDigest: "",
  subject: ["O=Midge", "CN=ann"],
  alternativeNames:
    'DNS:a.example, email:ann@example.com, URI:"spiffe://x/a,b", email:b@example.com',
};

function userAmong(...names: string[]): string | undefined {
  const users = names.map((name) => [name, { name } as ConfiguredUser] as const);
  return userOfCertificate(certificate, new Map(users))?.name;
}

test("a user is matched by email address first, then host name, then URI, then subject name", () => {
  const all = ["CN=ann,O=Midge", "spiffe://x/a,b", "a.example", "b@example.com"];
  expect(userAmong(...all)).toBe("b@example.com");
  expect(userAmong(...all.slice(0, 3))).toBe("a.example");
  expect(userAmong(...all.slice(0, 2))).toBe("spiffe://x/a,b");
  expect(userAmong(...all.slice(0, 1))).toBe("CN=ann,O=Midge");
});

test("a subject name in RFC 2253 order is preferred to another order", () => {
  expect(userAmong("O=Midge,CN=ann", "CN=ann,O=Midge")).toBe("CN=ann,O=Midge");
});

test("a name without the non-standard attributes matches only in nats-server's order", () => {
  const subject = ["C=CH", "ST=BE", "L=Bern", "O=Shop", "OU=Sales", "CN=ann", "UID=7"];
  const usual = "CN=ann,OU=Sales,O=Shop,L=Bern,ST=BE,C=CH";
  const other = "CN=ann,ST=BE,L=Bern,OU=Sales,O=Shop,C=CH";
  const among = (...names: string[]): string | undefined =>
    userOfCertificate({ ...certificate, subject }, new Map(names.map((name) => [name, { name }])))
      ?.name;
  expect(among(other, usual)).toBe(usual);
  expect(among(other)).toBeUndefined();
  expect(among("C=CH,ST=BE,L=Bern,O=Shop,OU=Sales,CN=ann")).toBeUndefined();
});

test("a certificate that matches no user yields no user", () => {
  expect(userAmong("ann", "CN=ann", "example.com", "")).toBeUndefined();
});

test("the user names are read once, however many certificates are matched", () => {
  let reads = 0;
  const user = {
    get name(): string {
      reads++;
      return "O=Midge,CN=ann";
    },
  };
  const users = new Map([["O=Midge,CN=ann", user]]);
  for (let login = 0; login < 3; login++) {
    expect(userOfCertificate(certificate, users) === user).toBeTrue();
  }
  expect(reads).toBe(1);
});

test.each(["O=M\\C3\\BCller", "O=M\\FCller", "O=Müller"])(
  "the user %s matches a non-ASCII subject",
  (name) => {
    const users = new Map([[name, { name }]]);
    expect(userOfCertificate({ ...certificate, subject: ["O=Müller"] }, users)?.name).toBe(name);
    expect(userOfCertificate({ ...certificate, subject: ["O=Möller"] }, users)).toBeNull();
  },
);
