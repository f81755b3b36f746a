import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { closeSync, existsSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { devNull, tmpdir } from "node:os";
import { join } from "node:path";
import { BunDisk } from "../../../../src/host/disk/bun-disk.ts";
import { ConsoleLog, isTerminal } from "../../../../src/host/logging/console-log.ts";
import type { LogSettings } from "../../../../src/ports/log.ts";
import { lacks } from "../../../support/system-features.ts";

const settings: LogSettings = {
  isDebug: false,
  isTrace: false,
  logTime: true,
  logTimeUtc: true,
  format: "text",
  file: null,
  remoteSyslog: null,
  syslog: false,
  sizeLimit: 0,
  maxFiles: 0,
};

/** 2026-11-22 21:45:52.349810123 UTC, a second later on each call of `tick`. */
class SteppedClock {
  nanos = 1_795_383_952_349_810_123n;
  wallMillis(): number {
    return Number(this.nanos / 1_000_000n);
  }
  wallNanos(): bigint {
    return this.nanos;
  }
  monotonicMillis(): number {
    return 0;
  }
}

const disk = new BunDisk();
const logs: ConsoleLog[] = [];
let directory = "";

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "midge-log-"));
});

afterEach(() => {
  // This closes the log files, so that Windows can remove their directory.
  for (const log of logs.splice(0)) {
    log.configure(settings);
  }
  rmSync(directory, { recursive: true, force: true });
});

function logTo(out: string[], isColored = false): { log: ConsoleLog; clock: SteppedClock } {
  const clock = new SteppedClock();
  const write = (text: string): void => {
    out.push(text);
  };
  const log = new ConsoleLog({ clock, disk, pid: 42, write, isColored });
  logs.push(log);
  return { log, clock };
}

describe("a log file that cannot be written", () => {
  test.skipIf(lacks("/dev/full"))("loses its lines without affecting anything else", () => {
    const { log } = logTo([]);
    log.configure({ ...settings, file: "/dev/full" });
    log.notice("lost");
  });

  test.skipIf(lacks("unlinking of open files"))(
    "stays in use when it cannot be rotated or reopened",
    () => {
      const { log } = logTo([]);
      const within = join(directory, "logs");
      const path = join(within, "log");
      disk.makeDirectory(within);
      log.configure({ ...settings, file: path, sizeLimit: 100 });
      const descriptor = openSync(path, "r");
      rmSync(within, { recursive: true });
      expect(() => log.reopen()).toThrow("no such file or directory");
      for (const line of ["first", "second", "third"]) {
        log.notice(line.padEnd(60));
      }
      const text = readFileSync(descriptor, "utf8");
      closeSync(descriptor);
      expect(text).toMatch(
        /first.*\n.*second.*\n.*Unable to rotate the log file \(open .*\n.*third/,
      );
    },
  );
});

describe("the log", () => {
  test("writes lines as NATS servers do", () => {
    const out: string[] = [];
    const { log } = logTo(out);
    log.configure(settings);
    log.notice("Server is ready");
    expect(out).toEqual(["[42] 2026/11/22 21:45:52.349810 [INF] Server is ready\n"]);
  });

  test("writes one JSON object per line, with stable field names", () => {
    const out: string[] = [];
    const { log } = logTo(out, true);
    log.configure({ ...settings, format: "json", isDebug: true });
    log.warn('a "word"\nand a line');
    log.debug("127.0.0.1:4711 - cid:7 - Client connection closed: Client Closed");
    expect(out.every((line) => line.endsWith("}\n"))).toBe(true);
    expect(out.map((line) => JSON.parse(line))).toEqual([
      {
        time: "2026-11-22T21:45:52.349810123Z",
        level: "warn",
        pid: 42,
        message: 'a "word"\nand a line',
      },
      {
        time: "2026-11-22T21:45:52.349810123Z",
        level: "debug",
        pid: 42,
        connection: "cid:7",
        address: "127.0.0.1:4711",
        message: "127.0.0.1:4711 - cid:7 - Client connection closed: Client Closed",
      },
    ]);
  });

  test("has a label for every level", () => {
    const out: string[] = [];
    const { log } = logTo(out);
    log.configure({ ...settings, logTime: false, isDebug: true, isTrace: true });
    log.notice("a");
    log.warn("b");
    log.error("c");
    log.fatal("d");
    log.debug("e");
    log.trace("f");
    expect(out).toEqual([
      "[42] [INF] a\n",
      "[42] [WRN] b\n",
      "[42] [ERR] c\n",
      "[42] [FTL] d\n",
      "[42] [DBG] e\n",
      "[42] [TRC] f\n",
    ]);
  });

  test("leaves out debug and trace lines until they are switched on, also later", () => {
    const out: string[] = [];
    const { log } = logTo(out);
    log.configure({ ...settings, logTime: false });
    log.debug("unseen");
    log.trace("unseen");
    expect([log.isDebug, log.isTrace]).toEqual([false, false]);
    log.configure({ ...settings, logTime: false, isDebug: true });
    log.debug("seen");
    log.trace("unseen");
    expect([log.isDebug, log.isTrace]).toEqual([true, false]);
    expect(out).toEqual(["[42] [DBG] seen\n"]);
  });

  test("shows local time unless UTC is asked for", () => {
    const out: string[] = [];
    const { log, clock } = logTo(out);
    log.configure({ ...settings, logTimeUtc: false });
    log.notice("x");
    const local = new Date(clock.wallMillis());
    const time = [local.getHours(), local.getMinutes()].map((part) =>
      String(part).padStart(2, "0"),
    );
    expect(out[0]).toContain(` ${time.join(":")}:52.349810 `);
  });

  test("keeps six digits of microseconds when the second rolls over", () => {
    const out: string[] = [];
    const { log, clock } = logTo(out);
    log.configure(settings);
    clock.nanos += 1_000_000_000n - 349_809_000n;
    log.notice("x");
    expect(out).toEqual(["[42] 2026/11/22 21:45:53.000001 [INF] x\n"]);
  });

  test("is colored on a terminal", () => {
    const out: string[] = [];
    const { log } = logTo(out, true);
    log.configure({ ...settings, logTime: false });
    log.warn("x");
    expect(out).toEqual(["[42] [\x1b[0;93mWRN\x1b[0m] x\n"]);
  });

  test("goes to a file and nowhere else, without colors", () => {
    const out: string[] = [];
    const { log } = logTo(out, true);
    const file = join(directory, "a.log");
    log.configure({ ...settings, logTime: false, file });
    log.notice("one");
    expect(disk.readText(file)).toBe("[42] [INF] one\n");
    expect(out).toEqual([]);
  });

  test("reopens its file after it was moved", () => {
    const { log } = logTo([]);
    const file = join(directory, "a.log");
    expect(log.reopen()).toBe(false);
    log.configure({ ...settings, logTime: false, file });
    log.notice("before");
    disk.rename(file, `${file}.1`);
    log.notice("still the old file");
    expect(log.reopen()).toBe(true);
    log.notice("after");
    expect(disk.readText(file)).toBe("[42] [INF] after\n");
    expect(disk.readText(`${file}.1`)).toContain("still the old file");
  });

  test("keeps the old file when the new one cannot be opened", () => {
    const out: string[] = [];
    const { log } = logTo(out);
    log.configure({ ...settings, logTime: false });
    const file = join(directory, "no", "such", "a.log");
    expect(() => log.configure({ ...settings, file })).toThrow(
      `open ${file}: no such file or directory`,
    );
    log.notice("x");
    expect(out).toEqual(["[42] [INF] x\n"]);
  });

  test("rotates a file that grew too large and notes that in the new one", () => {
    const { log } = logTo([]);
    const file = join(directory, "a.log");
    log.configure({ ...settings, logTime: false, file, sizeLimit: 40 });
    log.notice("short");
    expect(disk.list(directory)).toEqual(["a.log"]);
    log.notice("a line that is longer than what is left");
    const [current, backup = ""] = disk.list(directory);
    expect(current).toBe("a.log");
    expect(backup).toMatch(/^a\.log\.2026\.11\.2[123]\.\d\d\.\d\d\.52\.349810123$/);
    expect(disk.readText(join(directory, backup))).toContain("longer than what is left");
    expect(disk.readText(file)).toBe(
      `[42] [INF] Rotated log, backup saved as ${JSON.stringify(join(directory, backup))}\n`,
    );
  });

  test("keeps the configured number of files, including the current one", () => {
    const { log, clock } = logTo([]);
    const file = join(directory, "a.log");
    disk.writeText(join(directory, "a.log.other"), "not a backup");
    log.configure({ ...settings, logTime: false, file, sizeLimit: 200, maxFiles: 3 });
    for (let round = 0; round < 5; round++) {
      clock.nanos += 1_000_000_000n;
      log.notice("x".repeat(200));
    }
    const backups = disk.list(directory).filter((name) => /\d$/.test(name));
    expect(backups.length).toBe(2);
    expect(disk.exists(join(directory, "a.log.other"))).toBe(true);
    expect(disk.readText(file)).toContain("Purged log file");
  });

  test("immediately rotates a file that is already too large at startup", () => {
    const { log } = logTo([]);
    const file = join(directory, "a.log");
    disk.writeText(file, "x".repeat(100));
    log.configure({ ...settings, logTime: false, file, sizeLimit: 50 });
    expect(disk.list(directory).length).toBe(2);
  });
});

/** Opening this device creates a new pseudo-terminal. */
const terminalMaker = "/dev/ptmx";

function answerFor(path: string): boolean {
  const descriptor = openSync(path, "r");
  try {
    return isTerminal(descriptor);
  } finally {
    closeSync(descriptor);
  }
}

describe("a terminal", () => {
  test.skipIf(lacks("Linux system calls") || !existsSync(terminalMaker))("is detected", () => {
    expect(answerFor(terminalMaker)).toBeTrue();
  });

  test("is not detected for a file or the null device", () => {
    expect(answerFor(import.meta.path)).toBeFalse();
    expect(answerFor(devNull)).toBeFalse();
  });

  test("is not detected for a closed descriptor", () => {
    const descriptor = openSync(devNull, "r");
    closeSync(descriptor);
    expect(isTerminal(descriptor)).toBeFalse();
  });
});
