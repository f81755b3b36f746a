// Runs a CA whose OCSP responses come from `openssl ocsp`. The HTTP server is this file's own,
// because that of OpenSSL 3.0 cannot be bound to the loopback address alone.

import { X509Certificate } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  type CertificateRequest,
  der,
  extension,
  type Issued,
  issueCertificate,
  localNames,
  objectId,
  sequence,
} from "./certificate-authority.ts";

export const hasOpenssl: boolean = Bun.which("openssl") !== null;

/** How the responder treats one certificate. */
export interface Treatment {
  readonly status?: "good" | "revoked" | "unknown";
  /** The default is the certificate's issuer. */
  readonly signer?: Issued;
  /** Further arguments of `openssl ocsp`. The default makes a response valid for a day. */
  readonly flags?: readonly string[];
  /** Replaces the HTTP response. */
  readonly respond?: () => Response | Promise<Response>;
}

export class OcspResponder implements Disposable {
  readonly root: Issued = issueCertificate({ subject: "root", isCa: true });
  readonly directory: string = mkdtempSync(join(tmpdir(), "midge-ocsp-"));
  /** The latest response for each common name. */
  readonly responses: Map<string, Uint8Array<ArrayBuffer>> = new Map();
  isAvailable = true;
  requests = 0;
  readonly #handlers: Map<string, (request: Uint8Array) => Response | Promise<Response>> =
    new Map();
  readonly #server: Bun.Server<undefined> = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: ({ url }) => {
      this.requests += 1;
      const [, name = "", request = ""] = new URL(url).pathname.split("/").map(decodeURIComponent);
      const handler = this.isAvailable ? this.#handlers.get(name) : undefined;
      return handler?.(Uint8Array.fromBase64(request)) ?? new Response("", { status: 503 });
    },
  });

  /** Issues a certificate that names this responder. */
  issue(name: string, treatment: Treatment = {}, more: Partial<CertificateRequest> = {}): Issued {
    const url = Buffer.from(`http://127.0.0.1:${this.#server.port}/${name}`);
    const access = sequence(sequence(objectId("2b06010505073001"), der(0x86, url)));
    const extensions = [extension("2b06010505070101", access)];
    const { issuer = this.root } = more;
    const issued = issueCertificate({
      issuer,
      subject: name,
      names: localNames,
      extensions,
      ...more,
    });
    const respond = (request: Uint8Array): Response => {
      const response = this.#runOpenssl(request, issued, issuer, treatment);
      this.responses.set(name, response);
      return new Response(response);
    };
    this.#handlers.set(name, treatment.respond ?? respond);
    return issued;
  }

  [Symbol.dispose](): void {
    void this.#server.stop(true);
    rmSync(this.directory, { recursive: true, force: true });
  }

  #runOpenssl(
    request: Uint8Array,
    issued: Issued,
    issuer: Issued,
    treatment: Treatment,
  ): Uint8Array<ArrayBuffer> {
    const { status = "good", signer = issuer, flags = ["-ndays", "1"] } = treatment;
    const serial = new X509Certificate(issued.alone).serialNumber.toUpperCase().padStart(8, "0");
    const index = {
      good: `V\t491231000000Z\t\t${serial}\tunknown\t/CN=peer\n`,
      revoked: `R\t491231000000Z\t200101000000Z,keyCompromise\t${serial}\tunknown\t/CN=peer\n`,
      unknown: "",
    }[status];
    const files = {
      index,
      CA: issuer.alone,
      rsigner: signer.alone,
      rkey: signer.key,
      reqin: request,
    };
    // LibreSSL cannot write the response to its standard output.
    const command = ["openssl", "ocsp", "-noverify", "-respout", "response", ...flags];
    for (const [name, content] of Object.entries(files)) {
      writeFileSync(join(this.directory, name), content);
      command.push(`-${name}`, name);
    }
    const { success, stderr } = Bun.spawnSync(command, { cwd: this.directory });
    if (!success) {
      throw new Error(`openssl ocsp failed: ${stderr}`);
    }
    return new Uint8Array(readFileSync(join(this.directory, "response")));
  }
}
