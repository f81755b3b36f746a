// Defines the flags that `dev` and `cluster` share, and turns them into options of the embedding
// API.

import { failureOf, ServerError } from "../base/server-error.ts";
import type { createServer } from "../embedded/embedded-server.ts";
import type { Network } from "../ports/network.ts";
import { type FlagValues, integerFlag } from "./command.ts";
import { dashed, type Flag } from "./flag-scanner.ts";

type ServerOptions = NonNullable<Parameters<typeof createServer>[0]>;

export interface PortFlag {
  readonly names: readonly string[];
  readonly purpose: string;
  /** Null if the listener is off by default. */
  readonly usual: number | null;
  /** Whether 0 turns the listener off. Otherwise 0 selects the default. */
  readonly isOptional: boolean;
}

const maxPort = 65_535;
const loopback = "127.0.0.1";

export const clientPortFlag: PortFlag = {
  names: ["p", "port"],
  purpose: "client",
  usual: 4222,
  isOptional: false,
};
export const httpPortFlag: PortFlag = {
  names: ["m", "http_port"],
  purpose: "monitoring",
  usual: 8222,
  isOptional: false,
};
export const gatewayPortFlag: PortFlag = {
  names: ["http_gateway"],
  purpose: "HTTP gateway",
  usual: null,
  isOptional: true,
};

/** `prefix` precedes the help of each port. */
export function localFlags(ports: readonly PortFlag[], prefix = ""): readonly Flag[] {
  return [
    { names: ["a", "addr"], value: "HOST", help: `address to listen on (default: ${loopback})` },
    ...ports.map(({ names, purpose, usual, isOptional }) => ({
      names,
      value: "PORT",
      help: `${prefix}${purpose} port (default: ${usual ?? "off"}; -1 picks a free one${isOptional && usual ? ", 0 is off" : ""})`,
    })),
    {
      names: ["sd", "store_dir"],
      value: "DIR",
      help: "keep the streams here (default: delete them at the end)",
    },
    { names: ["c", "config"], value: "FILE", help: "configuration, such as accounts" },
    {
      names: ["definitions"],
      value: "FILE",
      help: "create the missing streams, consumers and buckets of this file",
    },
    { names: ["verbose"], help: "print the log" },
  ];
}

/** Returns 0 for any free port, as the embedding API takes it, and null if the listener is off. */
export function portOf(flags: FlagValues, { names, usual, isOptional }: PortFlag): number | null {
  const given = integerFlag(flags, names.at(-1) ?? "", -1, maxPort);
  if (given === null || given === 0) {
    return given === 0 && isOptional ? null : usual;
  }
  return Math.max(0, given);
}

export function localOptions(flags: FlagValues, gateway: PortFlag): ServerOptions {
  const [storeDir, configFile, definitions] = ["store_dir", "config", "definitions"].map((name) =>
    flags.get(name),
  );
  const httpGatewayPort = portOf(flags, gateway);
  return {
    host: flags.get("addr") || loopback,
    port: portOf(flags, clientPortFlag) ?? 0,
    httpPort: portOf(flags, httpPortFlag) ?? 0,
    ...(httpGatewayPort !== null && { httpGatewayPort }),
    ...(storeDir && { jetStream: { storeDir } }),
    ...(configFile && { configFile }),
    ...(definitions && { definitions }),
    ...(flags.has("verbose") && { log: "stderr" }),
  };
}

/** Throws a ServerError that names the flag of every port in use. Each flag opens `count` ports. */
export function requireFreePorts(
  network: Network,
  flags: FlagValues,
  portFlags: readonly PortFlag[],
  count = 1,
): void {
  using listeners = new DisposableStack();
  const host = flags.get("addr") || loopback;
  const ignore = (): void => undefined;
  const isInUse = (port: number): boolean =>
    port <= maxPort &&
    failureOf(() =>
      listeners.use(
        network.listen({ host, port }, () => ({ data: ignore, drain: ignore, close: ignore })),
      ),
    )?.code === "EADDRINUSE";
  const errors = portFlags.flatMap((flag) => {
    const first = portOf(flags, flag);
    const used = first
      ? Array.from({ length: count }, (_, at) => first + at).find(isInUse)
      : undefined;
    return used === undefined
      ? []
      : [
          `the ${flag.purpose} port ${used} is already in use: choose another with ${dashed(flag.names[0] ?? "")} PORT`,
        ];
  });
  if (errors.length > 0) {
    throw new ServerError("listen", `${errors.join("\n")} (-1 picks a free one)`);
  }
}
