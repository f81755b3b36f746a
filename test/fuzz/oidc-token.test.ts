// Fuzzes the reader of OpenID Connect tokens: damaged tokens, well-signed tokens with arbitrary
// claims, and arbitrary responses of the provider.

import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { isValidLiteral, isValidSubject } from "../../src/subjects/subject.ts";
import { SigningKey } from "../support/oidc-issuer.ts";
import { scaled, seeds } from "../support/seeds.ts";
import { OidcRig } from "../unit/auth/oidc/oidc-rig.ts";

const numRuns = scaled(300, 100);
const rule = '{ permissions: { publish: "a.{{sub}}.z", subscribe: { deny: "b.{{x.y}}" } } }';

const hostileText = fc.oneof(
  fc.string({ unit: fc.constantFrom(..."a.*> %2E$\t\n\0{}é\u2028\ufeff", "\ud800") }),
  fc.string({ unit: "binary" }),
);
const anyValue = fc.oneof(hostileText, fc.array(hostileText), fc.jsonValue({ maxDepth: 2 }));

function someOf(...names: string[]): fc.Arbitrary<Record<string, unknown>> {
  return fc.dictionary(fc.constantFrom(...names), anyValue, { maxKeys: 2 });
}

test.each(seeds(2))("a damaged token is rejected with a one-line reason: seed %d", async (seed) => {
  using rig = await new OidcRig().load();
  const token = rig.issuer.token();
  // The last character of the signature has unused bits, so it is left alone.
  const edit = fc.tuple(fc.nat(token.length - 2), fc.nat(3), fc.string({ maxLength: 3 }));
  const property = fc.property(edit, async ([at, removed, inserted]) => {
    const end = Math.min(at + removed, token.length - 1);
    const damaged = token.slice(0, at) + inserted + token.slice(end);
    const expected = damaged.trim() === token ? /^accepted$/ : /OIDC token rejected: \P{Cc}+$/u;
    expect(await rig.outcome(damaged)).toMatch(expected);
  });
  await fc.assert(property, { seed, numRuns });
});

test.each(seeds(2))("arbitrary headers and claims cause no exception: seed %d", async (seed) => {
  using rig = await new OidcRig().load(rule);
  const claims = someOf("iss", "aud", "sub", "exp", "nbf", "x", "x.y", "__proto__");
  const header = someOf("alg", "kid", "crit", "b64", "jwk", "jku", "typ");
  const property = fc.property(claims, header, async (claimed, fields) => {
    const result = await rig.logIn(rig.issuer.token({ x: { y: 1 }, ...claimed }, fields));
    if (typeof result === "string") {
      expect(result).toMatch(/^\P{Cc}{1,600}$/u);
    } else {
      expect(result.expiresAtMillis).toBeGreaterThan(rig.issuer.nowMillis());
      expect(result.permissions?.subscribe.deny).not.toBeEmpty();
    }
  });
  await fc.assert(property, { seed, numRuns });
});

test.each(seeds(2))(
  "a claim becomes one literal token that decodes to it: seed %d",
  async (seed) => {
    using rig = await new OidcRig().load(rule);
    const property = fc.property(hostileText, async (sub) => {
      const result = await rig.logIn(rig.issuer.token({ sub, x: { y: 1 } }));
      if (typeof result === "string") {
        expect(sub === "" || !sub.isWellFormed()).toBe(true);
        return;
      }
      const [subject = ""] = result.permissions?.publish.allow ?? [];
      expect([isValidSubject(subject), isValidLiteral(subject)]).toEqual([true, true]);
      expect(subject.split(".").map(decodeURIComponent)).toEqual(["a", sub, "z"]);
    });
    await fc.assert(property, { seed, numRuns });
  },
);

test.each(seeds(2))("arbitrary key sets accept no foreign signature: seed %d", async (seed) => {
  using rig = new OidcRig();
  const foreign = rig.issuer.token({}, {}, new SigningKey("first"));
  const key = someOf("kty", "crv", "x", "y", "d", "kid", "alg", "use", "key_ops", "ext").map(
    (fields) => ({ ...rig.issuer.keys[0]?.jwk, ...fields }),
  );
  const keys = fc.oneof(fc.array(fc.oneof(key, anyValue), { maxLength: 3 }), anyValue);
  const property = fc.property(keys, async (members) => {
    rig.intercept = () => ({ status: 200, body: JSON.stringify({ keys: members }) });
    await rig.load("{}", 'jwks_url: "https://cdn.example.com/keys"');
    expect(await rig.outcome(foreign)).toMatch(/OIDC token (?:rejected|cannot be checked yet)/);
  });
  await fc.assert(property, { seed, numRuns });
});
