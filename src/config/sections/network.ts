// Decodes the top-level keys for the client listener, its TLS, the monitoring port, and the PID and ports files.

import { clientPort } from "../flags.ts";
import { defaultOptions } from "../options/options.ts";
import { type KeyReader, type KeyTable, named } from "./draft.ts";
import { booleanOf, portOf, stringOf, stringOrNull } from "./expect.ts";
import { decodeHttpAuth } from "./http-auth.ts";
import { decodeListen } from "./listen.ts";
import { decodeTls, refuseOcsp } from "./tls.ts";

const host: KeyReader = (node, draft) => {
  draft.client = { ...draft.client, host: stringOf(node) || defaultOptions.client.host };
};

const httpPort: KeyReader = (node, draft) => {
  draft.httpPort = portOf(node);
};

export const networkKeys: KeyTable = {
  listen: (node, draft, diagnostics) => {
    const listen = decodeListen(node, diagnostics);
    if (listen !== null) {
      draft.client = {
        host: listen.host || defaultOptions.client.host,
        port: clientPort(listen.port),
      };
    }
  },
  ...named(["host", "net"], host),
  port: (node, draft) => {
    draft.client = { ...draft.client, port: clientPort(portOf(node)) };
  },
  client_advertise: (node, draft) => {
    draft.clientAdvertise = stringOrNull(node);
  },
  proxy_protocol: (node, draft) => {
    draft.proxyProtocol = booleanOf(node);
  },
  tls: (node, draft, diagnostics) => {
    draft.tls = node.content.kind === "null" ? null : decodeTls(node, diagnostics);
  },
  ...named(["ocsp", "ocsp_cache"], (node, _draft, diagnostics) => refuseOcsp(node, diagnostics)),
  allow_non_tls: (node, draft) => {
    draft.allowsNonTls = booleanOf(node);
  },
  http: (node, draft, diagnostics) => {
    const listen = decodeListen(node, diagnostics);
    if (listen !== null) {
      draft.httpHost = listen.host;
      draft.httpPort = listen.port;
    }
  },
  ...named(["http_port", "monitor_port"], httpPort),
  https: (node, draft, diagnostics) => {
    const listen = decodeListen(node, diagnostics);
    if (listen !== null) {
      draft.httpHost = listen.host;
      draft.httpsPort = listen.port;
    }
  },
  https_port: (node, draft) => {
    draft.httpsPort = portOf(node);
  },
  http_base_path: (node, draft) => {
    draft.httpBasePath = stringOf(node);
  },
  http_auth: (node, draft, diagnostics) => {
    draft.httpAuth = node.content.kind === "null" ? null : decodeHttpAuth(node, diagnostics);
  },
  ...named(["pidfile", "pid_file"], (node, draft) => {
    draft.pidFile = stringOrNull(node);
  }),
  ports_file_dir: (node, draft) => {
    draft.portsFileDir = stringOrNull(node);
  },
};
