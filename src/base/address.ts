// Formats and splits `host:port` addresses.

export function addressOf(host: string, port: number): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Splits host, host:port or [host]:port. The port is null if it is absent or 0. */
export function splitAddress(text: string): {
  readonly host: string;
  readonly port: number | null;
} {
  const found = /^(?:\[([^\]]+)\]|([^:]*))(?::(\d+))?$/.exec(text);
  const port = found?.[3];
  return {
    host: found?.[1] ?? found?.[2] ?? text,
    port: port === undefined || port === "0" ? null : Number(port),
  };
}
