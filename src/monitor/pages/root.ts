// Renders the index page, with links to the monitoring endpoints and their documentation.

import type { ServerView } from "../server-view.ts";

const links: readonly (readonly [path: string, label: string])[] = [
  ["/varz", "General"],
  ["/jsz", "JetStream"],
  ["/connz", "Connections"],
  ["/accountz", "Accounts"],
  ["/accstatz", "Account Stats"],
  ["/subsz", "Subscriptions"],
  ["/routez", "Routes"],
  ["/leafz", "LeafNodes"],
  ["/gatewayz", "Gateways"],
  ["/raftz", "Raft Groups"],
  ["/healthz", "Health Probe"],
  ["/debug/vars", "Expvar"],
];

const help = "https://docs.nats.io/running-a-nats-service/nats_admin/monitoring";

const style =
  "body{font-family:system-ui,sans-serif;margin:2rem}a{display:block;margin:.4rem;color:#223}" +
  "code{color:#999;font-size:12px}";

/**
 * Links are relative so that they work behind a proxy. A browser resolves them against the parent
 * of `basePath`.
 */
export function relativeRootPath(basePath: string): string {
  const directory = basePath.slice(basePath.lastIndexOf("/") + 1);
  return directory === "" ? "." : `./${directory}`;
}

export function rootPage(view: ServerView, basePath: string): string {
  const { name, version } = view.identity();
  const prefix = relativeRootPath(basePath);
  const lines = links.map(
    ([path, label]) => `<a href="${escaped(prefix + path)}">${label} <code>${path}</code></a>`,
  );
  return [
    "<!DOCTYPE html>",
    `<html lang="en"><head><meta charset="utf-8"><title>Midge</title><style>${style}</style></head>`,
    `<body><h1>Midge</h1><p>${escaped(name)} ${escaped(version)}</p>`,
    ...lines,
    `<a href="${help}">Help</a>`,
    "</body></html>",
    "",
  ].join("\n");
}

export function escaped(text: string): string {
  return text
    .replaceAll("&", "&amp;")
    .replaceAll("<", "&lt;")
    .replaceAll(">", "&gt;")
    .replaceAll('"', "&quot;");
}
