// Probes that need the real program, because simulated machines have no TLS, websockets or syslog.

import { createSocket } from "node:dgram";
import { type AddressInfo, connect, createServer } from "node:net";
import { type ConnectionOptions, connect as connectTls } from "node:tls";
import { authority } from "../../../contract/host/certificates.ts";
import { certificateFiles, serverFiles } from "../../../support/certificate-files.ts";
import { RawClient } from "../../../support/raw-client.ts";
import { ServerProcess } from "../../../support/server-process.ts";
import { waitUntil } from "../../../support/wait-until.ts";
import type { Probe } from "./probe.ts";

/** Starts the program with the given configuration, and reports what it does. */
export type ObserveProgram = (config: string) => Promise<string>;

const limitMillis = 15_000;

function running(look: (server: ServerProcess) => Promise<string> | string): ObserveProgram {
  return async (config) => {
    await using server = await ServerProcess.start({
      config,
      files: certificateFiles,
      monitoring: true,
    });
    return await look(server);
  };
}

/** The negotiated cipher, or "failed". */
function handshake(port: number, options: ConnectionOptions = {}): Promise<string> {
  return new Promise((resolve) => {
    const socket = connectTls({ host: "localhost", port, ca: authority, ...options }, () => {
      resolve(`secured ${socket.getCipher().name}`);
      socket.destroy();
    });
    socket.on("error", () => resolve("failed")).on("close", () => resolve("failed"));
  });
}

/** The first bytes that a leaf node sends to the port that replaces PORT in its configuration. */
const upgradeRequest: ObserveProgram = async (config) => {
  let request = "";
  const hub = createServer((socket) => {
    socket
      .on("error", () => undefined)
      .on("data", (chunk) => {
        request += chunk;
      });
  });
  await new Promise<void>((resolve) => hub.listen(0, "127.0.0.1", resolve));
  try {
    const look = running(() =>
      waitUntil("the request", () => request.includes("\r\n\r\n"), limitMillis).then(() => request),
    );
    return await look(config.replace("PORT", String((hub.address() as AddressInfo).port)));
  } finally {
    hub.close();
  }
};

/** Where the line "Server is ready" is logged. */
const logTarget: ObserveProgram = async (config) => {
  let received = "";
  const syslog = createSocket("udp4").on("message", (line) => {
    received += line;
  });
  await new Promise<void>((resolve) => syslog.bind(0, "127.0.0.1", resolve));
  try {
    return await running(async (server) => {
      await waitUntil(
        "the log",
        () => `${received}${server.log()}`.includes("Server is ready"),
        limitMillis,
      );
      return received.includes("Server is ready") ? "syslog" : "console";
    })(config.replace("PORT", String(syslog.address().port)));
  } finally {
    syslog.close();
  }
};

/** Whether a leaf node with this configuration accepts a hub whose certificate it cannot verify. */
const trustsUnknownHub: ObserveProgram = async (config) => {
  const hubConfig = `websocket { listen: "127.0.0.1:-1", tls { ${serverFiles}, timeout: 15 } }\nleafnodes { listen: "127.0.0.1:-1" }`;
  await using hub = await ServerProcess.start({ config: hubConfig, files: certificateFiles });
  return await running(async (leaf) => {
    const outcome = /Leafnode connection created|handshake error/;
    await waitUntil("the dial", () => outcome.test(leaf.log()), limitMillis);
    return outcome.exec(leaf.log())?.[0] ?? "";
  })(config.replace("PORT", String(hub.websocketPort)));
};

const websocketVarz = running(async (server) =>
  JSON.stringify((await server.page("/varz"))["websocket"]),
);
const tlsFirst = (inner: string): string =>
  `tls { ${serverFiles}, handshake_first: true, timeout: 15, ${inner} }`;
const websocket = (inner: string): string =>
  `websocket { listen: "127.0.0.1:-1", no_tls: true, ${inner} }`;
const byWebsocket = (inner: string): string =>
  `leafnodes { dial_timeout: "15s", remotes: [{ url: "ws://127.0.0.1:PORT", ${inner} }] }`;

/**
 * Connects without sending anything. Returns the first line that it is sent, "closed", or "silent"
 * after `millis`.
 */
function firstEvent(port: number, millis: number): Promise<string> {
  const socket = connect({ host: "127.0.0.1", port, timeout: millis });
  let text = "";
  return new Promise<string>((resolve) => {
    socket
      .on("timeout", () => resolve("silent"))
      .on("error", () => resolve("closed"))
      .on("close", () => resolve("closed"));
    socket.on("data", (chunk) => {
      text += chunk;
      if (text.includes("\n")) {
        resolve(text);
      }
    });
  }).finally(() => socket.destroy());
}

export const programProbes: readonly Probe<ObserveProgram>[] = [
  {
    keys: "remote_syslog",
    config: '«remote_syslog: "udp://127.0.0.1:PORT"»',
    observe: logTarget,
    effect: /syslog/,
  },
  {
    keys: "trace_verbose",
    config: "«trace_verbose: true»",
    observe: running(async (server) => {
      using client = await RawClient.open(server.port);
      await client.roundTrip(limitMillis);
      server.signal("SIGTERM");
      await server.exited(limitMillis);
      return server.log();
    }),
    effect: /\[TRC\]/,
  },
  {
    keys: "http_auth: user password",
    config: "«http_auth { user: u, password: p }»",
    observe: running(async ({ monitoringPort }) => {
      const status = async (login: string): Promise<number> =>
        (
          await fetch(`http://127.0.0.1:${monitoringPort}/varz`, {
            headers: { authorization: `Basic ${btoa(login)}` },
          })
        ).status;
      return `${await status("x:p")} ${await status("u:x")} ${await status("u:p")}`;
    }),
    effect: /^401 401 200$/,
  },
  {
    keys: "tls: cipher_suites",
    config: tlsFirst(
      "«cipher_suites: [TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384]»",
    ),
    observe: running(({ port }) => handshake(port, { maxVersion: "TLSv1.2" })),
    effect: /secured .*AES.?256/,
  },
  {
    keys: "tls: curve_preferences",
    config: tlsFirst("«curve_preferences: [CurveP521]»"),
    observe: running(({ port }) => handshake(port, { ecdhCurve: "X25519" })),
    effect: /failed/,
  },
  {
    keys: "tls: min_version",
    config: tlsFirst('«min_version: "1.3"»'),
    observe: running(({ port }) => handshake(port, { maxVersion: "TLSv1.2" })),
    effect: /failed/,
  },
  {
    keys: "tls: insecure",
    config:
      'leafnodes { dial_timeout: "15s", remotes: [{ url: "wss://localhost:PORT", tls { timeout: 15, «insecure: true» } }] }',
    observe: trustsUnknownHub,
    effect: /created/,
  },
  {
    keys: "websocket: tls",
    config: `websocket { listen: "127.0.0.1:-1", no_tls: true, handshake_timeout: 2, «tls { ${serverFiles}, timeout: 15 }, handshake_timeout: 15» }`,
    observe: running(({ websocketPort }) => handshake(websocketPort)),
    effect: /secured/,
  },
  {
    keys: "websocket: listen",
    config: 'websocket { no_tls: true, «listen: "127.0.0.1:-1"» }',
    observe: running(({ websocketPort }) => `port ${websocketPort}`),
    effect: /port [1-9]/,
  },
  {
    keys: "websocket: port",
    config: "websocket { no_tls: true, host: 127.0.0.1, «port: -1» }",
    observe: running(({ websocketPort }) => `port ${websocketPort}`),
    effect: /port [1-9]/,
  },
  {
    keys: "websocket: host",
    config: websocket("«host: localhost»"),
    observe: websocketVarz,
    effect: /localhost/,
  },
  {
    keys: "websocket: advertise",
    config: `cluster { name: c, listen: "127.0.0.1:-1" }\n${websocket('«advertise: "one.example:9"»')}`,
    observe: running(({ clusterPort }) => firstEvent(clusterPort, limitMillis)),
    effect: /"ws_connect_urls":\["one.example:9"\]/,
  },
  {
    keys: "websocket: handshake_timeout",
    config: websocket("handshake_timeout: 600, «handshake_timeout: 0.1»"),
    // The control run cannot close, so it is not waited for as long.
    observe: (config) =>
      running(({ websocketPort }) =>
        firstEvent(websocketPort, config.includes("timeout: 0.1") ? limitMillis : 500),
      )(config),
    effect: /closed|^HTTP/,
  },
  {
    keys: "leafnodes.remotes: ws_compress",
    config: byWebsocket("«ws_compress: true»"),
    observe: upgradeRequest,
    effect: /permessage-deflate/,
  },
  {
    keys: "leafnodes.remotes: ws_no_masking",
    config: byWebsocket("«ws_no_masking: true»"),
    observe: upgradeRequest,
    effect: /Nats-No-Masking/i,
  },
];
