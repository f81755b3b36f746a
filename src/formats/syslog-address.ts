// Parses the address of a remote syslog server: udp://host:514, tcp://host:514 or unix:///path.

export type SyslogAddress =
  | { readonly network: "udp" | "tcp"; readonly host: string; readonly port: number }
  | { readonly network: "unix"; readonly path: string };

export const syslogForm = "udp://host:port, tcp://host:port or unix:///path";

const onNetwork = /^(udp|tcp):\/\/(?:\[([0-9a-f:.]+)\]|([^/:\s]+)):(\d{1,5})\/?$/i;
const onMachine = /^unix:\/\/(\/\S+)$/i;
const highestPort = 65_535;

/** Returns null if the text is not a valid syslog address. */
export function parseSyslogAddress(text: string): SyslogAddress | null {
  const path = onMachine.exec(text)?.[1];
  if (path !== undefined) {
    return { network: "unix", path };
  }
  const [, network, address, name, digits] = onNetwork.exec(text) ?? [];
  const port = Number(digits);
  return network === undefined || port === 0 || port > highestPort
    ? null
    : {
        network: network.toLowerCase() === "udp" ? "udp" : "tcp",
        host: address ?? name ?? "",
        port,
      };
}
