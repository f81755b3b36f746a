// Implements the `dev` command, which runs one server with every kind of listener, for development.

import { createDevelopmentServer } from "../embedded/development-server.ts";
import {
  type Command,
  type CommandDeps,
  type CommandLine,
  operands,
  printable,
} from "./command.ts";
import {
  clientPortFlag,
  gatewayPortFlag,
  httpPortFlag,
  localFlags,
  localOptions,
  type PortFlag,
  portOf,
  requireFreePorts,
} from "./local-servers.ts";

const gateway: PortFlag = { ...gatewayPortFlag, usual: 8080 };
const websocket: PortFlag = {
  names: ["websocket"],
  purpose: "WebSocket",
  usual: 9222,
  isOptional: true,
};
const mqtt: PortFlag = { names: ["mqtt"], purpose: "MQTT", usual: 1883, isOptional: true };
const portFlags = [clientPortFlag, httpPortFlag, gateway, websocket, mqtt];

export const devCommand: Command = {
  name: "dev",
  summary:
    "start a server with JetStream, the dashboard, WebSocket, MQTT and HTTP, for development",
  forms: ["[flags]"],
  description:
    "Web pages from localhost can connect to it, and those of other sites cannot. Ctrl-C stops it.",
  flags: localFlags(portFlags),
  run,
};

async function run(line: CommandLine, deps: CommandDeps): Promise<number> {
  operands(line);
  const { flags } = line;
  requireFreePorts(deps.host.network, flags, portFlags);
  const interrupted = deps.interrupted();
  const { embedded, server } = await createDevelopmentServer(localOptions(flags, gateway), {
    websocket: portOf(flags, websocket),
    mqtt: portOf(flags, mqtt),
  });
  await using _running = embedded;
  const { storeDir } = server.options.jetStream;
  const { url, monitorUrl, websocketUrl, mqttUrl, httpGatewayUrl } = embedded;
  const addresses = {
    NATS: url,
    Dashboard: monitorUrl,
    WebSocket: websocketUrl,
    MQTT: mqttUrl,
    "HTTP gateway": httpGatewayUrl,
  };
  const rows = Object.entries(addresses).map(([name, address]) =>
    address === null ? "" : `  ${name.padEnd(14)}${address}\n`,
  );
  const example =
    httpGatewayUrl === null
      ? `Open ${monitorUrl} to create a stream and publish to it.`
      : `Store a key, then find it in the dashboard:

  curl -X POST ${httpGatewayUrl}/v1/kvm/buckets/demo
  curl -X PUT ${httpGatewayUrl}/v1/kv/demo/greeting -d hello`;
  const notices = (server.definitions?.notices ?? []).map(
    (notice) => `Definitions: ${printable(notice)}\n`,
  );
  deps.print(`${notices.join("")}The development server is ready. Ctrl-C stops it.

${rows.join("")}
${storeDir === null ? "Streams are deleted at the end; -sd DIR keeps them." : `Streams are kept in ${storeDir}.`}
${example}
`);
  await interrupted;
  return 0;
}
