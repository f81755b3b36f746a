// Implements the `cluster` command, which runs a JetStream cluster in one process, for development.

import { plural } from "../base/plural.ts";
import { messageOrRethrow } from "../base/server-error.ts";
import { createCluster, maxClusterSize } from "../embedded/local-cluster.ts";
import {
  type Command,
  type CommandDeps,
  type CommandLine,
  integerFlag,
  operands,
} from "./command.ts";

const defaultPort = 4222;
const defaultHttpPort = 8222;
const maxPort = 65_535;
const controlHint = 'Type "stop NAME", "start NAME" or "restart NAME".\n';

export const clusterCommand: Command = {
  name: "cluster",
  summary: "start a local JetStream cluster for development",
  forms: ["[flags]"],
  description: "The servers share one process and listen on consecutive ports. Ctrl-C stops them.",
  flags: [
    { names: ["size"], value: "N", help: "number of servers (default: 3)" },
    { names: ["a", "addr"], value: "HOST", help: "address to listen on (default: 127.0.0.1)" },
    {
      names: ["p", "port"],
      value: "PORT",
      help: "first client port (default: 4222; -1 picks free ports)",
    },
    {
      names: ["m", "http_port"],
      value: "PORT",
      help: "first monitoring port (default: 8222; -1 picks free ports)",
    },
    {
      names: ["http_gateway"],
      value: "PORT",
      help: "first port of the HTTP gateway (default: off; -1 picks free ports)",
    },
    {
      names: ["sd", "store_dir"],
      value: "DIR",
      help: "keep the streams here (default: delete them at the end)",
    },
    {
      names: ["c", "config"],
      value: "FILE",
      help: "configuration for every server, such as accounts",
    },
    {
      names: ["definitions"],
      value: "FILE",
      help: "create the missing streams, consumers and buckets of this file",
    },
    {
      names: ["i", "interactive"],
      help: "stop and start single servers by commands on standard input",
    },
    { names: ["verbose"], help: "print the servers' logs" },
  ],
  run,
};

async function run(line: CommandLine, deps: CommandDeps): Promise<number> {
  operands(line);
  const { flags } = line;
  const portOf = (name: string, otherwise: number): number =>
    Math.max(0, integerFlag(flags, name, -1, maxPort) || otherwise);
  const size = integerFlag(flags, "size", 2, maxClusterSize);
  const gatewayPort = integerFlag(flags, "http_gateway", -1, maxPort);
  const [host, storeDir, configFile, definitions] = [
    "addr",
    "store_dir",
    "config",
    "definitions",
  ].map((name) => flags.get(name));
  const interrupted = deps.interrupted();
  await using cluster = await createCluster({
    port: portOf("port", defaultPort),
    httpPort: portOf("http_port", defaultHttpPort),
    ...(gatewayPort ? { httpGatewayPort: Math.max(0, gatewayPort) } : {}),
    ...(size !== null && { size }),
    ...(host && { host }),
    ...(storeDir && { jetStream: { storeDir } }),
    ...(configFile && { configFile }),
    ...(definitions && { definitions }),
    ...(flags.has("verbose") && { log: "stderr" }),
  });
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
