import { describe, expect, test } from "bun:test";
import type { HttpClientResponse } from "../../../../src/ports/http-client.ts";
import { SigningKey } from "../../../support/oidc-issuer.ts";
import { OidcRig } from "./oidc-rig.ts";

const minuteMillis = 60_000;
const down = (): Promise<never> => Promise.reject(new Error("ECONNREFUSED"));
const json = (value: unknown): HttpClientResponse => ({ status: 200, body: JSON.stringify(value) });
const redirect = (location: string): HttpClientResponse => ({ status: 302, body: "", location });

describe("the keys", () => {
  test("are found by discovery, and cached", async () => {
    using rig = new OidcRig();
    rig.issuer.url = "https://login.example.com/";
    await rig.load();
    expect([await rig.outcome(), await rig.outcome()]).toEqual(["accepted", "accepted"]);
    expect(rig.issuer.requests).toEqual([
      "https://login.example.com/.well-known/openid-configuration",
      "https://login.example.com/keys",
    ]);
  });

  test("come from jwks_url without discovery, through a redirect", async () => {
    using rig = await new OidcRig().load("{}", 'jwks_url: "https://cdn.example.com/moved"');
    expect(await rig.outcome()).toBe("accepted");
    expect(rig.issuer.requests).toEqual([
      "https://cdn.example.com/moved",
      "https://cdn.example.com/keys",
    ]);
  });

  test("come from jwks_file, which is read again for a new key and on a reload", async () => {
    using rig = new OidcRig();
    const publish = (key: SigningKey): string => {
      rig.issuer.keys = [key];
      rig.host.disk.writeText("/keys.json", rig.issuer.jwks);
      return rig.issuer.token();
    };
    publish(new SigningKey("1"));
    await rig.load("{}", 'jwks_file: "/keys.json"');
    const second = publish(new SigningKey("2"));
    expect(await rig.outcome(second)).toBe("accepted");
    publish(new SigningKey("3"));
    await rig.load("{}", 'jwks_file: "/keys.json"');
    expect(await rig.outcome(second)).toContain("unknown key");
    expect(rig.issuer.requests).toEqual([]);
  });

  test("follow rotations at once, also if the key ID stays the same", async () => {
    using rig = await new OidcRig().load();
    for (const id of ["a", "b", "c", "c", "d"]) {
      rig.issuer.keys = [new SigningKey(id)];
      expect(await rig.outcome()).toBe("accepted");
    }
  });

  test("are fetched again if a rotation happens during a refresh", async () => {
    using rig = await new OidcRig().load("{}", 'jwks_url: "https://cdn.example.com/keys"');
    const outdated = { status: 200, body: rig.issuer.jwks };
    const slow = Promise.withResolvers<HttpClientResponse>();
    rig.intercept = () => slow.promise;
    await rig.pass(5 * minuteMillis);
    rig.intercept = () => null;
    const old = rig.issuer.token();
    rig.issuer.keys = [new SigningKey("new")];
    const waiting = rig.outcome();
    expect(await rig.outcome(old)).toBe("accepted");
    slow.resolve(outdated);
    expect(await waiting).toBe("accepted");
  });

  test("stop being accepted within five minutes of their withdrawal", async () => {
    using rig = await new OidcRig().load();
    const old = rig.issuer.token();
    rig.issuer.keys = [new SigningKey("new")];
    await rig.pass(5 * minuteMillis);
    expect(await rig.outcome(old)).toContain("unknown key");
  });

  test("of a removed issuer are no longer fetched", async () => {
    using rig = await new OidcRig().load();
    await rig.loadConfig("");
    await rig.pass(60 * minuteMillis);
    expect(rig.issuer.requests).toHaveLength(2);
  });
});

test("a flood of unknown key IDs causes one fetch per five seconds, and delays a rotation no longer", async () => {
  using rig = await new OidcRig().load();
  rig.issuer.requests.length = 0;
  for (let second = 0; second < 20; second++) {
    const tokens = Array.from({ length: 10 }, (_, n) =>
      rig.issuer.token({}, { kid: `${second}-${n}` }),
    );
    for (const outcome of await Promise.all(tokens.map((token) => rig.outcome(token)))) {
      expect(outcome).toContain("unknown key");
    }
    expect(await rig.outcome()).toBe("accepted");
    await rig.pass(1000);
  }
  expect(rig.issuer.requests).toHaveLength(2 + 3);
  rig.issuer.keys = [new SigningKey("new")];
  expect(await rig.outcome()).toBe("accepted");
});

test("of many simultaneous logins, only a few are verified at once", async () => {
  using rig = await new OidcRig().load();
  const token = rig.issuer.token();
  const outcomes = await Promise.all(Array.from({ length: 300 }, () => rig.outcome(token)));
  expect(new Set(outcomes)).toEqual(new Set(["accepted"]));
  expect(rig.checks.most).toBe(16);
});

describe("an outage of the provider", () => {
  test("at startup is logged once, and ends without a login", async () => {
    using rig = new OidcRig();
    rig.intercept = down;
    await rig.load();
    expect(await rig.outcome()).toMatch(/the issuer's keys are unavailable: .*ECONNREFUSED/);
    for (let minute = 0; minute < 10; minute++) {
      await rig.pass(minuteMillis);
    }
    expect(rig.host.log.complaints).toEqual([
      expect.stringContaining("its tokens cannot be checked"),
    ]);
    rig.intercept = () => null;
    await rig.pass(30_000);
    expect(rig.issuer.requests).toHaveLength(2);
    expect(await rig.outcome()).toBe("accepted");
  });

  test.each([
    ["refuses connections", down],
    ["returns errors", () => ({ status: 503, body: "" })],
    ["returns a web page", () => ({ status: 200, body: "<html>" })],
    ["never responds", () => new Promise<never>(() => undefined)],
  ])("that %s leaves the cached keys in use, also after a reload", async (_, respond) => {
    using rig = await new OidcRig().load();
    rig.intercept = respond;
    await rig.pass(24 * 60 * minuteMillis);
    await rig.load("{ permissions: { publish: a } }");
    expect(await rig.outcome()).toBe("accepted");
  });
});

describe("after a restart", () => {
  const cached = 'cache_dir: "/keys"';

  async function restarted(change: (rig: OidcRig) => unknown): Promise<OidcRig> {
    const rig = await new OidcRig().load("{}", cached);
    await rig.loadConfig("");
    await change(rig);
    rig.intercept = down;
    return await rig.load("{}", cached);
  }

  test("during an outage, the keys in cache_dir are used", async () => {
    using rig = await restarted(() => undefined);
    expect(await rig.outcome()).toBe("accepted");
    expect(await rig.outcome(rig.issuer.token({}, {}, new SigningKey("first")))).toContain(
      "rejected",
    );
    expect(await rig.outcome(rig.issuer.token({}, {}, new SigningKey("new")))).toContain(
      "cannot be checked yet",
    );
  });

  test.each<[string, (rig: OidcRig) => unknown]>([
    ["seven days old", (rig) => rig.pass(8 * 24 * 60 * minuteMillis)],
    ["damaged", ({ host: { disk } }) => disk.writeText(`/keys/${disk.list("/keys")[0]}`, "{")],
  ])("saved keys are ignored if they are %s", async (reason, change) => {
    using rig = await restarted(change);
    expect(await rig.outcome()).toContain("cannot be checked yet");
    expect(rig.host.log.complaints).toContainEqual(expect.stringContaining(reason));
  });

  test("a saved key that the provider has withdrawn is never accepted", async () => {
    using rig = await new OidcRig().load("{}", cached);
    const old = rig.issuer.token();
    await rig.loadConfig("");
    rig.issuer.keys = [new SigningKey("new")];
    const slow = Promise.withResolvers<null>();
    rig.intercept = (url) => slow.promise.then(() => rig.issuer.respond(url));
    await rig.load("{}", cached);
    const waiting = rig.outcome(old);
    slow.resolve(null);
    expect(await waiting).toContain("rejected: it names an unknown key");
  });

  test("the keys of another issuer are not used", async () => {
    using rig = await restarted((before) => {
      before.issuer.url = "https://other.example";
    });
    expect(await rig.outcome()).toContain("cannot be checked yet");
  });
});

test("a cache_dir that cannot be written is logged once, and logins work", async () => {
  using rig = new OidcRig();
  rig.host.disk.writeText("/file", "");
  await rig.load("{}", 'cache_dir: "/file/keys"');
  await rig.pass(5 * minuteMillis);
  expect(await rig.outcome()).toBe("accepted");
  expect(rig.host.log.complaints).toEqual([expect.stringContaining("Cannot save the OIDC keys")]);
});

test("a login stops waiting for a provider that does not respond", async () => {
  using rig = new OidcRig();
  rig.intercept = () => new Promise<never>(() => undefined);
  await rig.load();
  const waiting = rig.outcome();
  await rig.pass(11_000);
  expect(await waiting).toContain("cannot be checked yet");
});

test.each([
  [["sign", "verify"], "accepted"],
  [["verify", "encrypt", "wrapKey"], "accepted"],
  [["encrypt"], "unknown key"],
])("a key with the key_ops %j gives: %s", async (operations, outcome) => {
  using rig = new OidcRig();
  rig.intercept = () => json({ keys: [{ ...rig.issuer.keys[0]?.jwk, key_ops: operations }] });
  await rig.load("{}", 'jwks_url: "https://cdn.example.com/keys"');
  expect(await rig.outcome()).toContain(outcome);
});

const unusedMembers = ["alg", "d", "dp", "dq", "k", "key_ops", "oth", "p", "q", "qi", "use", "x5c"];

test.each([[null], [""], [[]]])("members of a key that are %j are ignored", async (empty) => {
  const outcomeWith = async (members: object): Promise<string> => {
    using rig = new OidcRig();
    const unused = Object.fromEntries(unusedMembers.map((name) => [name, empty]));
    rig.intercept = () => json({ keys: [{ ...rig.issuer.keys[0]?.jwk, ...unused, ...members }] });
    await rig.load("{}", 'jwks_url: "https://cdn.example.com/keys"');
    return await rig.outcome();
  };
  expect(await outcomeWith({})).toBe("accepted");
  for (const encrypting of [{ use: "enc" }, { key_ops: ["encrypt"] }, { alg: "ECDH-ES" }]) {
    expect(await outcomeWith(encrypting)).toContain("unknown key");
  }
});

test("a token that expires while it waits for the keys is rejected", async () => {
  using rig = new OidcRig();
  const slow = Promise.withResolvers<HttpClientResponse>();
  rig.intercept = () => slow.promise;
  await rig.load("{}", 'jwks_url: "https://cdn.example.com/keys"');
  const waiting = rig.outcome(rig.issuer.token({ exp: rig.issuer.nowMillis() / 1000 + 5 }));
  await rig.pass(6000);
  slow.resolve({ status: 200, body: rig.issuer.jwks });
  expect(await waiting).toContain("it expired");
});

const issuer = "https://login.example.com/realms/shop";

test.each([
  ['is for the issuer "https://other.example"', json({ issuer: "https://other.example" })],
  ["has no valid jwks_uri", json({ issuer })],
  ["must use HTTPS", json({ issuer, jwks_uri: "http://login.example.com/keys" })],
  ["must use HTTPS", json({ issuer, jwks_uri: "http://127.0.0.1/keys" })],
  ["is not an https:// URL", json({ issuer, jwks_uri: "file:///keys" })],
  ["must use HTTPS", redirect("http://login.example.com/keys")],
  ["more than 3 redirects", redirect("openid-configuration")],
  ["is not a discovery document", json([])],
])("a discovery response is not followed: %s", async (reason, response) => {
  using rig = new OidcRig();
  rig.intercept = (url) => (url.endsWith("configuration") ? response : null);
  await rig.load();
  expect(await rig.outcome()).toContain(reason);
  expect(rig.issuer.requests).toEqual([]);
});

test("a provider on loopback cannot redirect to plain HTTP elsewhere", async () => {
  using rig = new OidcRig();
  rig.intercept = (url) => (url.includes("[::1]") ? redirect("http://cdn.example.com/keys") : null);
  await rig.load("{}", 'jwks_url: "http://[::1]:1/keys"');
  expect(await rig.outcome()).toContain("plain HTTP is allowed only on loopback");
  expect(rig.issuer.requests).toEqual([]);
});
