// Implements plain HTTP over the simulated network. Each connection carries one request without a
// body, which is answered immediately.

import { NetworkError } from "../../../src/base/server-error.ts";
import type {
  Http,
  HttpAddress,
  HttpListener,
  HttpReply,
  HttpRequest,
  HttpResponse,
} from "../../../src/ports/http.ts";
import type { Network, SocketHandlers } from "../../../src/ports/network.ts";

const encoder = new TextEncoder();
const decoder = new TextDecoder();
const requestPattern: RegExp = /^([A-Z]+) ([^ ?]*)\??(\S*) HTTP\/1\.1\r\n(?:.*\r\n)*?\r\n/;

export class SimulatedHttp implements Http {
  readonly #network: Network;

  constructor(network: Network) {
    this.#network = network;
  }

  serveWeb(): never {
    throw new NetworkError("ENOTSUP", "simulated machines cannot stream HTTP");
  }

  serve(address: HttpAddress, answer: (request: HttpRequest) => HttpReply): HttpListener {
    if (address.tls !== null) {
      throw new NetworkError("ENOTSUP", "simulated machines have no TLS");
    }
    const listener = this.#network.listen(address, (socket) => {
      let text = "";
      let unsent: Uint8Array | null = null;
      const send = (): void => {
        if (unsent !== null) {
          unsent = unsent.subarray(Math.max(0, socket.write(unsent, 0, unsent.length)));
          if (unsent.length === 0) {
            socket.end();
          }
        }
      };
      return {
        data: (chunk) => {
          text += decoder.decode(chunk);
          const found = requestPattern.exec(text);
          if (found !== null) {
            const [, method = "", path = "", query = ""] = found;
            const { remoteAddress } = socket;
            const headers = headersOf(text);
            const answered = answer({
              method,
              path: decodeURIComponent(path),
              query,
              remoteAddress,
              header: (name) => headers.get(name) ?? "",
              body: () => Promise.resolve(new Uint8Array()),
            });
            const respond = (response: Awaited<HttpReply>): void => {
              unsent = encoder.encode(textOf(response));
              send();
            };
            if (answered instanceof Promise) {
              void answered.then(respond);
            } else {
              respond(answered);
            }
          }
        },
        drain: send,
        close: () => undefined,
      };
    });
    return {
      host: listener.host,
      port: listener.port,
      renewTls: () => {
        throw new Error("simulated machines have no TLS");
      },
      [Symbol.dispose]: () => listener.stop(),
    };
  }
}

/** Sends a GET request and returns the response, or null if there is none. */
export function get(
  network: Network,
  address: { readonly host: string; readonly port: number },
  target: string,
): Promise<{ readonly status: number; readonly body: string } | null> {
  const { promise, resolve } = Promise.withResolvers<Awaited<ReturnType<typeof get>>>();
  let text = "";
  network.dial(
    { ...address, timeoutMillis: 5000 },
    (socket): SocketHandlers => {
      const bytes = encoder.encode(
        `GET ${target} HTTP/1.1\r\nHost: ${address.host}\r\nConnection: close\r\n\r\n`,
      );
      socket.write(bytes, 0, bytes.length);
      return {
        data: (chunk) => {
          text += decoder.decode(chunk);
        },
        drain: () => undefined,
        close: () => {
          const status = /^HTTP\/1\.1 (\d+)/.exec(text)?.[1];
          const body = text.slice(text.indexOf("\r\n\r\n") + 4);
          resolve(status === undefined ? null : { status: Number(status), body });
        },
      };
    },
    () => resolve(null),
  );
  return promise;
}

function headersOf(request: string): ReadonlyMap<string, string> {
  const lines = request.slice(0, request.indexOf("\r\n\r\n")).split("\r\n").slice(1);
  return new Map(
    lines.map((line) => {
      const [name = "", ...value] = line.split(":");
      return [name.toLowerCase(), value.join(":").trim()] as const;
    }),
  );
}

function textOf({ status, contentType, headers, body }: HttpResponse): string {
  const lines = Object.entries({ "content-type": contentType, ...headers });
  const block = lines.map(([name, value]) => `${name}: ${value}\r\n`).join("");
  return `HTTP/1.1 ${status}\r\n${block}\r\n${bodyText(body)}`;
}

function bodyText(body: HttpResponse["body"]): string {
  if (body instanceof Uint8Array) {
    return decoder.decode(body);
  }
  return typeof body === "string" ? body : [...body].join("");
}
