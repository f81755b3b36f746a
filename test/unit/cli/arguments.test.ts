import { describe, expect, test } from "bun:test";
import { parseArguments, type Request } from "../../../src/cli/arguments.ts";
import type { Flags } from "../../../src/config/flags.ts";

function parse(line: string): Request {
  return parseArguments(line.split(" ").filter(Boolean));
}

function flagsOf(line: string): Flags {
  const request = parse(line);
  if (request.kind !== "serve" && request.kind !== "check") {
    throw new Error(`not served: ${JSON.stringify(request)}`);
  }
  return request.flags;
}

describe("the command line", () => {
  test("without arguments starts a server with the defaults", () => {
    expect(parse("")).toEqual({ kind: "serve", flags: {} });
  });

  test("accepts one or two dashes, and a value after a space or an equals sign", () => {
    for (const line of ["-p 4333", "--p 4333", "-p=4333", "--port=4333", "-port 4333"]) {
      expect(flagsOf(line).port, line).toBe(4333);
    }
  });

  test("lets the last of two equal flags win", () => {
    expect(flagsOf("-p 1 -port 2").port).toBe(2);
  });

  test("takes a negative number for a value, not for a flag", () => {
    expect(flagsOf("-p -1 -m -1")).toMatchObject({ port: -1, httpPort: -1 });
  });

  test("reads integers in every base that Go reads", () => {
    expect(flagsOf("-p 0x10").port).toBe(16);
    expect(flagsOf("-p 010").port).toBe(8);
    expect(flagsOf("-p 0b11").port).toBe(3);
    expect(flagsOf("-p 1_000").port).toBe(1000);
  });

  test("expands combined flags into their parts", () => {
    expect(flagsOf("-DVV")).toMatchObject({ debug: true, trace: true, traceVerbose: true });
    expect(flagsOf("-DV=false")).toMatchObject({ debug: false, trace: false });
  });

  test("does not treat the argument after a boolean flag as its value", () => {
    expect(parse("-D false")).toEqual({
      kind: "refused",
      message: 'unrecognized command: "false"',
    });
  });

  test("stops at two dashes", () => {
    expect(flagsOf("-D --")).toMatchObject({ debug: true });
    expect(parse("-- -D")).toMatchObject({ kind: "refused" });
  });

  test("reads the syslog and profiler flags", () => {
    expect(flagsOf("-s -r x --profile 6000")).toMatchObject({
      syslog: true,
      remoteSyslog: "x",
      profilePort: 6000,
    });
  });

  test("reports an invalid flag with Go's wording and a suggestion", () => {
    const port = "it takes a port from 0 to 65535, or -1 for a random free port";
    const cases: Record<string, string> = {
      "-x": "flag provided but not defined: -x (-h lists all flags)",
      "--y=1": "flag provided but not defined: -y (-h lists all flags)",
      "-d": "flag provided but not defined: -d (did you mean -D?)",
      "--prot 1": "flag provided but not defined: -prot (did you mean -port?)",
      "--store-dir x": "flag provided but not defined: -store-dir (did you mean -store_dir?)",
      "-p": "flag needs an argument: -p",
      "-p abc": `invalid value "abc" for flag -p: ${port}`,
      "-m 65536": `invalid value "65536" for flag -m: ${port}`,
      "-p -2": `invalid value "-2" for flag -p: ${port}`,
      "--log_size_limit 99999999999999999999":
        'invalid value "99999999999999999999" for flag -log_size_limit: it takes an integer',
      "--DV=maybe": 'invalid boolean value "maybe" for -DV: it takes true or false',
      "---x": "bad flag syntax: ---x",
      "-=x": "bad flag syntax: -=x",
    };
    for (const [line, message] of Object.entries(cases)) {
      expect(parse(line), line).toEqual({ kind: "misused", message });
    }
  });

  test("accepts only the words version and help", () => {
    expect(parse("version")).toEqual({ kind: "version" });
    expect(parse("-D HELP")).toEqual({ kind: "help" });
    expect(parse("serve")).toEqual({ kind: "refused", message: 'unrecognized command: "serve"' });
  });

  test("gives version precedence over help, and both over signals and checks", () => {
    expect(parse("-h -v -t")).toEqual({ kind: "version" });
    expect(parse("-t --help -sl ldm")).toEqual({ kind: "help" });
    expect(parse("-t -sl ldm=1")).toEqual({ kind: "signal", command: "ldm=1" });
    expect(parse("-t -c x.conf")).toMatchObject({ kind: "check", flags: { config: "x.conf" } });
  });
});
