// Provides a log for tests that records the lines that need an operator's attention.

import { SilentLog } from "../../../src/host/silent-log.ts";

export class KeepingLog extends SilentLog {
  readonly complaints: string[] = [];

  override error(text?: string): void {
    this.complaints.push(text ?? "");
  }

  override warn(text?: string): void {
    this.complaints.push(text ?? "");
  }
}
