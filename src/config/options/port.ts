// Which numbers are ports, for keys and flags alike.

const largestPort = 65_535;

/** For a message that says what was expected. */
export const portForm: string = `a port from 0 to ${largestPort}, or -1 for a random free port`;

/** As written: -1 is any free port. */
export function isPort(port: number): boolean {
  return port >= -1 && port <= largestPort;
}
