// Certificate rules, checked with real handshakes on both sides of a connection and with both TLS
// versions.

import { afterEach, describe, expect, test } from "bun:test";
import { createHash, X509Certificate } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { type AddressInfo, createServer as createTcpServer, connect as dialTcp } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type ConnectionOptions, connect, createServer } from "node:tls";
import { NetworkError } from "../../../../src/base/server-error.ts";
import { BunHttpClient } from "../../../../src/host/network/bun-http-client.ts";
import { BunNetwork } from "../../../../src/host/network/bun-network.ts";
import { placeholderHandlers } from "../../../../src/host/network/bun-socket.ts";
import { BunTls } from "../../../../src/host/tls/bun-tls.ts";
import { hasValidChain } from "../../../../src/host/tls/certificate-chain.ts";
import type { Socket, SocketHandlers } from "../../../../src/ports/network.ts";
import type { Handshake, TlsSettings } from "../../../../src/ports/tls.ts";
import type { TlsSession } from "../../../../src/ports/tls-session.ts";
import { SimulatedRandom } from "../../../simulation/host/simulated-random.ts";
import {
  type CertificateRequest,
  der,
  extension,
  type Issued,
  issueCertificate,
  localNames,
  objectId,
  sequence,
} from "../../../support/certificate-authority.ts";
import { seeds } from "../../../support/seeds.ts";
import { lacks } from "../../../support/system-features.ts";

type Version = "TLSv1.2" | "TLSv1.3";
type Outcome = TlsSession | NetworkError;

const network = new BunNetwork();
const root = issueCertificate({ subject: "root", isCa: true });
const ca = (request: Partial<CertificateRequest> = {}): Issued =>
  issueCertificate({ issuer: root, subject: "issuing", isCa: true, ...request });
const peer = (request: Partial<CertificateRequest> = {}): Issued =>
  issueCertificate({ issuer: root, subject: "peer", names: localNames, ...request });
const issuing = ca();
const own = peer();
const cleanups: (() => void)[] = [];

afterEach(() => {
  for (const cleanup of cleanups.splice(0)) {
    cleanup();
  }
});

function trusting(trusted: Issued): TlsSettings {
  const { certificate, key } = own;
  return { certificate, key, authorities: trusted.alone, verifiesPeer: true, minVersion: "1.2" };
}

function secure(
  socket: Socket,
  handshake: Pick<Handshake, "side" | "settings" | "serverName">,
  done: (outcome: Outcome) => void,
): SocketHandlers {
  const open = (secured: Socket, session: TlsSession): SocketHandlers => {
    secured.write(Buffer.from("hello"), 0, 5);
    cleanups.push(() => secured.terminate());
    done(session);
    return placeholderHandlers;
  };
  new BunTls().secure(socket, { ...handshake, received: null, timeoutMillis: 15_000 }, open, done);
  return placeholderHandlers;
}

/** A client with these options connects to a port that verifies certificates. */
async function accepting(settings: TlsSettings, options: ConnectionOptions) {
  const outcome = Promise.withResolvers<Outcome>();
  let plain: Socket | undefined;
  const listener = network.listen({ host: "127.0.0.1", port: 0 }, (socket) => {
    plain = socket;
    return secure(socket, { side: "server", settings, serverName: null }, outcome.resolve);
  });
  cleanups.push(() => listener.stop());
  const client = connect(listener.port, "127.0.0.1", { rejectUnauthorized: false, ...options });
  cleanups.push(() => client.destroy());
  let session: Buffer | undefined;
  client.on("session", (ticket) => {
    session = ticket;
  });
  const received = await new Promise<string>((resolve) => {
    client.on("data", (bytes) => resolve(String(bytes)));
    client.on("error", ({ message }) => resolve(message));
    client.on("close", () => resolve("closed"));
  });
  return { outcome: await outcome.promise, received, session, peerPort: plain?.remotePort };
}

/**
 * Dials a server that presents `shown`, through a relay that may change the server's first flight.
 */
async function dialling(
  settings: TlsSettings,
  shown: Issued,
  maxVersion: Version,
  { serverName = "localhost", change = (flight: Buffer): Buffer => flight } = {},
) {
  const seen = Promise.withResolvers<string>();
  const server = createServer({ cert: shown.certificate, key: shown.key, maxVersion }, (socket) => {
    socket.on("error", () => undefined).resume();
    seen.resolve("connected");
  }).on("tlsClientError", ({ message }) => seen.resolve(message));
  const relay = createTcpServer((near) => {
    const far = dialTcp((server.address() as AddressInfo).port, "127.0.0.1");
    near.on("error", () => far.end()).pipe(far);
    far
      .on("error", () => near.end())
      .once("data", (flight: Buffer) => {
        near.write(change(flight));
        far.pipe(near);
      });
  });
  for (const listener of [server, relay]) {
    await new Promise<void>((resolve) => listener.listen(0, "127.0.0.1", resolve));
    cleanups.push(() => listener.close());
  }
  const outcome = await new Promise<Outcome>((resolve) => {
    const { port } = relay.address() as AddressInfo;
    network.dial(
      { host: "127.0.0.1", port, timeoutMillis: 15_000 },
      (socket) => secure(socket, { side: "client", settings, serverName }, resolve),
      resolve,
    );
  });
  return { outcome, seen: seen.promise };
}

function errorIn(outcome: Outcome): string {
  return outcome instanceof NetworkError ? outcome.message : "accepted";
}

const any = { usages: ["any"] } as const;
const onlyExample = sequence(der(0xa0, sequence(der(0x82, Buffer.from("example.com")))));
/** A critical constraint on one name. 0xa0 permits it and 0xa1 excludes it. */
const constrained = (list: number, tag: number, name: Uint8Array | string): Issued =>
  ca({
    extensions: [
      extension("551d1e", sequence(der(list, sequence(der(tag, Buffer.from(name))))), true),
    ],
  });
const onlyLocalhost = constrained(0xa0, 0x82, "localhost");
const onlyLoopback = constrained(0xa0, 0x87, Uint8Array.of(127, 0, 0, 0, 255, 0, 0, 0));
const bundle = (first: Issued, second: Issued): Issued => ({
  ...second,
  alone: first.alone + second.alone,
});
const sending = (leaf: Issued, ...cas: Issued[]): Issued => ({
  ...leaf,
  certificate: [leaf, ...cas].map(({ alone }) => alone).join(""),
});
/** It has the root's name, and no certificate has key identifiers. BoringSSL tries either CA. */
const namesake = issueCertificate({ subject: "root", isCa: true });
const rotating = bundle(namesake, root);
const lapsed = { isCa: true, validForMillis: -60_000 } as const;
const lapsedRoot = issueCertificate({ ...lapsed, subject: "root", renews: root });
const lapsedIssuing = ca({ ...lapsed, renews: issuing });
const damaged = {
  ...root,
  alone: "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n",
};
/** 0 is the policy "any". */
const policy = (number: number): Uint8Array => objectId(number === 0 ? "551d2000" : `2a0${number}`);
const asserting = (...numbers: number[]): Uint8Array =>
  extension("551d20", sequence(...numbers.map((number) => sequence(policy(number)))));
const mapping = (from: number, to: number): Uint8Array =>
  extension("551d21", sequence(sequence(policy(from), policy(to))));
/** Requires a policy after `count` certificates, and perhaps inhibits mappings at once. */
const requiring = (count: number, inhibitsMapping = false): Uint8Array =>
  extension(
    "551d24",
    sequence(
      der(0x80, Uint8Array.of(count)),
      ...(inhibitsMapping ? [der(0x81, Uint8Array.of(0))] : []),
    ),
  );
const inhibitingAny = extension("551d36", der(0x02, Uint8Array.of(0)));
const caWith = (...extensions: Uint8Array[]): Issued => ca({ extensions });
const rsaRoot = (rsaBits: number): Issued =>
  issueCertificate({ subject: `RSA ${rsaBits}`, isCa: true, hasRsaKey: true, rsaBits });
const [weakRoot, shortestRoot] = [rsaRoot(768), rsaRoot(1024)];
const ed448Root = {
  ...root,
  alone: `-----BEGIN CERTIFICATE-----
MIIBgDCCAQCgAwIBAgIUJmbdYG0eC7y0ztX+JBAAC9y51MMwBQYDK2VxMBAxDjAM
BgNVBAMMBWVkNDQ4MB4XDTI3MDExMDA0MjcxNloXDTI3MDExMTA0MjcxNlowEDEO
MAwGA1UEAwwFZWQ0NDgwQzAFBgMrZXEDOgBbWJ8Eb0P1ioIt66X7c7INpYUmhdve
EkNkv2tvC/RFk5Sn/ib/994Mi/B99UU4A2UPuBl1Xx5MdQCjUzBRMB0GA1UdDgQW
BBT0rQ/Qc7xEqZUymn2nSzzvbK2bzzAfBgNVHSMEGDAWgBT0rQ/Qc7xEqZUymn2n
SzzvbK2bzzAPBgNVHRMBAf8EBTADAQH/MAUGAytlcQNzAGOCEfr07KthhQMgCI30
lg4Arb7WQCkEnXRiluJ8z9CaY1+IoIYpn9kYZ54QY3Ns8Wv/cDKNLBNZgN5yC87U
32sYMSYPLiG5SoymzphwoIRkKGND+g440uAcZB3WaZgTQPb9iopNV85gQ6YDnu/I
Z0kHAA==
-----END CERTIFICATE-----
`,
};
const valid: Readonly<Record<string, readonly [shown: Issued, trusted: Issued]>> = {
  "an empty subject": [peer({ subject: null }), root],
  "RSA keys of 1024 bits": [
    peer({ issuer: shortestRoot, hasRsaKey: true, rsaBits: 1024 }),
    shortestRoot,
  ],
  "a CA beside one with a weak key": [own, bundle(weakRoot, root)],
  "a CA beside one with an unsupported key": [own, bundle(ed448Root, root)],
  "only its intermediate CA trusted": [peer({ issuer: issuing }), issuing],
  'the usage "any"': [peer(any), root],
  'the usage "any" below an intermediate CA': [peer({ ...any, issuer: issuing }), root],
  'the usage "any" and an empty subject': [peer({ ...any, subject: null }), root],
  'the usage "any" and the longest path allowed': [
    peer({ ...any, issuer: ca({ subject: "below", issuer: ca({ maxPathLength: 1 }) }) }),
    root,
  ],
  "its CA's subject": [peer({ subject: "root" }), root],
  "its intermediate CA's subject": [peer({ subject: "issuing", issuer: issuing }), root],
  "an intermediate CA named like the root": [peer({ issuer: ca({ subject: "root" }) }), root],
  'a CA with the usage "any"': [peer({ issuer: ca(any) }), root],
  "the first of two CAs of one name": [peer({ issuer: namesake }), rotating],
  "the second of two CAs of one name": [own, rotating],
  "a renewed root after its predecessor": [own, bundle(lapsedRoot, root)],
  "an expired copy of its root": [sending(own, lapsedRoot), root],
  "an expired and a renewed intermediate CA": [
    sending(peer({ issuer: issuing }), lapsedIssuing, issuing),
    root,
  ],
  "a CA after a damaged entry": [own, bundle(damaged, root)],
  'the usage "any" within name constraints': [peer({ ...any, issuer: onlyLocalhost }), root],
  'the usage "any" and SHA-1': [peer({ ...any, isSignedWithSha1: true }), root],
  "an address within the CA's constraints": [peer({ issuer: onlyLoopback }), root],
  'the usage "any" and a required policy': [
    peer({ ...any, extensions: [asserting(1)], issuer: caWith(requiring(0), asserting(1)) }),
    root,
  ],
};
const invalid: Readonly<Record<string, readonly [shown: Issued, alert: string, text: string]>> = {
  expired: [peer({ validForMillis: -60_000 }), "CERTIFICATE_EXPIRED", "has expired"],
  "of an unknown CA": [
    peer({ issuer: issueCertificate({ subject: "other", isCa: true }) }),
    "UNKNOWN_CA",
    "unknown authority",
  ],
  "for another usage": [peer({ usages: ["codeSigning"] }), "BAD_CERTIFICATE", "key usage"],
};
/** Neither the usage "any" nor the issuer's subject may hide these errors. */
const hiddenErrors: Readonly<Record<string, Partial<CertificateRequest>>> = {
  expired: { validForMillis: -60_000 },
  "an unknown CA": { issuer: issueCertificate({ subject: "other", isCa: true }) },
  "a forged CA": { issuer: issueCertificate({ subject: "root", isCa: true }) },
  "an expired CA": { issuer: ca({ validForMillis: -60_000 }) },
  "an issuer that is no CA": { issuer: peer({ subject: "user" }) },
  "a CA for another usage": { issuer: ca({ usages: ["codeSigning"] }) },
  "too long a path": { issuer: ca({ subject: "below", issuer: ca({ maxPathLength: 0 }) }) },
  "an unknown critical extension": { extensions: [extension("2a0304", sequence(), true)] },
  "a name outside the CA's constraints": {
    issuer: ca({ extensions: [extension("551d1e", onlyExample)] }),
  },
};

const inexcusable: readonly (readonly [string, Issued])[] = [
  ...Object.entries(hiddenErrors).flatMap(([error, request]): [string, Issued][] => [
    [`"any" does not excuse ${error}`, peer({ ...any, ...request })],
    [
      `the CA's subject does not excuse ${error}`,
      peer({ subject: (request.issuer ?? root).subject, ...request }),
    ],
  ]),
  [
    "the CA's subject does not excuse a self-signed certificate",
    issueCertificate({ subject: "root", names: localNames }),
  ],
  ["the CA's subject does not excuse SHA-1", peer({ subject: "root", isSignedWithSha1: true })],
  [
    "the CA's subject does not excuse a missing policy",
    peer({
      subject: "strict",
      issuer: ca({
        subject: "strict",
        extensions: [extension("551d24", der(0x30, der(0x80, Uint8Array.of(0))))],
      }),
    }),
  ],
  [
    "the CA's subject does not excuse another usage",
    peer({ subject: "root", usages: ["codeSigning"] }),
  ],
];

const withName = (issuer: Issued, name: string): Issued =>
  peer({ issuer, names: ["DNS:localhost", name] });
const invalidDuringRotation: Readonly<Record<string, Issued>> = {
  ...Object.fromEntries(Object.entries(hiddenErrors).map(([error, one]) => [error, peer(one)])),
  "another usage": peer({ usages: ["codeSigning"] }),
  "SHA-1": peer({ isSignedWithSha1: true }),
  "only the expired copy of a CA": sending(peer({ issuer: issuing }), lapsedIssuing),
  "a CA that may not sign certificates": peer({
    issuer: ca({ extensions: [extension("551d0f", der(0x03, Uint8Array.of(7, 0x80)))] }),
  }),
  "a name that only ends like a permitted one": withName(onlyLocalhost, "DNS:notlocalhost"),
  "an address outside the constraints": withName(onlyLoopback, "IP:10.0.0.1"),
  "an address mask with a gap": peer({
    issuer: constrained(0xa0, 0x87, Uint8Array.of(127, 0, 0, 0, 255, 0, 255, 0)),
  }),
  "a malformed email address": withName(constrained(0xa0, 0x81, "b.test"), "email:a..b@b.test"),
  "a wildcard for an excluded host": withName(constrained(0xa1, 0x82, "a.b.test"), "DNS:*.b.test"),
  "an excluded email address": withName(constrained(0xa1, 0x81, "b.test"), "email:ann@B.test"),
  "a URI outside the constraints": withName(constrained(0xa0, 0x86, "b.test"), "URI:x://c.test/"),
  "an intermediate CA's name outside the constraints": peer({
    issuer: ca({ subject: "below", issuer: onlyLocalhost, names: ["DNS:b.test"] }),
  }),
};

function isValid({ certificate }: Issued): boolean {
  const presented = certificate.split(/^(?=-----BEGIN)/m).map((pem) => new X509Certificate(pem));
  return hasValidChain(presented, trusting(rotating), { usage: "clientAuth" });
}

test.each(Object.entries(invalidDuringRotation))(
  "the second validation does not excuse %s",
  (_, shown) => {
    expect([isValid(own), isValid(shown)]).toEqual([true, false]);
  },
);

test.each([
  ["its own", peer({ hasRsaKey: true, rsaBits: 768 })],
  ["its CA's", peer({ issuer: weakRoot })],
  ["its root's", peer({ issuer: ca({ issuer: weakRoot }) })],
])("a peer is rejected if %s RSA key has fewer than 1024 bits", async (_, shown) => {
  const settings = trusting(bundle(weakRoot, root));
  const client = await accepting(settings, { cert: shown.certificate, key: shown.key });
  const server = await dialling(settings, shown, "TLSv1.3");
  expect(errorIn(client.outcome)).toContain("RSA key of fewer than 1024 bits");
  expect(errorIn(server.outcome)).toContain("RSA key of fewer than 1024 bits");
});

/** Each list has the extensions of one certificate, from the root's successor to the peer. */
function chainOf(...levels: readonly Uint8Array[][]): Issued {
  return levels.reduce(
    (issuer, extensions, at) =>
      (at < levels.length - 1 ? ca : peer)({ subject: `level ${at}`, issuer, extensions }),
    root,
  );
}

const strict = [requiring(0), asserting(1)];
const strictForAny = [requiring(0), asserting(0)];
const withAddress = (issuer: Issued, hex: string): Issued =>
  peer({
    issuer,
    names: [],
    extensions: [extension("551d11", sequence(der(0x87, Uint8Array.fromHex(hex))))],
  });
const excludingNetwork = (hex: string): Issued => constrained(0xa1, 0x87, Uint8Array.fromHex(hex));
const mapped = "00000000000000000000ffff";
const notTen = excludingNetwork("0a000000ff000000");
const notMappedTen = excludingNetwork(`${mapped}0a000000${"ff".repeat(13)}000000`);
const withMailbox = (list: number, constraint: string, name: string): Issued =>
  withName(constrained(list, 0x81, constraint), `email:${name}`);
const nearestPairs: Readonly<Record<string, readonly [valid: Issued, invalid: Issued]>> = {
  "a required policy": [chainOf(strict, [asserting(2, 1)]), chainOf(strict, [asserting(2)])],
  "a policy that is required later": [chainOf([requiring(2)], []), chainOf([requiring(1)], [])],
  "a policy that the peer requires": [chainOf([asserting(1)], strict), chainOf([], strict)],
  "a mapped policy": [
    chainOf([...strict, mapping(1, 2)], [asserting(2)]),
    chainOf([...strict, mapping(1, 2)], [asserting(1)]),
  ],
  "an inhibited mapping": [
    chainOf(strict, [asserting(1), mapping(1, 2)], [asserting(2)]),
    chainOf([requiring(0, true), asserting(1)], [asserting(1), mapping(1, 2)], [asserting(2)]),
  ],
  'the policy "any"': [
    chainOf(strictForAny, [asserting(0)]),
    chainOf([...strictForAny, inhibitingAny], [asserting(0)]),
  ],
  'a mapping of the policy "any"': [
    chainOf([asserting(1), mapping(1, 2)], []),
    chainOf([asserting(1), mapping(1, 0)], []),
  ],
  "an address in IPv6 form": [
    withAddress(notTen, `${mapped}0b000001`),
    withAddress(notTen, `${mapped}0a000001`),
  ],
  "an exclusion in IPv6 form": [
    withAddress(notMappedTen, "0b000001"),
    withAddress(notMappedTen, "0a000001"),
  ],
  "an address with a mask": [
    withAddress(notTen, "0b000000"),
    withAddress(notTen, "0a000000ff000000"),
  ],
  "an excluded mailbox in quotes": [
    withMailbox(0xa1, '"u"@a.test', "v@a.test"),
    withMailbox(0xa1, '"u"@a.test', "u@a.test"),
  ],
  "an excluded mailbox with an escape": [
    withMailbox(0xa1, "\\u@a.test", "U@a.test"),
    withMailbox(0xa1, "\\u@a.test", "u@A.test"),
  ],
  "a permitted domain that begins with @": [
    withMailbox(0xa0, "@A.test", "u@a.test"),
    withMailbox(0xa0, "@A.test", "u@b.a.test"),
  ],
  "an excluded domain that begins with @": [
    withMailbox(0xa1, "@a.test", "u@b.test"),
    withMailbox(0xa1, "@a.test", "u@a.test"),
  ],
  "a permitted mailbox in quotes": [
    withMailbox(0xa0, "u@a.test", '"u"@a.test'),
    withMailbox(0xa0, "u@a.test", '"u@a.test"@b.test'),
  ],
};

test.each(Object.entries(nearestPairs))("the second validation understands %s", (_, pair) => {
  expect(pair.map(isValid)).toEqual([true, false]);
});

test.each(seeds(6))("a constraint of any form affects only its own names, seed %d", (seed) => {
  const random = new SimulatedRandom(seed);
  const forms = [
    [0x81, "", "email:u@"],
    [0x81, "@", "email:u@"],
    [0x81, "u+v@", "email:u+v@"],
    [0x81, ".", "email:u@sub."],
    [0x82, "", "DNS:"],
    [0x82, ".", "DNS:sub."],
    [0x86, "", "URI:spiffe://"],
  ] as const;
  const domains = ["a.test", "A.Test", "ba.test"];
  for (const [tag, constraintStart, nameStart] of forms) {
    const [listed, used] = [random.pick(domains), random.pick(domains)];
    const [constraint, name] = [constraintStart + listed, nameStart + used];
    const isCovered = listed.toLowerCase() === used.toLowerCase();
    const results = [0xa0, 0xa1].map((list) =>
      isValid(peer({ issuer: constrained(list, tag, constraint), names: [name] })),
    );
    expect([constraint, name, results]).toEqual([constraint, name, [isCovered, !isCovered]]);
  }
});

test("DNS name constraints do not apply to a client's common name", async () => {
  const { certificate: cert, key } = peer({ issuer: onlyLocalhost, subject: "ann.lee", names: [] });
  expect(errorIn((await accepting(trusting(root), { cert, key })).outcome)).toBe("accepted");
});

test("the verified chain leads through the renewed CAs", async () => {
  const { certificate: cert, key } = sending(peer({ issuer: issuing }), lapsedIssuing, issuing);
  const { outcome } = await accepting(trusting(bundle(lapsedRoot, rotating)), { cert, key });
  const chain = outcome instanceof NetworkError ? [] : outcome.verifiedChain();
  const pems = chain.slice(1).map((bytes) => new X509Certificate(bytes).toString());
  expect(pems).toEqual([issuing.alone, root.alone]);
});

function withKeyUsage(bits: number, isCritical = false, hasRsaKey = true): Issued {
  return peer({
    hasRsaKey,
    extensions: [extension("551d0f", der(0x03, Uint8Array.of(5, bits)), isCritical)],
  });
}

const enciphering = withKeyUsage(0x20);

test("only a key usage without digitalSignature gets the advice to reissue", () => {
  const all = [
    own,
    withKeyUsage(0xa0),
    enciphering,
    withKeyUsage(0x60, true),
    withKeyUsage(0x20, false, false),
  ];
  const warnings = all.map(({ certificate, key }) => {
    const examined = new BunTls().examine({ ...trusting(root), certificate, key });
    return examined.ok ? examined.value.certificate?.warning : examined.refusal;
  });
  const advice = expect.stringContaining("reissue it");
  expect(warnings).toEqual([null, null, advice, advice, advice]);
});

describe.each<Version>(["TLSv1.2", "TLSv1.3"])("%s", (maxVersion) => {
  const presenting = ({ certificate, key }: Issued) => ({ cert: certificate, key, maxVersion });

  test.each(Object.entries(valid))("a certificate with %s is accepted", async (_, row) => {
    const [shown, trusted] = row;
    const { outcome, received } = await accepting(trusting(trusted), presenting(shown));
    expect([errorIn(outcome), received]).toEqual(["accepted", "hello"]);
    const dialled = await dialling(trusting(trusted), shown, maxVersion);
    expect(errorIn(dialled.outcome)).toBe("accepted");
  });

  test.each(Object.entries(invalid))("a certificate %s gets an alert", async (_, row) => {
    const [shown, alert, text] = row;
    const { outcome, received, peerPort } = await accepting(trusting(root), presenting(shown));
    const digest = createHash("sha256").update(new X509Certificate(shown.alone).raw).digest("hex");
    expect(received).toContain(`ALERT_${alert}`);
    expect(peerPort).toBeGreaterThan(0);
    const dialled = await dialling(trusting(root), shown, maxVersion);
    for (const error of [outcome, dialled.outcome].map(errorIn)) {
      expect(error).toContain(text);
      expect(error).toEndWith(`(CN=peer SHA-256: ${digest})`);
    }
    if (maxVersion === "TLSv1.3") {
      // So the rejected server has not received this side's certificate.
      expect(await dialled.seen).not.toBe("connected");
    }
  });

  test("the error for a key usage without digitalSignature says how to reissue", async () => {
    const { outcome } = await dialling(trusting(root), enciphering, maxVersion);
    expect(errorIn(outcome)).toContain("reissue it with keyUsage=digitalSignature");
  });

  test.each(inexcusable)("%s", async (_, shown) => {
    const { outcome, received } = await accepting(trusting(root), presenting(shown));
    expect(errorIn(outcome)).toContain("failed to verify certificate");
    expect(received).toContain("ALERT_");
    const dialled = await dialling(trusting(root), shown, maxVersion);
    expect(errorIn(dialled.outcome)).toContain("failed to verify certificate");
  });

  test('"any" does not excuse a handshake that breaks after the certificate', async () => {
    // Within the signature of TLS 1.2, and within the last record of TLS 1.3.
    const change = (flight: Buffer): Buffer =>
      Buffer.from(flight.map((byte, at) => (at === flight.length - 20 ? byte ^ 1 : byte)));
    const { outcome } = await dialling(trusting(root), peer(any), maxVersion, { change });
    expect(outcome).toBeInstanceOf(NetworkError);
  });

  test("a client without a certificate gets an alert", async () => {
    const { outcome, received } = await accepting(trusting(root), { maxVersion });
    expect(errorIn(outcome)).toBe("tls: client didn't provide a certificate");
    expect(received).toMatch(/ALERT_(?:CERTIFICATE_REQUIRED|HANDSHAKE_FAILURE)/);
  });

  test("only a port that verifies no certificates offers to resume sessions", async () => {
    const open = { ...trusting(root), verifiesPeer: false };
    expect((await accepting(open, { maxVersion })).session).toBeDefined();
    const settings = trusting(root);
    const { session } = await accepting(settings, presenting(own));
    // A resumed session would get in without presenting the certificate again.
    const again = await accepting(settings, { maxVersion, session });
    expect(errorIn(again.outcome)).toBe("tls: client didn't provide a certificate");
  });

  test("a dialled server is identified by its alternative names, never by its common name", async () => {
    const errorFor = async (request: Partial<CertificateRequest>, serverName = "localhost") => {
      const shown = peer({ subject: serverName, ...request });
      return errorIn((await dialling(trusting(root), shown, maxVersion, { serverName })).outcome);
    };
    const needsSan = "needs a subject alternative name (SAN)";
    expect(await errorFor({ names: [] })).toContain(needsSan);
    expect(await errorFor({ names: ["email:ann@example.com"] })).toContain(needsSan);
    expect(await errorFor({ ...any, names: [] })).toContain(needsSan);
    expect(await errorFor({ names: ["DNS:localhost"] }, "127.0.0.1")).toContain(needsSan);
    expect(await errorFor({ names: ["DNS:a.test"] })).toContain("valid for a.test, not localhost");
    expect(await errorFor({ subject: "root", names: ["DNS:a.test"] })).toContain("valid for");
    expect(await errorFor({}, "127.0.0.1")).toBe("accepted");
    expect(await errorFor({ names: ["DNS:*.nats.test"] }, "A.nats.test")).toBe("accepted");
    expect(await errorFor({ names: ["DNS:*.nats.test"] }, "a.b.nats.test")).toContain("valid for");
    const headless = { names: ["DNS:*.nats-headless"] };
    expect(await errorFor(headless, "nats_0.nats-headless")).toBe("accepted");
    expect(await errorFor(headless, "nats-0.other")).toContain("valid for");
    expect(await errorFor({ ...headless, validForMillis: -60_000 }, "a.nats-headless")).toContain(
      "expired",
    );
    expect(await errorFor({ names: ["URI:x, DNS:localhost"] })).toContain(needsSan);
  });
});

test("the verified chain includes the intermediate CAs that the client sent", async () => {
  const { certificate: cert, key } = peer({ issuer: issuing });
  const { outcome } = await accepting(trusting(root), { cert, key });
  const chain = outcome instanceof NetworkError ? [] : outcome.verifiedChain();
  const subjects = chain.map((bytes) => new X509Certificate(bytes).subject);
  expect(subjects).toEqual(["CN=peer", "CN=issuing", "CN=root"]);
});

test("a subject cannot forge a log line", async () => {
  const { certificate: cert, key } = peer({ subject: "a\n[ERR] b", validForMillis: -60_000 });
  const { outcome } = await accepting(trusting(root), { cert, key });
  expect(errorIn(outcome)).toContain("(CN=a\\x0a[ERR] b SHA-256");
});

test.each(["", damaged.alone, root.key])(
  "a CA file without a usable certificate is an error",
  (authorities) => {
    expect(new BunTls().examine({ ...trusting(root), authorities }).ok).toBe(false);
  },
);

test("HTTPS requests accept an intermediate CA and an empty subject, but no common name", async () => {
  const get = async (request: Partial<CertificateRequest>): Promise<string> => {
    const { certificate: cert, key } = peer({ issuer: issuing, ...request });
    const fetch = (): Response => new Response("here");
    await using stub = Bun.serve({ hostname: "127.0.0.1", port: 0, tls: { cert, key }, fetch });
    const options = { timeoutMillis: 15_000, maxBytes: 100, tls: trusting(issuing) };
    return await new BunHttpClient().get(`https://localhost:${stub.port}/`, options).then(
      ({ body }) => body,
      ({ message }) => message,
    );
  };
  expect(await get({ subject: null })).toBe("here");
  expect(await get({ subject: "localhost", names: [] })).toContain("(SAN)");
});

test.skipIf(lacks("SSL_CERT_FILE"))("without a CA file, the system's CAs are trusted", async () => {
  const source = join(import.meta.dir, "../../../../src/host/tls/trusted-authorities.ts");
  const script = `console.log((await import(${JSON.stringify(source)})).trustedPem({ authorities: null }))`;
  const directory = mkdtempSync(join(tmpdir(), "midge-ca-"));
  cleanups.push(() => rmSync(directory, { recursive: true }));
  await Bun.write(`${directory}/ca.pem`, root.alone);
  const env = { SSL_CERT_FILE: `${directory}/ca.pem`, SSL_CERT_DIR: directory };
  const { stdout } = Bun.spawn([process.execPath, "-e", script], { env });
  expect(await stdout.text()).toContain(root.alone.trim());
});
