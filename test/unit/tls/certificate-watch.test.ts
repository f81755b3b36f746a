import { expect, test } from "bun:test";
import { ServerError } from "../../../src/base/server-error.ts";
import { CertificateWatch, type Renewable } from "../../../src/tls/certificate-watch.ts";
import { SimulatedTime } from "../../simulation/host/simulated-time.ts";
import { KeptLog } from "../broker/broker-rig.ts";

const minute = 60_000;
const day = 24 * 60 * minute;

/** Files that a test changes. */
class Files implements Renewable {
  earliestExpiryMillis: number | null;
  warnings: ReadonlySet<string> = new Set();
  error = "";
  isOther = false;
  looks = 0;

  constructor(expiry: number | null) {
    this.earliestExpiryMillis = expiry;
  }

  renew(): boolean {
    this.looks += 1;
    if (this.error !== "") {
      throw new ServerError("tls", this.error);
    }
    return this.isOther;
  }
}

function watch(days: number | null): { files: Files; time: SimulatedTime; log: KeptLog } {
  const time = new SimulatedTime();
  const log = new KeptLog();
  const files = new Files(days === null ? null : time.wallMillis() + days * day);
  new CertificateWatch({ clock: time, timers: time, log }, files);
  return { files, time, log };
}

test("a certificate renewed on disk is loaded within a minute", () => {
  const { files, time, log } = watch(100);
  time.advance(minute);
  expect([files.looks, log.lines]).toEqual([1, []]);
  files.isOther = true;
  time.advance(minute);
  expect(log.lines).toEqual(["INF Renewed TLS certificates are now in use"]);
});

test("an unusable certificate is logged once, and not while it may still be being written", () => {
  const { files, time, log } = watch(100);
  files.error = "no";
  time.advance(minute);
  expect(log.lines).toEqual([]);
  time.advance(5 * minute);
  const told = ["ERR TLS certificates were not renewed, the previous ones remain in use: no"];
  expect(log.lines).toEqual(told);
  files.error = "";
  time.advance(minute);
  files.error = "no";
  time.advance(2 * minute);
  expect(log.lines).toEqual([...told, ...told]);
});

test("an expiring certificate causes a daily warning", () => {
  const { time, log } = watch(15);
  expect(log.lines).toEqual([]);
  time.advance(day + minute);
  expect(log.lines).toHaveLength(1);
  expect(log.lines[0]).toStartWith("WRN A TLS certificate expires at ");
  time.advance(day + minute);
  expect(log.lines).toHaveLength(2);
  expect(watch(-1).log.lines[0]).toStartWith("WRN A TLS certificate expired at ");
});

test("a server without its own certificates still checks its CA files", () => {
  const { files, time, log } = watch(null);
  time.advance(10 * minute);
  expect([files.looks, log.lines]).toEqual([10, []]);
});

test("the warning about a replaced certificate is logged once", () => {
  const { files, time, log } = watch(100);
  files.warnings = new Set(["reissue it"]);
  time.advance(3 * minute);
  expect(log.lines).toEqual(["WRN reissue it"]);
});
