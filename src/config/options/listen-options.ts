// Defines the address on which a listener accepts connections.

export interface ListenOptions {
  readonly host: string;
  /** 0 means any free port, which the configuration file writes as -1. */
  readonly port: number;
}
