// Implements the OCSP port with PKI.js. This file is imported only when a configuration enables
// `ocsp_peer`.

import { createHash, X509Certificate } from "node:crypto";
import { fromBER, Integer } from "asn1js";
import {
  BasicOCSPResponse,
  CertID,
  Certificate,
  getCrypto,
  OCSPRequest,
  OCSPResponse,
  Request,
  type SingleResponse,
} from "pkijs";
import { accepted, type Result, refused } from "../../base/result.ts";
import { messageOf } from "../../base/server-error.ts";
import { standardText } from "../../formats/distinguished-name.ts";
import type {
  ChainLink,
  Ocsp,
  OcspAssertion,
  OcspCertificate,
  OcspError,
  OcspStatus,
} from "../../ports/ocsp.ts";
import { BunHttpClient } from "../network/bun-http-client.ts";
import { isCurrent } from "./chain-rules.ts";

/** The size of an OCSP response. One that includes its signer's chain has a few kilobytes. */
const maxOcspResponseBytes = 64 * 1024;
/** The CAs whose parsed certificates are kept for OCSP checks. The oldest is evicted first. */
const maxParsedIssuers = 64;
const basicResponseId = "1.3.6.1.5.5.7.48.1.1";
const ocspSigningId = "1.3.6.1.5.5.7.3.9";
const versionTag = 0xa0;
const responderPrefix = "OCSP - URI:";
/** Indexed by the tag of a CertStatus. */
const statuses: readonly OcspStatus[] = ["good", "revoked", "unknown"];

export class BunOcsp implements Ocsp {
  readonly #http: BunHttpClient = new BunHttpClient();
  /** By fingerprint. Parsing a certificate costs more than a TLS handshake. */
  readonly #issuers: Map<string, Issuer> = new Map();

  describe(der: Uint8Array): OcspCertificate {
    const { subject, issuer, infoAccess, ca } = new X509Certificate(der);
    const responders = linesOf(infoAccess)
      .filter((line) => line.startsWith(responderPrefix))
      .map((line) => line.slice(responderPrefix.length))
      // node:crypto quotes a URL that contains a comma or another special character.
      .map((url) => (url.startsWith('"') ? String(JSON.parse(url)) : url))
      .filter((url) => /^https?:/i.test(url));
    return {
      der,
      fingerprint: createHash("sha256").update(der).digest("base64"),
      subject: standardText(linesOf(subject)),
      issuer: standardText(linesOf(issuer)),
      isCa: ca,
      responders,
    };
  }

  async request(
    responder: string,
    link: ChainLink,
    timeoutMillis: number,
  ): Promise<Result<Uint8Array, string>> {
    const request = new OCSPRequest();
    // The hash only identifies the issuer, and SHA-1 is the one that every responder supports.
    request.tbsRequest.requestList.push(new Request({ reqCert: await this.#idOf(link, "SHA-1") }));
    const encoded = new Uint8Array(request.toSchema(true).toBER()).toBase64();
    const url = `${responder.replace(/\/$/, "")}/${encodeURIComponent(encoded)}`;
    try {
      const options = { timeoutMillis, maxBytes: maxOcspResponseBytes, tls: null };
      const { status, body } = await this.#http.getBytes(url, options);
      if (status !== 200) {
        return refused(`bad OCSP responder http status: [${status}]`);
      }
      return body.length === 0 ? refused("the response is empty") : accepted(body);
    } catch (failure) {
      return refused(messageOf(failure));
    }
  }

  async verify(bytes: Uint8Array, link: ChainLink): Promise<Result<OcspAssertion, OcspError>> {
    try {
      const response = parseResponse(bytes);
      if (!(await isSignedBy(response, this.#issuerOf(link).certificate))) {
        const delegate = await findDelegate(response, new X509Certificate(link.issuer.der));
        if (!(isCurrent(delegate) && delegate.keyUsage?.includes(ocspSigningId))) {
          return refused({ kind: "delegation" });
        }
      }
      return accepted(assertionOf(await this.#findEntry(response, link)));
    } catch (failure) {
      return refused({ kind: "invalid", message: messageOf(failure) });
    }
  }

  async #findEntry(response: BasicOCSPResponse, link: ChainLink): Promise<SingleResponse> {
    for (const entry of response.tbsResponseData.responses) {
      const hash = getCrypto(true).getAlgorithmByOID(entry.certID.hashAlgorithm.algorithmId, true);
      if (entry.certID.isEqual(await this.#idOf(link, hash.name))) {
        return entry;
      }
    }
    throw new Error("the response is for another certificate");
  }

  #idOf(link: ChainLink, hashName: string): Promise<CertID> {
    return this.#issuerOf(link).idOf(serialNumberOf(link.certificate), hashName);
  }

  #issuerOf({ issuer: { fingerprint, der } }: ChainLink): Issuer {
    const issuer = this.#issuers.get(fingerprint) ?? new Issuer(der);
    this.#issuers.set(fingerprint, issuer);
    if (this.#issuers.size > maxParsedIssuers) {
      const [oldest = ""] = this.#issuers.keys();
      this.#issuers.delete(oldest);
    }
    return issuer;
  }
}

/** A CA's parsed certificate, and the hashes by which OCSP messages refer to the CA. */
class Issuer {
  readonly certificate: Certificate;
  /** By the name of the hash algorithm. Their serial numbers are not used. */
  readonly #ids: Map<string, Promise<CertID>> = new Map();

  constructor(der: Uint8Array) {
    this.certificate = Certificate.fromBER(new Uint8Array(der));
  }

  async idOf(serialNumber: Integer, hashName: string): Promise<CertID> {
    const { certificate } = this;
    const id =
      this.#ids.get(hashName) ??
      CertID.create(certificate, { hashAlgorithm: hashName, issuerCertificate: certificate });
    this.#ids.set(hashName, id);
    const { hashAlgorithm, issuerNameHash, issuerKeyHash } = await id;
    return new CertID({ hashAlgorithm, issuerNameHash, issuerKeyHash, serialNumber });
  }
}

function linesOf(text: string | undefined): readonly string[] {
  return text ? text.split("\n") : [];
}

/**
 * Parses only the serial number of a certificate that `describe` has accepted. It is the first
 * signed field, after an optional version (RFC 5280, 4.1).
 */
function serialNumberOf({ der }: OcspCertificate): Integer {
  const fields = contentOffset(der, contentOffset(der, 0));
  const versionBytes = der[fields] === versionTag ? 2 + (der[fields + 1] ?? 0) : 0;
  const { result } = fromBER(new Uint8Array(der.subarray(fields + versionBytes)));
  if (!(result instanceof Integer)) {
    throw new Error("the certificate has no serial number");
  }
  return result;
}

/** Skips the tag and the length of the DER element at `at`. */
function contentOffset(der: Uint8Array, at: number): number {
  const length = der[at + 1] ?? 0;
  return at + 2 + (length < 0x80 ? 0 : length - 0x80);
}

function parseResponse(bytes: Uint8Array): BasicOCSPResponse {
  const { responseStatus, responseBytes } = OCSPResponse.fromBER(new Uint8Array(bytes));
  const code = responseStatus.valueBlock.valueDec;
  if (code !== 0) {
    throw new Error(`the responder reports error ${code}`);
  }
  if (responseBytes?.responseType !== basicResponseId) {
    throw new Error("the response has an unknown type");
  }
  return BasicOCSPResponse.fromBER(responseBytes.response.getValue());
}

/**
 * The library's own `verify` is not used, because it rejects a response that does not include its
 * signer's certificate.
 */
async function isSignedBy(response: BasicOCSPResponse, signer: Certificate): Promise<boolean> {
  const { tbsResponseData, signature, signatureAlgorithm } = response;
  const signed = new Uint8Array(tbsResponseData.tbsView);
  try {
    return await getCrypto(true).verifyWithPublicKey(
      signed,
      signature,
      signer.subjectPublicKeyInfo,
      signatureAlgorithm,
    );
  } catch {
    // The key is of another type than the signature, as when an RSA CA has an ECDSA delegate.
    return false;
  }
}

/**
 * Returns the included certificate that signed the response. Throws unless the CA issued it
 * directly.
 */
async function findDelegate(
  response: BasicOCSPResponse,
  issuer: X509Certificate,
): Promise<X509Certificate> {
  for (const included of response.certs ?? []) {
    const delegate = new X509Certificate(new Uint8Array(included.toSchema().toBER()));
    if (delegate.verify(issuer.publicKey) && (await isSignedBy(response, included))) {
      return delegate;
    }
  }
  throw new Error("bad OCSP signature");
}

function assertionOf(entry: SingleResponse): OcspAssertion {
  if (entry.singleExtensions?.some(({ critical }) => critical)) {
    throw new Error("the response has an unsupported critical extension");
  }
  return {
    status: statuses[entry.certStatus.idBlock.tagNumber] ?? "unknown",
    thisUpdateMillis: entry.thisUpdate.getTime(),
    nextUpdateMillis: entry.nextUpdate?.getTime() ?? null,
  };
}
