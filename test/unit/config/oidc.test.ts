import { expect, test } from "bun:test";
import { changesBetween } from "../../../src/config/diff/changes.ts";
import { checkConfig } from "../../../src/config/report/check.ts";
import { TestOperator } from "../../support/tokens.ts";
import { optionsOf } from "../auth/oidc/oidc-rig.ts";
import { fileName, memoryPorts } from "./loading.ts";

const oidc = (settings: string): string =>
  `oidc: [{ issuer: "https://h", audience: nats, rules: [{}]\n${settings} }]`;
const rule = (settings: string): string => oidc(`rules: [{ ${settings} }]`);

function findings(config: string, severity: string): string {
  const { remarks } = checkConfig({ config: fileName }, memoryPorts({ [fileName]: config }));
  return JSON.stringify(remarks.filter((remark) => remark.severity === severity));
}

test.each([
  ['requires \\"issuer', "oidc: [{ audience: nats, rules: [{}] }]"],
  ['requires \\"audience', oidc("audience: []")],
  ['requires \\"rules', oidc("rules: []")],
  ["only on loopback", oidc('issuer: "http://login.example.com"')],
  ["only on loopback", oidc('jwks_url: "http://127.0.0.1.example.com/keys"')],
  ["must not contain a user", oidc('jwks_url: "https://a:b@h/keys"')],
  ["is not an https:// URL", oidc("issuer: shop")],
  ["cannot be combined", oidc('jwks_url: "https://h/keys", jwks_file: keys.json')],
  ["is listed twice", oidc('}, { issuer: "https://h", audience: [x, nats], rules: [{}]')],
  ["not found in configured accounts", rule("account: SHOP")],
  ["unknown field", rule("mach: { groups: ops }")],
  ["a block of claims", rule("match: ops")],
  ["requires a value", rule("match: { groups: [] }")],
  ["requires a value", rule("match: { realm_access: {} }")],
  ["malformed placeholder", rule('permissions: { publish: "a.{{sub}" }')],
  ["malformed placeholder", rule('permissions: { subscribe: "a.{{sub }}" }')],
  ["malformed placeholder", rule('permissions: { publish: { deny: "a.{{name()}}" } }')],
  ["two placeholders in one token", rule('permissions: { publish: "a.{{x.y}}-{{z}}" }')],
  ["malformed placeholder", rule('buckets: { b: "{{sub}.>" }')],
  ["malformed placeholder", rule('mqtt_client_id: "{{sub}"')],
  ["not the name of a stream", rule('streams: { "*": "a.>" }')],
  ["cannot set", rule('streams: { S: "a.>" }, permissions: { confined: false }')],
  ["not supported in operator mode", `${new TestOperator().config({})}\n${oidc("")}`],
])("config check reports an error in the oidc block: %s", (error, config) => {
  expect(findings(config, "error")).toContain(error);
});

test.each(["localhost:8080", "127.0.0.2", "[::1]:1"])("plain HTTP is allowed for %s", (host) => {
  expect(findings(oidc(`issuer: "http://${host}/realms/shop"`), "error")).toBe("[]");
});

test("an account that only a rule uses is not reported as unusable", () => {
  const config = `accounts { A {} }\n${rule("account: A")}`;
  expect(findings(config, "warning")).not.toContain("cannot be used");
});

const limited = "rate_limit { messages: 1 }";
const leafPort = "leafnodes { listen: 127.0.0.1:7422 }";
const defaultDenial = 'authorization { default_permissions { publish { deny: "a.{{sub}}" } } }';

test.each([
  ["rule 2 is never used", oidc("rules: [{}, { match: { a: b } }]")],
  ["is matched literally", rule('permissions: { publish: { deny: "a.{{sub}}>" } }')],
  ["claims are replaced only in a rule's own", `${rule("")}\n${defaultDenial}`],
])("config check warns about a rule: %s", (warning, config) => {
  expect(findings(config, "warning")).toContain(warning);
});

test.each([
  oidc("rules: [{ match: { a: b } }, {}]"),
  `${rule('permissions: { publish: "a.{{x.y}}.>", confined: true }')}\n${defaultDenial}`,
  rule(limited),
  `${rule("rate_limit: unlimited")}\n${leafPort}`,
  `${rule(`${limited}, allowed_connection_types: [WEBSOCKET]`)}\n${leafPort}`,
  `${rule(limited)}\nleafnodes { port: 7422, authorization { user: a, password: b } }`,
])("config check does not warn about the rules of %j", (config) => {
  expect(findings(config, "error")).toBe("[]");
  expect(findings(config, "warning")).not.toContain("oidc rule");
});

test("a reload notices changed rules, and changed default permissions that a rule uses", () => {
  const textsAfter = (config: string): unknown =>
    changesBetween(optionsOf(oidc("")), optionsOf(config)).changes.map(({ text }) => text);
  expect(textsAfter(oidc(""))).toEqual([]);
  expect(textsAfter(rule("match: { a: b }"))).toEqual(["Reloaded: oidc"]);
  const defaults = "authorization { default_permissions { publish: a } }";
  expect(textsAfter(`${oidc("")}\n${defaults}`)).toEqual(["Reloaded: oidc"]);
});

test("config check warns that leaf nodes escape an inherited rate limit", () => {
  const warning = "rate limits do not apply to leaf nodes";
  const ownUsers = leafPort.replace("}", ", authorization { user: leaf, password: s3cret } }");
  expect(findings(`${limited}\n${leafPort}`, "warning")).toContain(warning);
  expect(findings(`accounts { A { ${limited} } }\n${leafPort}`, "warning")).toContain(warning);
  expect(findings(`${limited}\n${ownUsers}`, "warning")).not.toContain(warning);
  expect(findings(`${rule(limited)}\n${leafPort}`, "warning")).not.toContain(warning);
});

test.each(["token_cookie", "pass_cookie", "jwt_cookie"])(
  "config check warns about a %s that every origin may use",
  (key) => {
    const warnings = (more: string): string =>
      findings(
        `${oidc("")}\nwebsocket { port: 8080, no_tls: true, ${key}: login\n${more} }`,
        "warning",
      );
    expect(warnings("")).toContain("set allowed_origins");
    expect(warnings('allowed_origins: ["https://shop.example"]')).not.toContain("allowed_origins");
    expect(warnings("same_origin: true")).not.toContain("allowed_origins");
  },
);

test.each([
  ["a rule", (permissions: string) => rule(`permissions: { ${permissions} }`)],
  [
    "a user",
    (permissions: string) =>
      `authorization { default_permissions: { ${permissions} }, users: [{ user: a, password: b }] }`,
  ],
])("config check warns about %s with restricted publishes and no confined setting", (_, config) => {
  const settings = [
    "publish: a",
    "allow_responses: true",
    "subscribe: a",
    "publish: a, confined: true",
    "publish: a, confined: false",
  ];
  const warned = settings.filter((one) =>
    findings(config(one), "warning").includes("forbidden subjects"),
  );
  expect(warned).toEqual(settings.slice(0, 2));
});

test.each([
  ["{{key(claim)}}", 'permissions: { publish: "$KV.b.{{sub}}.>" }'],
  ["despite the grant", 'buckets: { b: "{{sub}}.>" }, permissions: { publish: "$JS.API.>" }'],
])("config check warns about a rule for a bucket: %s", (warning, settings) => {
  expect(findings(rule(settings), "warning")).toContain(warning);
});
