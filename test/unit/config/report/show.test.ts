import { expect, test } from "bun:test";
import type { Flags } from "../../../../src/config/flags.ts";
import { formatConfig } from "../../../../src/config/report/show.ts";
import { TestOperator } from "../../../support/tokens.ts";
import { fileName, memoryPorts } from "../loading.ts";

function shown(text: string, flags: Flags = {}): ReadonlyMap<string, string> {
  const files = {
    [fileName]: text,
    "users.conf": "accounts { A { users: [{ user: a, password: geheim }] } }",
  };
  const ports = memoryPorts(files, { PING: "30s", SECRET: "geheim" });
  const values = formatConfig({ config: fileName, ...flags }, ports);
  return new Map(values.map(({ key, value, from }) => [key, `${value} # ${from}`]));
}

test("every value is shown with its source", () => {
  const values = shown("ping_interval: $PING\nport: 4333\ninclude users.conf\nmax_pending: 2MB", {
    port: 4555,
    jetStream: true,
  });
  expect(values.get("port")).toBe("4555 # flag -port, overrides t.conf:2");
  expect(values.get("ping_interval")).toBe("30s # t.conf:1, environment PING");
  expect(values.get("max_pending")).toBe("2097152 # t.conf:4");
  expect(values.get("max_payload")).toBe("1048576 # default");
  expect(values.get("accounts.A.users[0].user")).toBe("a # users.conf:1");
  expect(values.get("-jetstream")).toBe("true # command line");
});

test("nothing secret is shown", () => {
  const text = `PW: geheim
include users.conf
jetstream { key: $SECRET, prev_key: $PW }
cluster { name: c, port: 6222, authorization { user: r, password: geheim }, routes: ["nats://r:geheim@b:6222"] }
server_name: s
leafnodes { remotes: [{ url: "nats://l:geheim@h:7422", account: A }] }`;
  const values = shown(text, { token: "geheim" });
  expect([...values].join("\n")).not.toContain("geheim");
  expect(values.get("cluster.routes")).toBe("[nats://b:6222] # t.conf:4");
  expect(values.get("accounts.A.users[0].password")).toBe("[hidden] # users.conf:1");
});

test("an invalid configuration is rejected", () => {
  expect(() => shown("max_payload: 100MB")).toThrow("cannot be higher than max_pending");
  expect(() => shown("prot: 1")).toThrow("unknown field");
});

test.each([
  ["resolver: URL(http://ops:geheim@h/jwt/)", "URL(http://h/jwt/)"],
  ['resolver: "url( https://ops:ge@heim@h/jwt/ )"', "url( https://h/jwt/ )"],
  ["resolver: URL(http://geheim@h/)", "URL(http://h/)"],
])("the login in a resolver URL is not shown: %s", (line, expected) => {
  const values = shown(`operator: ${new TestOperator().token()}\n${line}`);
  expect(values.get("resolver")).toBe(`${expected} # t.conf:2`);
});

test("no URL in a list given by a flag shows its password", () => {
  const routes = "nats://r:geheim@a:6222,nats://r:geheim@b:6222";
  const values = shown("", { clusterListen: "nats://r:geheim@c:6222", routes });
  expect(values.get("-routes")).toBe("nats://a:6222,nats://b:6222 # command line");
  expect([...values].join("\n")).not.toContain("geheim");
});

test("an error about a value does not repeat the password in it", () => {
  expect(() => shown('resolver: "http://ops:geheim@h/jwt"')).toThrow('got "http://h/jwt"');
});
