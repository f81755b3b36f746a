// Defines the address on which a listener accepts connections, and the valid port numbers.

export interface ListenOptions {
  readonly host: string;
  /** 0 means any free port, which the configuration file writes as -1. */
  readonly port: number;
}

const largestPort = 65_535;

/** Describes the valid values in error messages. */
export const portForm: string = `a port from 0 to ${largestPort}, or -1 for a random free port`;

/** Validates a port as the user writes it, where -1 means any free port. */
export function isPort(port: number): boolean {
  return port >= -1 && port <= largestPort;
}
