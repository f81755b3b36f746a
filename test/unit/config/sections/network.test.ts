import { describe, expect, test } from "bun:test";
import { splitHostPort } from "../../../../src/config/sections/listen.ts";
import { errorOf, optionsOf } from "../loading.ts";

const trusted = "UCK4NPLMAKMTFWFEYR64ACOXPRTXYQJQTG7QSMX37ULIFWQBNZLWISXL";

test("proxies are trusted by their public keys", () => {
  const proxies = `[{ key: ${trusted} }, { public_key: ${trusted} }]`;
  expect(optionsOf(`proxies { trusted: ${proxies} }`).trustedProxies).toEqual([trusted, trusted]);
  const wrong = 't.conf:1:22: "key" takes a public nkey (U...), got a string';
  expect(errorOf("proxies { trusted: [{ key: x }] }")).toBe(wrong);
  expect(errorOf("proxies { trusted: [{ kye: x }] }")).toContain('unknown field "kye"');
});

describe("where to listen", () => {
  const clients: readonly (readonly [string, string, number])[] = [
    ["debug: false", "0.0.0.0", 4222],
    ["port: 4333", "0.0.0.0", 4333],
    ["port: -1", "0.0.0.0", 0],
    ["port: 0", "0.0.0.0", 4222],
    ["host: localhost", "localhost", 4222],
    ["net: 127.0.0.1, port: 1", "127.0.0.1", 1],
    ["listen: 4333", "0.0.0.0", 4333],
    ["listen: 127.0.0.1:4333", "127.0.0.1", 4333],
    ["listen: localhost:-1", "localhost", 0],
    ['listen: "[::1]:4333"', "::1", 4333],
    ['listen: ":4333"', "0.0.0.0", 4333],
  ];
  test.each(clients)("%j is %s and %d for clients", (text, host, port) => {
    expect(optionsOf(text).client).toEqual({ host, port });
  });

  const monitors: readonly (readonly [string, unknown])[] = [
    ["port: 1", null],
    ["http: 8222", { host: "0.0.0.0", port: 8222 }],
    ["http_port: 8222, host: 127.0.0.1", { host: "127.0.0.1", port: 8222 }],
    ["monitor_port: 8222", { host: "0.0.0.0", port: 8222 }],
    ["http: 127.0.0.1:-1", { host: "127.0.0.1", port: 0 }],
    ["http_port: 0", null],
  ];
  test.each(monitors)("%j is %j for monitoring", (text, http) => {
    expect(optionsOf(text).http as unknown).toEqual(http);
  });

  test("monitoring follows the client host only when it has none of its own", () => {
    expect(optionsOf("http: 8222").httpFollowsClientHost).toBe(true);
    expect(optionsOf("http: 0.0.0.0:8222").httpFollowsClientHost).toBe(false);
  });

  const faults: readonly (readonly [string, string])[] = [
    ["listen: foo", '"listen" takes a port, or "host:port", got "foo"'],
    ['listen: "::1:99"', '"listen" takes a port, or "host:port", got "::1:99"'],
    ["listen: a:b", '"listen" takes a port, or "host:port", got "a:b"'],
    ["listen: true", '"listen" takes a port, or "host:port", got true'],
    ['port: "a"', '"port" takes a port from 0 to 65535, or -1 for a random free port, got "a"'],
  ];
  test.each(faults)("%j is refused", (text, reason) => {
    expect(errorOf(text)).toBe(`t.conf:1:0: ${reason}`);
  });

  test("host and port are split at the last colon, and a host with colons needs brackets", () => {
    expect(splitHostPort("a:1")).toEqual({ host: "a", port: "1" });
    expect(splitHostPort("[::1]:1")).toEqual({ host: "::1", port: "1" });
    expect(splitHostPort("a")).toBeNull();
    expect(splitHostPort("[::1]")).toBeNull();
  });

  test("files and the advertised address are read, and an empty string means unset", () => {
    const options = optionsOf(
      'pid_file: p, ports_file_dir: d, client_advertise: "h:1", http_base_path: /x, proxy_protocol: true',
    );
    expect(options.pidFile).toBe("p");
    expect(options.portsFileDir).toBe("d");
    expect(options.clientAdvertise).toBe("h:1");
    expect(options.httpBasePath).toBe("/x");
    expect(options.proxyProtocol).toBe(true);
    expect(optionsOf('pidfile: ""').pidFile).toBeNull();
  });
});
