// Validates port numbers in configuration keys and flags.

const largestPort = 65_535;

/** Describes the valid values in error messages. */
export const portForm: string = `a port from 0 to ${largestPort}, or -1 for a random free port`;

/** Validates a port as the user writes it, where -1 means any free port. */
export function isPort(port: number): boolean {
  return port >= -1 && port <= largestPort;
}
