// Tests many concurrent TLS handshakes, and a peer that requests renegotiation.

import { expect, test } from "bun:test";
import { connect, type TLSSocket } from "node:tls";
import { authority } from "../contract/host/certificates.ts";
import { certificateFiles as files, serverFiles } from "../support/certificate-files.ts";
import { foundNode, node } from "../support/find-node.ts";
import { ServerProcess } from "../support/server-process.ts";

const crowd = 1000;

/** A client that has completed the handshake. */
class Greeted implements Disposable {
  readonly #socket: TLSSocket;

  private constructor(socket: TLSSocket) {
    this.#socket = socket;
  }

  static async open(port: number): Promise<Greeted> {
    const socket = connect({ port, host: "localhost", ca: authority });
    const greeted = new Greeted(socket);
    await greeted.#next("INFO ");
    return greeted;
  }

  async ask(): Promise<void> {
    this.#socket.write('CONNECT {"verbose":false}\r\nPING\r\n');
    await this.#next("PONG");
  }

  #next(beginning: string): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#socket.once("error", reject);
    this.#socket.once("data", (bytes: Buffer) => {
      const text = bytes.toString();
      if (text.startsWith(beginning)) {
        resolve();
      } else {
        reject(new Error(text));
      }
    });
    return promise;
  }

  [Symbol.dispose](): void {
    this.#socket.destroy();
  }
}

test("a thousand handshakes at once all succeed, and connected clients are served meanwhile", async () => {
  const config = `tls { ${serverFiles}, timeout: 60, handshake_first: true }`;
  await using server = await ServerProcess.start({ files, config, fileLimit: 4096 });
  using before = await Greeted.open(server.port);
  const all = Promise.all(Array.from({ length: crowd }, () => Greeted.open(server.port)));
  await before.ask();
  for (const one of await all) {
    one[Symbol.dispose]();
  }
  expect(server.log()).not.toContain("handshake error");
}, 60_000);

const renegotiation = `
  const tls = require("node:tls");
  const options = { port: Number(process.argv[1]), host: "localhost", maxVersion: "TLSv1.2", rejectUnauthorized: false };
  const socket = tls.connect(options, () => {
    socket.renegotiate({}, (error) => end(error ? "refused" : "done"));
  });
  const end = (word) => { console.log(word); process.exit(0); };
  socket.on("error", () => end("refused"));
  socket.on("close", () => end("closed"));
`;

test.skipIf(foundNode === null)(
  "TLS renegotiation is rejected without affecting other clients",
  async () => {
    const config = `tls { ${serverFiles}, handshake_first: true }`;
    await using server = await ServerProcess.start({ files, config });
    using bystander = await Greeted.open(server.port);
    const asking = Bun.spawn([node, "-e", renegotiation, String(server.port)], { stdout: "pipe" });
    expect(await new Response(asking.stdout).text()).toMatch(/^(refused|closed)\n$/);
    await bystander.ask();
  },
);
