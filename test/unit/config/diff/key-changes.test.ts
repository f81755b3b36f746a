import { expect, test } from "bun:test";
import { atOnce } from "../../../../src/base/gradual.ts";
import { changesBetween } from "../../../../src/config/diff/changes.ts";
import { fixedPartOf, keyChanges, keyRefusals } from "../../../../src/config/diff/key-changes.ts";
import {
  defaultsOf,
  formatPlain,
  type KeyTable,
} from "../../../../src/config/options/key-table.ts";
import { decodersOf, readEntries } from "../../../../src/config/sections/block-keys.ts";
import { Diagnostics } from "../../../../src/config/sections/diagnostics.ts";
import { sizeOf, stringOf } from "../../../../src/config/sections/expect.ts";
import { ConfigSources } from "../../../../src/config/syntax/include.ts";
import { parseText } from "../../../../src/config/syntax/parser.ts";
import { memoryDisk, optionsOf } from "../loading.ts";

type Values = Readonly<Record<"size" | "rate", number> & Record<"secret" | "label", string>>;

const table: KeyTable<Values> = {
  size: {
    names: "max_size size",
    read: sizeOf,
    default: 8,
    zeroMeansDefault: true,
    reload: "apply",
    format: formatPlain,
  },
  secret: { names: "secret", read: stringOf, default: "", reload: "restart" },
  rate: {
    names: "rate",
    read: sizeOf,
    default: 1,
    reload: "restart-while-enabled",
    restartName: "Rate",
    format: formatPlain,
  },
  label: { names: "label", read: stringOf, default: "", reload: "custom" },
};
const defaults = defaultsOf(table);

function read(text: string): Values {
  const sources = new ConfigSources(memoryDisk({}), () => undefined);
  const entries = atOnce(parseText({ path: "c", text }, sources));
  return readEntries(entries, decodersOf(table), defaultsOf(table), new Diagnostics());
}

test("a row is read under each of its names, and 0 selects the default only if it says so", () => {
  expect(read("size: 3")).toEqual({ size: 3, secret: "", rate: 1, label: "" });
  expect(read("max_size: 0, rate: 0")).toEqual({ size: 8, secret: "", rate: 0, label: "" });
});

test("a reload treats each row by its rule, and prints only values that have a format", () => {
  const next = read("size: 3, secret: s, rate: 2, label: l");
  expect(keyChanges(table, defaults, next, "block ")).toEqual([
    { kind: "setting", text: "Reloaded: block max_size = 3" },
  ]);
  expect(keyRefusals(table, defaults, next).map(({ text }) => text)).toEqual([
    "config reload not supported for secret",
    "config reload not supported for Rate: old=1, new=2",
  ]);
  expect(keyRefusals(table, defaults, next, false).map(({ name }) => name)).toEqual(["secret"]);
  expect(fixedPartOf(table, next)).toEqual({ ...defaults, secret: "s" });
});

test("the refusals of rows and of other options are in the order of nats-server", () => {
  const text = `max_closed_clients: 1, log_max_num: 1, max_pending: 2MB, http: 2, max_subs: 1
    port: 1, server_name: a, jetstream { max_buffered_size: 1, domain: d, strict: false }`;
  const { unsupported } = changesBetween(optionsOf("jetstream {}"), optionsOf(text));
  expect(unsupported.map((refusal) => / for (\w+)/.exec(refusal)?.[1])).toEqual([
    ...["ServerName", "Port", "MaxSubs", "HTTPPort", "MaxPending", "LogMaxFiles"],
    ...["MaxClosedClients", "NoJetStreamStrict", "JetStreamDomain", "StreamMaxBufferedSize"],
  ]);
});
