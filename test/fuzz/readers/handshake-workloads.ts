// Workloads for the readers that come before the NATS protocol: certificates in real TLS
// handshakes, and websocket upgrade requests.

import { userOfCertificate } from "../../../src/auth/certificate-user.ts";
import { subjectText } from "../../../src/formats/distinguished-name.ts";
import { BunNetwork } from "../../../src/host/network/bun-network.ts";
import { placeholderHandlers } from "../../../src/host/network/bun-socket.ts";
import { HeadReader } from "../../../src/host/network/bun-websocket.ts";
import { BunTls } from "../../../src/host/tls/bun-tls.ts";
import type { Socket, SocketHandlers } from "../../../src/ports/network.ts";
import type { Handshake, TlsSettings } from "../../../src/ports/tls.ts";
import type { TlsSession } from "../../../src/ports/tls-session.ts";
import { validateUpgrade } from "../../../src/websocket/upgrade.ts";
import {
  type CertificateRequest,
  der,
  extension,
  issueCertificate,
  localNames,
  objectId,
  sequence,
} from "../../support/certificate-authority.ts";
import type { World } from "./world.ts";

/** CN, O, OU, DC, emailAddress, and one that has no name. */
const attributeIds = [
  "550403",
  "55040a",
  "55040b",
  "0992268993f22c640119",
  "2a864886f70d010901",
  "2a03",
];
/** The string types of ASN.1, and some that are not strings. */
const valueTags = [0x0c, 0x0c, 0x0c, 0x13, 0x14, 0x16, 0x1e, 0x1c, 0x02, 0x03, 0x30];
/**
 * Alternative names, key usage, extended key usage, name constraints, policies, and an unknown one.
 */
const extensionIds = ["551d11", "551d0f", "551d25", "551d1e", "551d20", "2a03"];
const users = new Map(["CN=a,O=b", "a"].map((name) => [name, { name }]));

function unusualRequest({ random, mutator }: World): CertificateRequest {
  const some = <T>(max: number, make: () => T): T[] =>
    Array.from({ length: random.below(max + 1) }, make);
  const text = (): string => mutator.word().slice(0, 1200);
  const attribute = (): Uint8Array =>
    sequence(objectId(random.pick(attributeIds)), der(random.pick(valueTags), Buffer.from(text())));
  const otherName = der(random.pick([0xa0, 0xa4, 0x87, 0x88]), random.bytes(random.below(20)));
  const value = random.isOne(2) ? sequence(otherName) : random.bytes(random.below(20));
  return {
    subject: sequence(...some(3, () => der(0x31, attribute(), ...some(1, attribute)))),
    names: [
      ...(random.isOne(4) ? [] : localNames),
      ...some(2, () => `${random.pick(["DNS", "email", "URI"])}:${text()}`),
    ],
    usages: random.isOne(2) ? [] : [random.pick(["any", "any", "codeSigning"] as const)],
    extensions: random.isOne(3)
      ? [extension(random.pick(extensionIds), value, random.isOne(2))]
      : [],
    validForMillis: random.isOne(6) ? -60_000 : 3_600_000,
  };
}

/** Does with a session what the server does. */
function inspect({ peerCertificate, verifiedChain }: TlsSession): void {
  verifiedChain();
  if (peerCertificate !== null) {
    subjectText(peerCertificate.subject);
    userOfCertificate(peerCertificate, users);
  }
}

/** Both sides present the certificate and verify it. Returns the sessions and error messages. */
async function startTls(settings: TlsSettings): Promise<readonly string[]> {
  const network = new BunNetwork();
  const sockets: Socket[] = [];
  const side = (name: Handshake["side"]) => {
    const { promise, resolve, reject } = Promise.withResolvers<string>();
    const open = (socket: Socket, session: TlsSession): SocketHandlers => {
      sockets.push(socket);
      Promise.try(() => inspect(session)).then(() => resolve("accepted"), reject);
      return placeholderHandlers;
    };
    const serverName = name === "client" ? "localhost" : null;
    const handshake = { side: name, settings, serverName, received: null, timeoutMillis: 15_000 };
    const accept = (socket: Socket): SocketHandlers => {
      new BunTls().secure(socket, handshake, open, ({ message }) => resolve(message));
      return placeholderHandlers;
    };
    return { promise, accept, reject };
  };
  const [server, client] = [side("server"), side("client")];
  using listener = network.listen({ host: "127.0.0.1", port: 0 }, server.accept);
  const address = { host: "127.0.0.1", port: listener.port, timeoutMillis: 15_000 };
  network.dial(address, client.accept, client.reject);
  try {
    return await Promise.all([server.promise, client.promise]);
  } finally {
    for (const socket of sockets) {
      socket.terminate();
    }
  }
}

export async function certificateWorkload(world: World): Promise<void> {
  const root = issueCertificate({ subject: "root", isCa: true });
  const outcomes: string[] = [];
  for (let round = 0; round < 100; round++) {
    const { certificate, key } = issueCertificate({ ...unusualRequest(world), issuer: root });
    world.mutator.latest = certificate;
    const settings: TlsSettings = {
      certificate,
      key,
      authorities: root.certificate,
      verifiesPeer: !world.random.isOne(4),
      minVersion: "1.2",
    };
    if (new BunTls().examine(settings).ok) {
      outcomes.push(...(await startTls(settings)));
    }
  }
  const contained = outcomes.find((text) => /TypeError|\p{Cc}/u.test(text));
  if (contained !== undefined || !outcomes.includes("accepted")) {
    throw new Error(contained ?? "no certificate was accepted");
  }
}

export function websocketWorkload({ random, mutator }: World): Promise<void> {
  const valid = {
    Host: "localhost:80",
    Upgrade: "websocket",
    Connection: "Upgrade",
    "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ==",
    "Sec-WebSocket-Version": "13",
    Origin: "http://localhost:80",
    Cookie: 'jwt="a"; user=b',
    "X-Forwarded-For": "::1",
  };
  const cookies = { jwtCookie: "jwt", userCookie: "user", passwordCookie: null, tokenCookie: null };
  const rules = { sameOrigin: true, allowedOrigins: ["http://localhost"], ...cookies };
  for (let round = 0; round < 300; round++) {
    const [name, value] = random.pick(Object.entries(valid));
    const changed = value.slice(0, random.below(value.length)) + mutator.word();
    const lines = Object.entries({ ...valid, [name]: changed }).map((line) => line.join(": "));
    const text = `GET /${random.isOne(4) ? mutator.word() : ""} HTTP/1.1\r\n${lines.join("\r\n")}`;
    const head = new HeadReader().take(Buffer.from(`${text}\r\n\r\n`));
    if (typeof head === "object" && head !== null) {
      const header = (wanted: string): string | null => head.headers.get(wanted) ?? null;
      validateUpgrade({ ...head, header, remoteAddress: "", remotePort: 1, tls: null }, rules);
    }
  }
  return Promise.resolve();
}
