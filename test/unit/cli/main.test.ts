import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";

const main = resolve(import.meta.dir, "../../../src/cli/main.ts");
let directory = "";

beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "midge-cli-"));
  const files: Record<string, string> = {
    "good.conf": "port: -1\n",
    "unknown.conf": "port: -1\nfoo: 1\n",
    "broken.conf": "port: -1\nlisten: [\n",
    "unbuilt.conf": "port: -1\njetstream { tpm { keys_file: x } }\n",
    "louder.conf": "port: -1\ndebug: true\n",
    "renamed.conf": "port: -1\nserver_name: other\n",
    "accounts.conf":
      'accounts {\n A { imports: [{ stream: { account: "Z", subject: "x" } }] }\n}\n',
  };
  for (const [name, text] of Object.entries(files)) {
    writeFileSync(join(directory, name), text);
  }
});

afterAll(() => {
  rmSync(directory, { recursive: true, force: true });
});

function run(...args: string[]): { code: number | null; out: string; err: string } {
  const done = Bun.spawnSync([process.execPath, main, ...args], { cwd: directory });
  return { code: done.exitCode, out: done.stdout.toString(), err: done.stderr.toString() };
}

describe("the program", () => {
  test("prints its version and usage on stdout and exits with 0", () => {
    for (const flag of ["-v", "--version", "version"]) {
      const { code, out, err } = run(flag);
      expect({ code, err }).toEqual({ code: 0, err: "" });
      expect(out).toMatch(/^midge: v\d+\.\d+\.\d+ \(midge \d+\.\d+\.\d+(?:\+[0-9a-f]{8})?\)\n$/);
    }
    expect(run("-h")).toMatchObject({ code: 0, err: "" });
    const { out: help } = run("-h");
    expect(help).toContain("--ports_file_dir");
    expect(help).not.toContain("PROGRAM");
  });

  test("fails on an unknown flag with one line that names it", () => {
    expect(run("--prot", "4222")).toEqual({
      code: 1,
      out: "",
      err: "flag provided but not defined: -prot (did you mean -port?)\n",
    });
  });

  test("does not repeat a very long flag or command", () => {
    for (const argument of [`--${"k".repeat(10_000)}`, "k".repeat(10_000)]) {
      expect(run(argument).err).toMatch(/^.{1,300}\[\d+ characters omitted\].{1,256}\n$/);
    }
  });

  test("checks and shows a configuration with the config commands", () => {
    expect(run("config", "check", "good.conf", "--strict")).toMatchObject({ code: 1 });
    expect(run("config", "check", "good.conf").code).toBe(0);
    const checked = run("config", "check", "accounts.conf", "--json");
    expect(checked).toMatchObject({ code: 1, err: "" });
    expect(JSON.parse(checked.out)).toMatchObject({ valid: false, errors: 1 });
    expect(run("config", "show", "good.conf", "-m", "8222").out).toContain("http_port: 8222 ");
    expect(JSON.parse(run("config", "schema").out)).toMatchObject({ type: "object" });
    expect(run("config")).toMatchObject({
      code: 1,
      out: expect.stringContaining("config check FILE"),
    });
  });

  test("has a doctor for stores and servers", () => {
    expect(run("doctor")).toMatchObject({ code: 1, out: expect.stringContaining("doctor DIR") });
    expect(run("doctor", ".")).toMatchObject({
      code: 1,
      out: ".: no Midge store found\n",
    });
  });

  test("fails on an unknown word", () => {
    expect(run("serve")).toEqual({
      code: 1,
      out: "",
      err: 'midge: unrecognized command: "serve"\n',
    });
  });

  test("fails on a configuration file that is missing, malformed or has unknown keys", () => {
    expect(run("-c", "missing.conf")).toEqual({
      code: 1,
      out: "",
      err: "midge: open missing.conf: no such file or directory\n",
    });
    expect(run("-c", "unknown.conf")).toMatchObject({
      code: 1,
      err: 'midge: unknown.conf:2:1: unknown field "foo"\n',
    });
    expect(run("-c", "broken.conf").err).toStartWith("midge: Parse error on line 3: '");
  });

  test("rejects unsupported features", () => {
    const byFile = run("-c", "unbuilt.conf");
    expect(byFile.code).toBe(1);
    expect(byFile.err).toContain("unbuilt.conf:2:13");
    expect(byFile.err).toContain("not supported yet");
  });

  test("checks whether a reload can switch to another file", () => {
    const to = (file: string) => run("-t", "-c", "good.conf", "--test_reload", file);
    const [louder, renamed] = [to("louder.conf"), to("renamed.conf")];
    expect(louder.code).toBe(0);
    expect(louder.err).toEndWith("configuration file louder.conf can be reloaded\n");
    expect(renamed.code).toBe(3);
    expect(renamed.err).toContain("config reload not supported for ServerName");
    expect(to("broken.conf").code).toBe(1);
    expect(run("--test_reload", "good.conf").err).toContain("only be used together with -t");
  });

  test("checks a file without serving it", () => {
    const { code, out, err } = run("-t", "-c", "good.conf");
    expect({ code, out }).toEqual({ code: 0, out: "" });
    expect(err).toMatch(
      /^midge: configuration file good\.conf is valid \(sha256:[0-9a-f]{64}\)\n$/,
    );
    expect(run("-t")).toMatchObject({
      code: 1,
      err: "midge: must specify [-c, --config] option to check configuration file syntax\n",
    });
  });

  test("names the location of an error that appears only when accounts are linked", () => {
    // On the first line of a file, nats-server counts columns from 0.
    const expected = 'midge: accounts.conf:1:0: "Z" account not defined for stream import\n';
    expect(run("-t", "-c", "accounts.conf")).toMatchObject({ code: 1, err: expected });
    expect(run("-c", "accounts.conf")).toMatchObject({ code: 1, err: expected });
  });

  test("fails with a fatal line when it cannot bind its address", () => {
    const { code, err } = run("-a", "192.0.2.1", "-p", "-1");
    expect(code).toBe(1);
    expect(err).toContain('[FTL] Error listening on port: 192.0.2.1:0, "listen tcp 192.0.2.1:0');
  });

  test("fails when its log file cannot be opened", () => {
    expect(run("-p", "-1", "-l", "no/such/folder/log")).toMatchObject({
      code: 1,
      err: "midge: error opening file: open no/such/folder/log: no such file or directory\n",
    });
  });

  test("stops on an internal error, and logs the exception", () => {
    const preloaded = join(directory, "fault.ts");
    const rows = ["throw fault;", "void Promise.reject(fault);"];
    for (const row of rows) {
      const fault = 'new Error("broken invariant", { cause: new TypeError("inner") })';
      const whenListening = `const { listen } = Bun;
        Bun.listen = (options) => {
          setTimeout(() => { const fault = ${fault}; ${row} });
          return listen(options);
        };`;
      writeFileSync(preloaded, whenListening);
      const command = [process.execPath, "--preload", preloaded, main, "-a", "127.0.0.1", "-p"];
      const done = Bun.spawnSync([...command, "-1"], { cwd: directory, timeout: 15_000 });
      expect(done.exitCode).toBe(2);
      const text = done.stderr.toString();
      expect(text).toContain(
        "[FTL] A fault of the server (an internal error) is stopping it: Error: broken",
      );
      expect(text).toContain("\ncaused by TypeError: inner\n");
    }
  });

  test("says why a signal could not be sent", () => {
    expect(run("-sl", "ldm=2147483646")).toMatchObject({
      code: 1,
      err: 'midge: \nsignal "ldm" 2147483646: no such process\n',
    });
  });
});
