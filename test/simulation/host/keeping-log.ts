// Provides a log for tests that records the lines that need an operator's attention.

import { markFatal } from "../../../src/base/input-guard.ts";
import { SilentLog } from "../../../src/host/logging/silent-log.ts";

let areAssertionsExpected = false;

/** For a test that breaks an invariant on purpose, until the result is disposed. */
export function expectAssertions(): Disposable {
  areAssertionsExpected = true;
  return {
    [Symbol.dispose]: (): void => {
      areAssertionsExpected = false;
    },
  };
}

/**
 * A contained assertion fails the test, which could otherwise take the halted stream for one of
 * its own faults.
 */
export function rejectAssertion(text: string): void {
  const isAssertion = /: AssertionError: (?!injected)/.test(text);
  if (isAssertion && !areAssertionsExpected) {
    throw markFatal(new Error(text));
  }
}

export class KeepingLog extends SilentLog {
  readonly complaints: string[] = [];

  override error(text = ""): void {
    this.complaints.push(text);
    rejectAssertion(text);
  }

  override warn(text?: string): void {
    this.complaints.push(text ?? "");
  }
}
