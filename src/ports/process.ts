// Defines the interface for information about the server's process and machine.

export interface ProcessInfo {
  readonly pid: number;
  readonly executableName: string;
  readonly hostName: string;
  readonly cores: number;
  /** The machine's memory in bytes, or the process's memory limit if that is lower. */
  readonly memoryBytes: number;
  /** The current resident set size. */
  residentBytes(): number;
  /** Recent CPU use as a percentage of one core, measured since an earlier call at least half a second ago. */
  cpuPercent(): number;
  /** CPU time used since the process started, summed over all cores. */
  cpuSeconds(): number;
  environment(name: string): string | undefined;
}
