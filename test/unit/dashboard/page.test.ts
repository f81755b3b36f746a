import { describe, expect, test } from "bun:test";
import { DashboardPage, prefersHtml } from "../../../src/dashboard/page.ts";
import { BunCompression } from "../../../src/host/bun-host.ts";
import { BunCrypto } from "../../../src/host/crypto/bun-crypto.ts";

const built =
  '<html data-root="{{root}}"><style>a{}</style><script type="module">run()</script></html>';

function asked(header: string): { readonly header: () => string } {
  return { header: () => header };
}

describe("which requests get the dashboard", () => {
  test.each([
    ["text/html,application/xhtml+xml,application/xml;q=0.9,image/avif,*/*;q=0.8", true],
    ["text/html", true],
    ["text/html;q=0.9, */*;q=0.1", true],
    ["", false],
    ["*/*", false],
    ["text/*", false],
    ["application/json, text/html;q=0.5", false],
    ["application/json, text/plain, */*", false],
    ["text/html;q=0", false],
  ])("accept: %s", (accept, isBrowser) => {
    expect(prefersHtml(accept)).toBe(isBrowser);
  });
});

describe("the page", () => {
  const page = new DashboardPage(built, './a"b/', new BunCrypto(), new BunCompression());

  test("includes the path to the endpoints, and allows its own script and style by their hashes", () => {
    const { body, headers } = page.answer(asked(""));
    const text = new TextDecoder().decode(body as Uint8Array);
    expect(text).toStartWith('<html data-root="./a&quot;b/">');
    const digest = (of: string): string =>
      new Bun.CryptoHasher("sha256").update(of).digest("base64");
    const policy = headers?.["Content-Security-Policy"];
    expect(policy).toContain(`script-src 'sha256-${digest("run()")}';`);
    expect(policy).toContain(`style-src 'sha256-${digest("a{}")}';`);
    expect(policy).toContain("default-src 'none'");
    expect(policy).not.toContain("unsafe");
  });

  test.each([
    ["gzip, deflate, br", true],
    ["br, gzip;q=0.5", true],
    ["gzip;q=0", false],
    ["identity", false],
  ])("accept-encoding: %s", (encoding, isCompressed) => {
    const { body, headers } = page.answer(asked(encoding));
    expect(headers?.["Content-Encoding"]).toBe(isCompressed ? "gzip" : (undefined as never));
    const bytes = new Uint8Array(body as Uint8Array);
    const plain = isCompressed ? Bun.gunzipSync(bytes) : bytes;
    expect(new TextDecoder().decode(plain)).toContain("run()");
  });
});
