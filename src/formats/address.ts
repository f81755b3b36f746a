// Formats, splits and classifies the `host:port` addresses that a server listens on, dials and
// advertises.

/** Loopback, link-local and multicast addresses. */
const unreachable = /^(127\.|169\.254\.|22[4-9]\.|23\d\.|::1$|fe[89ab]|ff)/i;

export function addressOf(host: string, port: number): string {
  return `${bracketed(host)}:${port}`;
}

export function hostAndPort(address: { readonly host: string; readonly port: number }): string {
  return addressOf(address.host, address.port);
}

/** Puts brackets around an IPv6 address. */
export function bracketed(host: string): string {
  return host.includes(":") ? `[${host}]` : host;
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

/** True for a listen address that stands for every interface. */
export function isAnyAddress(host: string): boolean {
  return host === "0.0.0.0" || host === "::" || host === "";
}

/** True if another machine could connect to this address. */
export function isReachable(address: string): boolean {
  return !unreachable.test(address);
}
