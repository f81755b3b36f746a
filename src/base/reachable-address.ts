// Classifies the addresses that a server listens on, to decide which ones it may advertise.

/** Loopback, link-local and multicast addresses. */
const unreachable = /^(127\.|169\.254\.|22[4-9]\.|23\d\.|::1$|fe[89ab]|ff)/i;

/** True for a listen address that stands for every interface. */
export function isAnyAddress(host: string): boolean {
  return host === "0.0.0.0" || host === "::" || host === "";
}

/** True if another machine could connect to this address. */
export function isReachable(address: string): boolean {
  return !unreachable.test(address);
}
