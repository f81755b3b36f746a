// Queries the monitoring port of a running Midge or nats-server and reports problems.

import { Fields, parseJsonObject } from "../base/decode.ts";
import { trimEnd } from "../base/trim.ts";
import { friendlyBytes } from "../config/syntax/quantity.ts";
import type { HttpClient } from "../ports/http-client.ts";
import type { Diagnostic } from "./diagnostic.ts";
import { inside, objectsIn, timeIn } from "./page-fields.ts";
import { examineStream } from "./stream-examination.ts";

const timeoutMillis = 30_000;
const maxReplyBytes = 512 * 1024 * 1024;
const nearLimit = 0.9;
const millisPerDay = 24 * 60 * 60 * 1000;
const warningDays = 14;

/** Rejects if the server does not respond. */
export async function* examineServer(
  client: HttpClient,
  url: string,
  wallMillis: number,
): AsyncGenerator<Diagnostic> {
  const page = async (path: string): Promise<Fields> => {
    const options = { timeoutMillis, maxBytes: maxReplyBytes, tls: null };
    const { body, status } = await client.get(`${trimEnd(url, "/")}${path}`, options);
    const parsed = parseJsonObject(body);
    if (!parsed.ok) {
      throw new Error(`${path} returned status ${status} without a JSON body`);
    }
    return new Fields(parsed.value);
  };
  const varz = await page("/varz");
  yield* examineHealth(await page("/healthz?details=true"));
  yield* examineGeneral(varz, wallMillis);
  const jsz = await page("/jsz?consumers=true&config=true&limit=100000");
  for (const account of objectsIn(jsz, "account_details")) {
    for (const stream of objectsIn(account, "stream_detail")) {
      yield* examineStream(account.string("name", ""), stream, wallMillis);
    }
  }
}

function* examineHealth(healthz: Fields): Iterable<Diagnostic> {
  const single = healthz.string("error", "");
  const errors = [
    ...Iterator.from(objectsIn(healthz, "errors")).map((error) => error.string("error", "")),
    ...(single === "" ? [] : [single]),
  ];
  for (const problem of errors) {
    const isMissingLink = /^(?:No route to|Only \d+ of \d+ route|No outbound gateway)/.test(
      problem,
    );
    yield {
      severity: "error",
      subject: isMissingLink ? "cluster" : "health",
      problem,
      advice: isMissingLink
        ? "messages to that peer are lost: check the firewall, its advertised address, and the log for connection errors"
        : "check the server log for when and why this started",
    };
  }
  // Warnings about streams repeat what /jsz shows in more detail.
  for (const warning of objectsIn(healthz, "warnings")) {
    if (warning.string("type", "") === "CONSUMER") {
      yield {
        severity: "warning",
        subject: "health",
        problem: warning.string("error", ""),
        advice: "delete the consumer and create it again, or restore its files from a backup",
      };
    }
  }
}

function* examineGeneral(varz: Fields, wallMillis: number): Iterable<Diagnostic> {
  const connections = varz.integer("connections", 0);
  const max = varz.integer("max_connections", 0);
  if (max > 0 && connections > max * nearLimit) {
    yield {
      severity: "warning",
      subject: "connections",
      problem: `${connections} clients are connected, close to the limit of ${max}`,
      advice: "raise max_connections, or inspect the clients with /connz?sort=idle",
    };
  }
  const slow = varz.integer("slow_consumers", 0);
  if (slow > 0) {
    yield {
      severity: "warning",
      subject: "connections",
      problem: `${slow} clients were disconnected as slow consumers since the server started`,
      advice:
        "/connz?state=closed&sort=reason lists them: give them more resources, use queue groups, or have them read from a stream",
    };
  }
  yield* examineCertificate(varz, wallMillis);
  yield* examineRoutes(varz);
  const jetStream = inside(varz, "jetstream");
  const [config, stats] = [inside(jetStream, "config"), inside(jetStream, "stats")];
  yield* examineRoom("memory", stats.number("memory", 0), config.number("max_memory", 0));
  yield* examineRoom("disk", stats.number("storage", 0), config.number("max_storage", 0));
}

function* examineCertificate(varz: Fields, wallMillis: number): Iterable<Diagnostic> {
  const expires = timeIn(varz, "tls_cert_not_after");
  const days = Math.floor(((expires ?? Number.POSITIVE_INFINITY) - wallMillis) / millisPerDay);
  if (days < warningDays) {
    yield {
      severity: days < 0 ? "error" : "warning",
      subject: "certificate",
      problem: days < 0 ? "it has expired" : `it expires in ${days} days`,
      advice: "replace the file with a renewed certificate; the server loads it within a minute",
    };
  }
}

function* examineRoutes(varz: Fields): Iterable<Diagnostic> {
  const others = inside(varz, "cluster").array("urls").length;
  if (others > 0 && varz.integer("routes", 0) === 0) {
    yield {
      severity: "error",
      subject: "cluster",
      problem: "routes are configured, but none is connected",
      advice:
        "check that the other servers are running and that their cluster ports are reachable from this server",
    };
  }
}

function* examineRoom(what: string, used: number, max: number): Iterable<Diagnostic> {
  if (max > 0 && used > max * nearLimit) {
    yield {
      severity: "warning",
      subject: "JetStream",
      problem: `${friendlyBytes(used)} of ${friendlyBytes(max)} ${what} are used: new messages are rejected at the limit`,
      advice:
        "set limits on the largest streams (max_age, max_bytes), or raise this server's limit",
    };
  }
}
