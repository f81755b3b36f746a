// Starts a server process with JetStream and an MQTT listener on a free port.

import { freePort } from "./held-ports.ts";
import { ServerProcess, serverCommand } from "./server-process.ts";

export interface MqttServer extends AsyncDisposable {
  readonly process: ServerProcess;
  readonly port: number;
}

export async function startMqttServer(
  config = "",
  command: readonly string[] = serverCommand(),
): Promise<MqttServer> {
  const port = freePort();
  const process = await ServerProcess.start({
    command,
    monitoring: true,
    limitMillis: 60_000,
    config: `server_name: one\njetstream { store_dir: store }\nmqtt { listen: "127.0.0.1:${port}" }\n${config}`,
  });
  return { process, port, [Symbol.asyncDispose]: () => process[Symbol.asyncDispose]() };
}
