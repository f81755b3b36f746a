import { expect, test } from "bun:test";
import { notesOnFlags } from "../../../src/config/flags.ts";
import { defaultOptions } from "../../../src/config/options/options.ts";
import { load } from "./loading.ts";

test.each([
  ["jetstream { store_dir: “/srv/secret” }", '"store_dir" has typographic quotes'],
  ["authorization { token: ‘secret’ }", '"token" has typographic quotes'],
  ["server_tags: [a, „secret“]", '"server_tags" has typographic quotes'],
  ['server_name: “secret"', '"server_name" has typographic quotes'],
  ["P = “secret”, authorization { token: $P }", '"token" has typographic quotes'],
  ["accounts { “A” {} }", '"“A”" has typographic quotes'],
  ['jetstream { store_dir: "C:\\nats\\temp" }', '"store_dir" contains a control character'],
  ["log_file: logs\\new.log", '"log_file" contains a control character'],
  ['jetstream { store_dir: "~/secret" }', '"store_dir" begins with ~'],
  ["PidFile: $FROM_ENVIRONMENT", '"PidFile" begins with ~'],
])("%s is accepted with one note, which omits the value", (text, note) => {
  const { notes, warnings } = load(text, { FROM_ENVIRONMENT: "~/secret" });
  expect([notes, warnings]).toEqual([[expect.stringContaining(note)], []]);
  expect(notes[0]).toMatch(/^t\.conf:1:\d+: /);
  expect(notes[0]).not.toContain("secret");
});

test.each([
  "jetstream { store_dir: 'C:\\nats\\temp' }",
  'jetstream { store_dir: "C:\\\\nats\\\\temp" }',
  'jetstream { store_dir: "C:/PROGRA~1/Ann’s “data”" }',
  "jetstream {\r\n  store_dir: /srv/nats\r\n}\r\nlog_file: a.log\r\n",
  'authorization { user: "’t Hooft", password: "~a\\tb" }',
  'server_metadata { about: "“A” is short for:\\nall" }',
  'server_metadata { config_file: "~/a" }',
  'leafnodes { remotes: [{ url: "nats://hub", credentials: "~/a.creds" }] }',
])("%p has no note", (text) => {
  expect(load(text, { HOME: "/home/a" }).notes).toEqual([]);
});

test("a ~ that the shell has left in a flag gets a note", () => {
  expect(notesOnFlags(defaultOptions, { storeDir: "~/nats", logFile: "a~" })).toEqual([
    expect.stringContaining("flag -sd begins with ~"),
  ]);
});

test("a value in a block that is used twice gets one note", () => {
  const users =
    "{ user: a, password: a, permissions: $P }, { user: b, password: b, permissions: $P }";
  expect(load(`P = { publish: “a” }, authorization { users: [${users}] }`).notes).toHaveLength(1);
});
