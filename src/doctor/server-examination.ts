// Diagnoses a running server through its monitoring port. Midge runs the checks itself, for its whole cluster. For nats-server and
// earlier releases, the same checks run here on the responses of the standard endpoints.

import { trimEnd } from "../base/trim.ts";
import { Fields, parseJsonObject } from "../formats/json-fields.ts";
import { type Diagnostic, readFindings } from "../monitor/diagnosis/diagnostic.ts";
import { objectsIn, timeIn } from "../monitor/diagnosis/page-fields.ts";
import {
  checkCertificate,
  checkConnections,
  checkHealth,
  checkRoutes,
  checkStorage,
} from "../monitor/diagnosis/server-checks.ts";
import type { HttpClient } from "../ports/http-client.ts";
import { checkStreamDetail } from "./stream-detail.ts";

const timeoutMillis = 30_000;
const maxReplyBytes = 512 * 1024 * 1024;

/** Rejects if the server does not respond. */
export async function* examineServer(
  client: HttpClient,
  url: string,
  wallMillis: number,
): AsyncGenerator<Diagnostic> {
  const get = async (path: string): Promise<Fields | string> => {
    const options = { timeoutMillis, maxBytes: maxReplyBytes, tls: null };
    const { body, status } = await client.get(`${trimEnd(url, "/")}${path}`, options);
    const parsed = parseJsonObject(body);
    return parsed.ok
      ? new Fields(parsed.value)
      : `${path} returned status ${status} without a JSON body`;
  };
  const page = async (path: string): Promise<Fields> => {
    const response = await get(path);
    if (typeof response === "string") {
      throw new Error(response);
    }
    return response;
  };
  const cluster = await get("/dashboard/cluster");
  if (typeof cluster !== "string" && cluster.has("findings")) {
    yield* readFindings(cluster);
    return;
  }
  const varz = await page("/varz");
  yield* checkHealth(await page("/healthz?details=true"));
  yield* checkConnections(varz);
  yield* checkCertificate("certificate", timeIn(varz, "tls_cert_not_after"), wallMillis);
  yield* checkRoutes(varz);
  yield* checkStorage(varz);
  const jsz = await page("/jsz?consumers=true&config=true&limit=100000");
  for (const account of objectsIn(jsz, "account_details")) {
    for (const stream of objectsIn(account, "stream_detail")) {
      yield* checkStreamDetail(account.string("name", ""), stream, wallMillis);
    }
  }
}
