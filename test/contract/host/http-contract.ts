// Defines the tests that every host's HTTP server must pass. Requests are sent over the same host's
// network.

import { expect, test } from "bun:test";
import { NetworkError } from "../../../src/base/server-error.ts";
import type { Http, HttpRequest } from "../../../src/ports/http.ts";
import type { Network } from "../../../src/ports/network.ts";
import { get } from "../../simulation/host/simulated-http.ts";

const anyPort = { host: "127.0.0.1", port: 0, tls: null };
const answer = { status: 503, contentType: "text/plain", body: "not yet" };

export function httpContract(name: string, http: Http, network: Network): void {
  test(`${name}: a request is parsed into its parts and answered`, async () => {
    const asked: HttpRequest[] = [];
    const headers: string[] = [];
    using listener = http.serve(anyPort, (request) => {
      asked.push(request);
      headers.push(request.header("host"), request.header("accept-language"));
      return { ...answer, body: ["not ", "yet"] };
    });
    const page = await get(network, listener, "/a%20page?acc=%41&x");
    expect(page).toEqual({ status: 503, body: "not yet" });
    expect(asked).toEqual([
      {
        method: "GET",
        path: "/a page",
        query: "acc=%41&x",
        remoteAddress: "127.0.0.1",
        header: expect.any(Function),
        body: expect.any(Function),
      },
    ]);
    expect(headers).toEqual([expect.stringContaining("127.0.0.1"), ""]);
  });

  test(`${name}: a port in use is refused, and a released one is not`, async () => {
    const first = http.serve(anyPort, () => answer);
    const { port } = first;
    expect(() => http.serve({ ...anyPort, port }, () => answer)).toThrow(NetworkError);
    first[Symbol.dispose]();
    expect(await get(network, { ...anyPort, port }, "/")).toBeNull();
  });
}
