import { describe, expect, test } from "bun:test";
import { Authenticator } from "../../../src/auth/authenticator.ts";
import { loadOptionsFromText } from "../../../src/config/load.ts";
import { openListeners } from "../../../src/server/open-listeners.ts";
import { Simulation } from "../../simulation/host/simulation.ts";
import { commandResult } from "../../support/run-command.ts";
import { TestOperator } from "../../support/tokens.ts";
import { fileName, memoryPorts } from "../config/loading.ts";

const hash = `"$2b$04$${"a".repeat(53)}"`;
const local = 'listen: "127.0.0.1:4222"\n';
const secured = `authorization { user: app, password: ${hash} }\n`;
const mqtt = 'jetstream { store_dir: "/js" }\nmqtt { listen: "0.0.0.0:1883" }\n';
const websocket = "websocket { host: 0.0.0.0, port: 8080, no_tls: true }\n";
const users = `accounts { A { users: [{ user: a, password: ${hash} }] } }\n`;
const host = new Simulation(1).machine("10.0.0.1").begin();

function check(text: string): ReturnType<typeof commandResult> {
  const ports = memoryPorts({ [fileName]: text });
  return commandResult(host, ["config", "check", "--strict", fileName], { ports });
}

describe("config check --strict", () => {
  test.each([
    ["port: 4222", 'any client that can reach port 4222 has full access to account "$G"'],
    [`accounts { $SYS { users: [{ user: s, password: ${hash} }] } }`, "port 4222 has full access"],
    [
      `${users}no_auth_user: a`,
      'port 4222 can use account "A" as "a", the user for logins without',
    ],
    ["accounts { A { users: [{ user: a }] } }", 'as "a", which has no password'],
    [local + mqtt, "any MQTT client that can reach port 1883 has full access"],
    [local + websocket, "any WebSocket client that can reach port 8080 has full access"],
    [
      `${users}websocket { port: 8080, no_tls: true, no_auth_user: a }`,
      'port 8080 can use account "A"',
    ],
    [
      `${users}http_gateway { no_auth_user: a }`,
      'any HTTP client that can reach port 8080 can use account "A"',
    ],
    [`${local}${users}http_gateway { listen: "0.0.0.0:8080", no_auth_user: a }`, "any HTTP client"],
    [
      `${local}leafnodes { listen: "0.0.0.0:7422" }`,
      "any leaf node that can reach port 7422 has full access",
    ],
    [
      `${local}leafnodes { listen: "127.0.0.1:7422" }
       websocket { port: 8080, no_tls: true, authorization { token: ${hash} } }`,
      "any leaf node that can reach port 8080",
    ],
    [`${secured}cluster { name: c, port: 6222 }`, "port 6222 can join the cluster"],
    [`${secured}gateway { name: c, port: 7222 }`, "port 7222 can join the supercluster"],
  ])("fails for %j", async (config, warning) => {
    const { text, code } = await check(config);
    expect(text).toContain(warning);
    expect(text).toEndWith("no errors, 1 warning\n");
    expect(code).toBe(1);
  });

  test.each([
    local,
    `${local}leafnodes { port: 7422 }`,
    `${secured}${mqtt}${websocket}leafnodes { port: 7422 }`,
    users + mqtt + websocket,
    `${users}http_gateway { listen: 8080 }`,
    `${local}${users}http_gateway { no_auth_user: a }`,
    `${local}http_gateway { listen: "0.0.0.0:8080" }`,
    `${local}leafnodes { port: 7422, authorization { user: l, password: ${hash} } }`,
    `${local}gateway { name: c, port: 7222, authorization { user: g, password: ${hash} } }`,
  ])("passes %j", async (config) => {
    expect(await check(config)).toEqual({ text: `${fileName}: no errors, no warnings\n`, code: 0 });
  });

  test("locates the warning at the listener", async () => {
    expect((await check(local + websocket)).text).toStartWith(`${fileName}:2:1: warning: `);
  });

  test("fails in operator mode only if a default sentinel admits everyone", async () => {
    const operator = new TestOperator();
    const account = operator.account("shop");
    const config = operator.config({ [account.id]: account.token() });
    expect((await check(config)).code).toBe(0);
    const bearer = new TextDecoder().decode(account.credentials({ bearer_token: true }));
    const open = await check(`${config}\ndefault_sentinel: "${bearer.split("\n")[1]}"`);
    expect(open.text).toContain(`port 4222 can use account "${account.id}"`);
  });
});

test("a required client certificate closes a listener, unless plaintext is allowed too", () => {
  const openOf = (text: string): readonly string[] => {
    const { options } = loadOptionsFromText(text, fileName, memoryPorts({}));
    const authenticator = new Authenticator(options, host.crypto);
    return Array.from(openListeners(options, authenticator, host.crypto), ({ keys }) => keys);
  };
  const tls = (more: string): string => `tls { cert_file: c, key_file: k, ${more} }`;
  expect(openOf(tls("verify: true"))).toEqual([]);
  expect(openOf(tls("verify: false"))).toHaveLength(1);
  expect(openOf(`${tls("verify: true")}, allow_non_tls: true`)).toHaveLength(1);
  expect(openOf(`${tls("verify: true")}\n${mqtt}`)).toEqual(["mqtt"]);
  expect(openOf(`${tls("verify: true")}\nhttp_gateway { listen: 8080 }`)).toEqual([]);
  expect(openOf(`${tls("verify: false")}\nhttp_gateway { listen: 8080 }`)).toContain(
    "http_gateway",
  );
  expect(openOf(`${local}cluster { name: c, port: 6222, ${tls("")} }`)).toEqual([]);
});
