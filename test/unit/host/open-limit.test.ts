import { expect, test } from "bun:test";
import { OpenLimit } from "../../../src/host/open-limit.ts";
import { lacks } from "../../support/system-features.ts";

/** A fake system that fails with EMFILE until a file is closed. */
function full(): { open: () => string; close: () => void; tries: () => number } {
  let isFull = true;
  let tries = 0;
  return {
    open: () => {
      tries++;
      if (isFull) {
        throw Object.assign(new Error("too many open files"), { code: "EMFILE" });
      }
      return "opened";
    },
    close: () => {
      isFull = false;
    },
    tries: () => tries,
  };
}

test.skipIf(lacks("a descriptor limit"))("the limit of the process is known", () => {
  const { max } = new OpenLimit();
  expect(max).toBeGreaterThanOrEqual(64);
  const child = Bun.spawnSync(
    ["sh", "-c", 'ulimit -n 77 && exec "$0" -e "$1"', process.execPath, printLimit],
    { cwd: import.meta.dir },
  );
  expect(child.stdout.toString().trim()).toBe("77");
});

const printLimit =
  'import { OpenLimit } from "../../../src/host/open-limit.ts"; console.log(new OpenLimit().max)';

test("at the limit, an owner of open files closes one and the open succeeds", () => {
  const limit = new OpenLimit(100);
  const system = full();
  using _share = limit.share(0, () => {
    system.close();
    return true;
  });
  expect(limit.within(system.open)).toBe("opened");
  expect(system.tries()).toBe(2);
});

test.skipIf(lacks("a descriptor limit"))(
  "if no file can be closed, the reserved descriptors are used, and then the open fails",
  () => {
    const limit = new OpenLimit(100);
    const system = full();
    using _share = limit.share(3, () => false);
    expect(() => limit.within(system.open)).toThrow("too many open files");
    expect(system.tries()).toBe(4);
  },
);

test("other failures are not retried", () => {
  const limit = new OpenLimit(100);
  let asked = 0;
  using _share = limit.share(1, () => {
    asked++;
    return true;
  });
  expect(() =>
    limit.within(() => {
      throw Object.assign(new Error("no such file"), { code: "ENOENT" });
    }),
  ).toThrow("no such file");
  expect(asked).toBe(0);
});
