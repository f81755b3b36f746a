// Tests the choice of a proxy as a pure function, and its use with two mocks on loopback.

import { expect, test } from "bun:test";
import { proxyFor } from "../../../../src/host/network/proxy-rules.ts";

const proxy = "http://proxy.test:3128";
const both = Object.fromEntries(["http_proxy", "https_proxy"].map((name) => [name, proxy]));

test.each([
  "localhost",
  "LOCALHOST:8222",
  "127.0.0.1",
  "127.8.9.1:9000",
  "[::1]:80",
  "[::ffff:127.0.0.1]",
  "169.254.169.254",
  "169.254.170.2",
  "[fd00:ec2::254]",
  "[fd00:ec2::23]",
])("a request to %s uses no proxy", (host) => {
  expect(proxyFor(new URL(`http://${host}/`), both)).toBeNull();
  expect(proxyFor(new URL(`https://${host}/`), both)).toBeNull();
});

test.each([
  ["", "http://127.0.0.1.example.test", false],
  ["", "http://10.0.0.1", false],
  ["a.test, *", "http://10.0.0.1", true],
  ["Example.test", "http://example.test", true],
  ["a.test example.test", "http://s3.example.test", true],
  ["example.test", "http://myexample.test", false],
  [".example.test", "http://example.test", false],
  ["*.example.test", "http://s3.example.test", true],
  ["example.test:443", "https://example.test", true],
  ["example.test:443", "http://example.test", false],
  ["küche.test", "http://s3.küche.test", true],
  ["10.0.0.0/8", "http://10.1.2.3:9000", true],
  ["10.0.0.0/8", "http://11.1.2.3", false],
  ["10.1.2.3:9000", "http://10.1.2.3:9001", false],
  ["2.3", "http://10.1.2.3", false],
  ["fd01::/16", "http://[fd01::7]", true],
  ["fd01::7", "http://[fd01:0::7]", true],
  ["[fd01::7]:81", "http://[fd01::7]:81", true],
  [",:80,[,/", "http://example.test", false],
])("no_proxy=%s exempts %s: %p", (list, url, isExempt) => {
  expect(proxyFor(new URL(url), { ...both, no_proxy: list })).toBe(isExempt ? null : proxy);
});

test.each([
  ["http_proxy=a HTTP_PROXY=b:81", "http", "http://b:81"],
  ["http_proxy=a HTTP_PROXY=", "http", "http://a"],
  ["http_proxy=a", "https", null],
  ['http_proxy=""', "http", null],
  ["HTTPS_PROXY=https://u:p@a all_proxy=b", "https", "https://u:p@a"],
  ["HTTPS_PROXY=a all_proxy=b", "http", "http://b"],
  ["ALL_PROXY=socks5://a", "http", null],
])("%s sends %s requests to %p", (settings, scheme, expected) => {
  const environment = Object.fromEntries(settings.split(" ").map((one) => one.split("=")));
  expect(proxyFor(new URL(`${scheme}://example.test`), environment)).toBe(expected);
});

test("the HTTP client applies the rules to each redirect, and follows only HTTP", async () => {
  const serve = (fetch: (request: Request) => Response): Bun.Server<undefined> =>
    Bun.serve({ hostname: "127.0.0.1", port: 0, fetch });
  const targets: Record<string, string> = {
    "/start": "http://accounts.test/",
    "/file": import.meta.url,
    "/loop": "/loop",
  };
  await using local = serve(({ url }) => {
    const target = targets[new URL(url).pathname];
    return target === undefined ? new Response("direct") : Response.redirect(target);
  });
  const proxied: (string | null)[] = [];
  await using mock = serve(({ headers }) => {
    proxied.push(headers.get("host"));
    return Response.redirect(`${local.url}end`);
  });
  const program = `
    import { BunHttpClient } from "../../../../src/host/network/bun-http-client.ts";
    for (const path of ["start", "file", "loop"]) {
      const options = { timeoutMillis: 60000, maxBytes: 100, tls: null };
      const response = new BunHttpClient().get("${local.url}" + path, options);
      console.log(await response.then(({ body }) => body, ({ message }) => message));
    }`;
  const others = Object.entries(process.env).filter(([name]) => !/_proxy$/i.test(name));
  const env = { ...Object.fromEntries(others), http_proxy: mock.url.href };
  const child = Bun.spawn([process.execPath, "-e", program], { cwd: import.meta.dir, env });
  expect(await child.stdout.text()).toBe(
    "direct\nthe redirect target is not an HTTP URL\nstopped after 20 redirects\n",
  );
  expect(proxied).toEqual(["accounts.test"]);
});
