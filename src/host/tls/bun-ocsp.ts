// Implements the OCSP port with PKI.js. This file is imported only when a configuration enables `ocsp_peer`.

import { createHash, X509Certificate } from "node:crypto";
import {
  BasicOCSPResponse,
  CertID,
  Certificate,
  getCrypto,
  OCSPRequest,
  OCSPResponse,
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
import { isCurrent } from "./certificate-chain.ts";

/** The size of an OCSP response. One that includes its signer's chain has a few kilobytes. */
const maxOcspResponseBytes = 64 * 1024;
const basicResponseId = "1.3.6.1.5.5.7.48.1.1";
const ocspSigningId = "1.3.6.1.5.5.7.3.9";
const responderPrefix = "OCSP - URI:";
/** Indexed by the tag of a CertStatus. */
const statuses: readonly OcspStatus[] = ["good", "revoked", "unknown"];

export class BunOcsp implements Ocsp {
  readonly #http: BunHttpClient = new BunHttpClient();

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
    await request.createForCertificate(parseCertificate(link.certificate), {
      hashAlgorithm: "SHA-1",
      issuerCertificate: parseCertificate(link.issuer),
    });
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
      const issuer = parseCertificate(link.issuer);
      if (!(await isSignedBy(response, issuer))) {
        const delegate = await findDelegate(response, new X509Certificate(link.issuer.der));
        if (!(isCurrent(delegate) && delegate.keyUsage?.includes(ocspSigningId))) {
          return refused({ kind: "delegation" });
        }
      }
      const entry = await findEntry(response, parseCertificate(link.certificate), issuer);
      return accepted(assertionOf(entry));
    } catch (failure) {
      return refused({ kind: "invalid", message: messageOf(failure) });
    }
  }
}

function linesOf(text: string | undefined): readonly string[] {
  return text ? text.split("\n") : [];
}

function parseCertificate({ der }: OcspCertificate): Certificate {
  return Certificate.fromBER(new Uint8Array(der));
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

/** The library's own `verify` is not used, because it rejects a response that does not include its signer's certificate. */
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

/** Returns the included certificate that signed the response. Throws unless the CA issued it directly. */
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

async function findEntry(
  response: BasicOCSPResponse,
  certificate: Certificate,
  issuerCertificate: Certificate,
): Promise<SingleResponse> {
  for (const entry of response.tbsResponseData.responses) {
    const hash = getCrypto(true).getAlgorithmByOID(entry.certID.hashAlgorithm.algorithmId, true);
    const wanted = await CertID.create(certificate, {
      hashAlgorithm: hash.name,
      issuerCertificate,
    });
    if (entry.certID.isEqual(wanted)) {
      return entry;
    }
  }
  throw new Error("the response is for another certificate");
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
