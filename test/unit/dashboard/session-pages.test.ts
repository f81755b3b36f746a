import { describe, expect, test } from "bun:test";
import { crossSiteRefusal, openRefusal } from "../../../src/dashboard/session/session-pages.ts";

type Headers = Readonly<Record<string, string>>;

function from(headers: Headers, remoteAddress = "127.0.0.1"): Parameters<typeof openRefusal>[0] {
  return { remoteAddress, header: (name) => headers[name] ?? "" };
}

describe("which requests may perform actions", () => {
  const json = { "content-type": "application/json", host: "box:8222" };

  test.each<[string, Headers, boolean]>([
    ["a tool", json, true],
    ["the own page", { ...json, origin: "http://box:8222", "sec-fetch-site": "same-origin" }, true],
    [
      "the own page behind a proxy",
      {
        ...json,
        host: "inside",
        "x-forwarded-host": "nats.example",
        origin: "https://nats.example",
      },
      true,
    ],
    ["another page", { ...json, origin: "http://elsewhere" }, false],
    ["a page whose host ends alike", { ...json, origin: "http://evil-box:8222" }, false],
    ["another port", { ...json, origin: "http://box:3000" }, false],
    ["a sandboxed page", { ...json, origin: "null" }, false],
    ["a form", { ...json, "content-type": "application/x-www-form-urlencoded" }, false],
  ])("%s", (_, headers, isAllowed) => {
    expect(crossSiteRefusal(from(headers)) === null).toBe(isAllowed);
  });
});

describe("which requests are allowed without credentials", () => {
  test.each<[string, string, string, Headers, boolean]>([
    ["loopback", "127.0.0.1", "127.0.0.1", { host: "127.0.0.1:8222" }, true],
    ["a name of this machine", "0.0.0.0", "127.0.0.1", { host: "localhost:8222" }, true],
    ["IPv6", "::1", "::1", { host: "[::1]:8222" }, true],
    ["from outside, as clients can", "0.0.0.0", "192.0.2.7", { host: "192.0.2.1:8222" }, true],
    [
      "from outside, as clients cannot",
      "127.0.0.1",
      "192.0.2.7",
      { host: "192.0.2.1:8222" },
      false,
    ],
    ["through a proxy", "0.0.0.0", "127.0.0.1", { host: "localhost", forwarded: "for=x" }, false],
    ["by a name that anybody can register", "0.0.0.0", "127.0.0.1", { host: "a.example" }, false],
  ])("%s", (_, clientHost, remoteAddress, headers, isAllowed) => {
    expect(openRefusal(from(headers, remoteAddress), clientHost) === null).toBe(isAllowed);
  });
});
