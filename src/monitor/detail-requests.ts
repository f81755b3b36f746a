// Recognizes the monitoring requests that reveal users, subjects or configurations. Pages of other
// sites may read only the remaining views, which hosted dashboards use.

import type { HttpRequestHead } from "../ports/http.ts";
import { Query } from "./query.ts";

const detailFlags = ["auth", "subs", "config", "consumers", "direct-consumers", "accs"];
/** A filter reveals whether its value is in use. */
const detailFilters = ["user", "filter_subject", "test", "mqtt_client"];
/** Without those parameters, these paths show no details. An unlisted path counts as a detail. */
const summaryPaths: ReadonlySet<string> = new Set([
  "",
  "/",
  "/accountz",
  "/accstatz",
  "/connz",
  "/gatewayz",
  "/healthz",
  "/ipqueuesz",
  "/jsz",
  "/leafz",
  "/metrics",
  "/raftz",
  "/routez",
  "/stacksz",
  "/subscriptionsz",
  "/subsz",
  "/varz",
]);

export function asksForDetails(
  { path: full, query: text }: HttpRequestHead,
  basePath: string,
): boolean {
  const path = full.slice(basePath.length);
  if (text === "") {
    return !summaryPaths.has(path);
  }
  const query = new Query(new URLSearchParams(text));
  const isAccountInfo = path === "/accountz" && query.text("acc") !== "";
  const isGatewayInterest = path === "/gatewayz" && query.text("acc_name") !== "";
  return (
    !summaryPaths.has(path) ||
    isAccountInfo ||
    isGatewayInterest ||
    query.text("subs").toLowerCase() === "detail" ||
    detailFlags.some((name) => query.flag(name)) ||
    detailFilters.some((name) => query.text(name) !== "")
  );
}
