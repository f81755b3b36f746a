import { describe, expect, test } from "bun:test";
import type { TlsSession } from "../../../src/ports/tls-session.ts";
import type { UpgradeRequest } from "../../../src/ports/websocket.ts";
import {
  cookieValues,
  type UpgradeRules,
  validateUpgrade,
} from "../../../src/websocket/upgrade.ts";
import { plainSession } from "../broker/played-security.ts";

const right: Readonly<Record<string, string>> = {
  host: "nats.example:8080",
  upgrade: "websocket",
  connection: "Upgrade",
  "sec-websocket-key": "dGhlIHNhbXBsZSBub25jZQ==",
  "sec-websocket-version": "13",
};

const open: UpgradeRules = {
  sameOrigin: false,
  allowedOrigins: [],
  jwtCookie: null,
  userCookie: null,
  passwordCookie: null,
  tokenCookie: null,
};

interface Asked {
  readonly method?: string;
  readonly path?: string;
  readonly tls?: TlsSession;
  readonly headers?: Readonly<Record<string, string | null>>;
}

function request({ method = "GET", path = "/", tls, headers = {} }: Asked): UpgradeRequest {
  const all = new Map<string, string | null>(Object.entries({ ...right, ...headers }));
  return {
    method,
    path,
    remoteAddress: "127.0.0.1",
    remotePort: 40_000,
    tls: tls ?? null,
    header: (name) => all.get(name.toLowerCase()) ?? null,
  };
}

/** "accepted", or status and reason. */
function verdictOn(asked: Asked, rules: UpgradeRules = open): string {
  const verdict = validateUpgrade(request(asked), rules);
  return verdict.kind === "refused" ? `${verdict.status} ${verdict.reason}` : verdict.kind;
}

describe("the handshake", () => {
  const rows: readonly (readonly [string, Asked, string])[] = [
    ["as browsers send it", {}, "accepted"],
    ["on any path", { path: "/any/where" }, "accepted"],
    ["with tokens among others", { headers: { upgrade: "h2c, WebSocket" } }, "accepted"],
    ["that keeps alive too", { headers: { connection: "keep-alive, upgrade" } }, "accepted"],
    ["by POST", { method: "POST" }, "405 request method must be GET"],
    ["without host", { headers: { host: null } }, "400 'Host' missing in request"],
    ["without upgrade", { headers: { upgrade: null } }, "400 invalid value for header 'Upgrade'"],
    ["to HTTP 2", { headers: { upgrade: "h2c" } }, "400 invalid value for header 'Upgrade'"],
    [
      "of a connection that stays",
      { headers: { connection: "keep-alive" } },
      "400 invalid value for header 'Connection'",
    ],
    ["without key", { headers: { "sec-websocket-key": null } }, "400 key missing"],
    ["with a short key", { headers: { "sec-websocket-key": "YWJj" } }, "400 invalid websocket key"],
    [
      "with a key that is not base64",
      { headers: { "sec-websocket-key": "????????????????????????" } },
      "400 invalid websocket key",
    ],
    ["of an old version", { headers: { "sec-websocket-version": "8" } }, "400 invalid version"],
    ["without version", { headers: { "sec-websocket-version": null } }, "400 invalid version"],
    ["for a leafnode", { path: "/leafnode" }, "accepted"],
    ["for a leafnode below", { path: "/a/leafnode" }, "accepted"],
    ["for MQTT", { path: "/mqtt" }, "404 mqtt websocket endpoint not enabled"],
  ];
  test.each(rows)("%s", (_, asked, verdict) => {
    expect(verdictOn(asked)).toBe(verdict);
  });
});

describe("origins", () => {
  const from = (origin: string, name = "origin"): Asked => ({ headers: { [name]: origin } });

  test("are checked only if a rule is configured", () => {
    expect(verdictOn(from("http://evil.example"))).toBe("accepted");
  });

  const same = { ...open, sameOrigin: true };
  const sameRows: readonly (readonly [string, string])[] = [
    ["http://nats.example:8080", "accepted"],
    ["HTTP://NATS.example:8080", "accepted"],
    ["https://nats.example:8080", "403 origin not allowed: not same origin"],
    ["http://nats.example", "403 origin not allowed: not same origin"],
    ["http://other.example:8080", "403 origin not allowed: not same origin"],
    ["null", '403 origin not allowed: parse "null": invalid URI for request'],
  ];
  test.each(sameRows)("with same_origin: %s", (origin, verdict) => {
    expect(verdictOn(from(origin), same)).toBe(verdict);
    expect(verdictOn(from(origin, "sec-websocket-origin"), same)).toBe(verdict);
  });

  test("on a TLS connection must be https too", () => {
    const tls = plainSession;
    expect(verdictOn({ ...from("https://nats.example:8080"), tls }, same)).toBe("accepted");
    expect(verdictOn({ ...from("http://nats.example:8080"), tls }, same)).toStartWith("403");
  });

  test("without a port use the scheme's default port", () => {
    const asked = { headers: { host: "nats.example", origin: "http://nats.example:80" } };
    expect(verdictOn(asked, same)).toBe("accepted");
  });

  const listed = { ...open, allowedOrigins: ["http://a.example", "https://b.example:99"] };
  const listRows: readonly (readonly [string, string])[] = [
    ["http://a.example", "accepted"],
    ["http://a.example:80", "accepted"],
    ["https://b.example:99", "accepted"],
    ["https://a.example", "403 origin not allowed: not in the allowed list"],
    ["http://a.example:8080", "403 origin not allowed: not in the allowed list"],
    ["https://b.example", "403 origin not allowed: not in the allowed list"],
    ["http://nats.example:8080", "403 origin not allowed: not in the allowed list"],
  ];
  test.each(listRows)("with allowed_origins: %s", (origin, verdict) => {
    expect(verdictOn(from(origin), listed)).toBe(verdict);
  });

  test("both rules must be met", () => {
    const both = { ...listed, sameOrigin: true };
    expect(verdictOn(from("http://a.example"), both)).toStartWith("403");
    expect(verdictOn(from("http://nats.example:8080"), both)).toStartWith("403");
    const asked = { headers: { host: "a.example", origin: "http://a.example" } };
    expect(verdictOn(asked, both)).toBe("accepted");
  });

  test("are not checked for a request without one, which is not from a web page", () => {
    expect(verdictOn({}, same)).toBe("accepted");
    expect(verdictOn({}, listed)).toBe("accepted");
  });
});

describe("cookies", () => {
  const rules: UpgradeRules = {
    ...open,
    jwtCookie: "j",
    userCookie: "u",
    passwordCookie: "p",
    tokenCookie: "t",
  };

  test("provide credentials under the configured names", () => {
    const verdict = validateUpgrade(
      request({ headers: { cookie: 'theme=dark; u=ann; p="secret"; t=tok=en; j=eyJ.x.y' } }),
      rules,
    );
    expect(verdict).toMatchObject({
      credentials: { jwt: "eyJ.x.y", user: "ann", password: "secret", token: "tok=en" },
    });
  });

  test("are ignored if no name is configured or none are sent", () => {
    const nothing = { jwt: "", user: "", password: "", token: "" };
    const cookie = "u=ann; p=secret; null=x";
    expect(validateUpgrade(request({ headers: { cookie } }), open)).toMatchObject({
      credentials: nothing,
    });
    expect(validateUpgrade(request({}), rules)).toMatchObject({ credentials: nothing });
  });

  test("with the same name: the last one wins", () => {
    expect(cookieValues("a=1; b=2; a=3").get("a")).toBe("3");
  });

  test("without a value or a name are skipped", () => {
    expect([...cookieValues("; =x; lonely; a=; b = c ;")]).toEqual([
      ["a", ""],
      ["b ", " c"],
    ]);
  });
});

describe("other client details in the request", () => {
  const forwarded = (address: string): unknown => {
    const verdict = validateUpgrade(request({ headers: { "x-forwarded-for": address } }), open);
    return verdict.kind === "accepted" ? verdict.forwardedAddress : verdict;
  };

  test("a proxy can forward one client address", () => {
    expect(forwarded("10.1.2.3")).toBe("10.1.2.3");
    expect(forwarded("fe80::1")).toBe("fe80::1");
    expect(forwarded("::ffff:10.1.2.3")).toBe("::ffff:10.1.2.3");
  });

  test("anything other than a single address is ignored", () => {
    for (const text of ["", "10.1.2.3, 10.4.5.6", "ann", "10.1.2.3:80", "1.2.3", "999.1.2.3"]) {
      expect(forwarded(text), text).toBe("");
    }
  });

  test("browsers are recognized by their user agent", () => {
    const isBrowser = (agent: string): unknown => {
      const verdict = validateUpgrade(request({ headers: { "user-agent": agent } }), open);
      return verdict.kind === "accepted" && verdict.isBrowser;
    };
    expect(isBrowser("Mozilla/5.0 (X11; Linux x86_64)")).toBe(true);
    expect(isBrowser("Bun/1.4.5")).toBe(false);
  });
});

test.each([
  ["/", "mqtt", true, "mqtt"],
  ["/mqtt", "other, mqttv3.1", true, "mqttv3.1"],
  ["/mqtt", "mqttv3.1, mqtt", true, "mqtt"],
  ["/mqtt", "other", true, null],
  ["/", "other", false, null],
  ["/leafnode", "mqtt", false, null],
])("a request for %s that offers %s is MQTT: %p", (path, offered, isMqtt, subprotocol) => {
  const asked = request({ path, headers: { "sec-websocket-protocol": offered } });
  expect(validateUpgrade(asked, open, true)).toMatchObject({ isMqtt, subprotocol });
});
