// Recognizes the monitoring requests that reveal users, subjects or configurations. Pages of other
// sites may read only the remaining views, which hosted dashboards use.

import type { HttpRequestHead } from "../ports/http.ts";
import { Query } from "./query.ts";

const detailFlags = ["auth", "subs", "config", "consumers", "direct-consumers", "accs"];
/** A filter reveals whether its value is in use. */
const detailFilters = ["user", "filter_subject", "test", "mqtt_client"];
/** Every response of these endpoints names users or subjects. */
const detailPaths = /\/(?:loadz|debug\/vars|dashboard\/(?:connections|streams?))$/;

export function asksForDetails({ path, query: text }: HttpRequestHead): boolean {
  const query = new Query(new URLSearchParams(text));
  const isAccountInfo = path.endsWith("/accountz") && query.text("acc") !== "";
  const isGatewayInterest = path.endsWith("/gatewayz") && query.text("acc_name") !== "";
  return (
    detailPaths.test(path) ||
    isAccountInfo ||
    isGatewayInterest ||
    query.text("subs").toLowerCase() === "detail" ||
    detailFlags.some((name) => query.flag(name)) ||
    detailFilters.some((name) => query.text(name) !== "")
  );
}
