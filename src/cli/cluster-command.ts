// Implements the `cluster` command, which runs a JetStream cluster in one process, for development.

import { plural } from "../base/plural.ts";
import { messageOrRethrow } from "../base/server-error.ts";
import { createCluster, defaultClusterSize, maxClusterSize } from "../embedded/local-cluster.ts";
import {
  type Command,
  type CommandDeps,
  type CommandLine,
  integerFlag,
  operands,
} from "./command.ts";
import {
  clientPortFlag,
  gatewayPortFlag,
  httpPortFlag,
  localFlags,
  localOptions,
  requireFreePorts,
} from "./local-servers.ts";

const portFlags = [clientPortFlag, httpPortFlag, gatewayPortFlag];
const controlHint = 'Type "stop NAME", "start NAME" or "restart NAME".\n';

export const clusterCommand: Command = {
  name: "cluster",
  summary: "start a local JetStream cluster for development",
  forms: ["[flags]"],
  description: "The servers share one process and listen on consecutive ports. Ctrl-C stops them.",
  flags: [
    { names: ["size"], value: "N", help: "number of servers (default: 3)" },
    ...localFlags(portFlags, "first "),
    {
      names: ["i", "interactive"],
      help: "stop and start single servers by commands on standard input",
    },
  ],
  run,
};

async function run(line: CommandLine, deps: CommandDeps): Promise<number> {
  operands(line);
  const { flags } = line;
  const size = integerFlag(flags, "size", 2, maxClusterSize) ?? defaultClusterSize;
  requireFreePorts(deps.host.network, flags, portFlags, size);
  const interrupted = deps.interrupted();
  await using cluster = await createCluster({ ...localOptions(flags, gatewayPortFlag), size });
  const { servers, urls, dashboardUrl, systemUser } = cluster;
  const rows = servers.map(({ name, url, monitorUrl, websocketUrl, mqttUrl, httpGatewayUrl }) =>
    [name, url, monitorUrl, websocketUrl, mqttUrl, httpGatewayUrl]
      .filter((cell) => cell !== null)
      .join("  "),
  );
  const system =
    systemUser &&
    `System:    nats server list --user ${systemUser.user} --password ${systemUser.pass}\n`;
  deps.print(`A cluster of ${plural(servers.length, "server")} is ready. Ctrl-C stops it.

${rows.map((row) => `  ${row}\n`).join("")}
Dashboard: ${dashboardUrl}
Clients:   export NATS_URL=${urls.join(",")}
${system ?? ""}`);
  await (flags.has("interactive")
    ? Promise.race([interrupted, control(cluster, deps)])
    : interrupted);
  return 0;
}

/** Resolves at the end of the input. */
async function control(
  { servers }: Awaited<ReturnType<typeof createCluster>>,
  { inputLines, print, fail }: CommandDeps,
): Promise<void> {
  print(controlHint);
  for await (const text of inputLines()) {
    const [verb, name] = text.trim().split(/\s+/);
    const server = servers.find((one) => one.name === name);
    if (server !== undefined && (verb === "stop" || verb === "start" || verb === "restart")) {
      await server[verb]().then(
        () => print(`${name} is ${server.isRunning ? "running" : "stopped"}\n`),
        (failure: unknown) => fail(messageOrRethrow(failure)),
      );
    } else {
      print(controlHint);
    }
  }
}
