import { expect, test } from "bun:test";
import { required } from "../../../src/base/assert.ts";
import {
  differencesOf,
  subjectsDefinedIn,
  updatedConfig,
} from "../../../src/definitions/differences.ts";
import { readDefinitionsFile } from "../../../src/definitions/read-definitions.ts";
import { risks } from "../../../src/definitions/update-rules.ts";
import type { JsonObject } from "../../../src/formats/json-fields.ts";
import { memoryPorts } from "../config/loading.ts";

const { discards, skips, skipsJobs, repeats, reducesReplicas, isPermanent, deletesConsumer } =
  risks;

function assetsIn(text: string) {
  return readDefinitionsFile("d.conf", memoryPorts({ "d.conf": text })).assets;
}

function storedBy(text: string): readonly JsonObject[] {
  return assetsIn(text).map(({ initial, given }) => ({
    retention: "limits",
    num_replicas: 3,
    ...initial,
    ...given,
  }));
}

/** Compares two definitions of a stream, or of its only consumer if it has one. */
function riskOf(stored: string, defined: string, isMidge = true): string | null {
  const others = '{ name: OTHER, subjects: "moved.>" }';
  const configs = storedBy(`streams: { name: S, ${stored} }`);
  const assets = assetsIn(`streams: [{ name: S, ${defined} }, ${others}]`);
  const differences = differencesOf(required(assets.at(-2), "a definition"), configs.at(-1) ?? {}, {
    stream: configs[0] ?? {},
    definedSubjects: subjectsDefinedIn(assets),
    isMidge,
  });
  expect(differences).not.toBeEmpty();
  return differences.find(({ risk }) => risk !== null)?.risk ?? null;
}

const from = (...sources: readonly string[]): string =>
  `sources: [${sources.map((fields) => `{ name: O, ${fields} }`).join()}]`;
const mapping = (src: string, dest: string): string =>
  `subject_transforms: [{ src: "${src}", dest: "${dest}" }]`;

test.each([
  ["", "description: new", null],
  ["subjects: a", "subjects: [a, b]", null],
  ["subjects: [a.x, a.y]", "subjects: a.*", null],
  ["subjects: [a, moved.x]", "subjects: a", null],
  ["subjects: S", "subjects: a", null],
  ["subjects: [a, b]", "subjects: a", skips],
  ["max_age: 1h, max_msgs: 5", "max_age: 0, max_msgs: 6", null],
  ["", "max_bytes: 1GB", discards],
  ["", "max_consumers: 1", skips],
  ["", "replicas: 5", null],
  ["", "replicas: 1", reducesReplicas],
  ["", "sealed: true", isPermanent],
  ["", "deny_purge: true", isPermanent],
  ["", "subject_delete_marker_ttl: 1h", isPermanent],
  ["allow_msg_ttl: true", "subject_delete_marker_ttl: 1h", null],
  ["", "consumer_limits { inactive_threshold: 1h }", deletesConsumer],
  ["consumer_limits { max_ack_pending: 5 }", "consumer_limits {}", null],
  ["duplicate_window: 2m", "duplicate_window: 1m", repeats],
  ["duplicate_window: 2m", "duplicate_window: 1h", null],
  ["", "max_msg_size: 1KB", null],
  [from(""), "max_msg_size: 1KB", skips],
  ["", 'metadata { "midge.write_caching": "true" }', discards],
  ["", 'metadata { "midge.tier.local_age": "1d" }', isPermanent],
  ['metadata { "midge.tier.local_age": "1d" }', 'metadata { "midge.tier.local_bytes": 1GB }', null],
  ["mirror { name: O }", "mirror: null", discards],
  ["", from(""), null],
  [from(""), "sources: []", discards],
  [from(""), from("filter_subject: a"), discards],
  [from(""), from("external { api: hub }"), discards],
  [from("external { api: hub }"), from("external { api: hub, deliver: d }"), null],
  [from("filter_subject: a.x"), from("filter_subject: a.*"), null],
  [from("filter_subject: a.x", "filter_subject: a.y"), from(""), null],
  [from("filter_subject: a.x"), from("filter_subject: a.x", "filter_subject: a.y"), null],
  [from("filter_subject: a.x"), from("filter_subject: a.x", "filter_subject: a.*"), repeats],
  [from("opt_start_seq: 9"), from("opt_start_seq: 1"), repeats],
  [from(mapping("a", "x")), from(mapping("a", "y")), repeats],
  [from(mapping("a", "x")), from(mapping("a", "x"), mapping("b", "y")), null],
])("a stream's update from %j to %j has the risk %j", (stored, defined, risk) => {
  expect(riskOf(stored, defined)).toBe(risk);
});

test("on nats-server, a source may be added but not widened", () => {
  const narrow = "filter_subject: a.x";
  expect(riskOf(from(narrow), from(narrow, "filter_subject: b"), false)).toBeNull();
  expect(riskOf(from(narrow), from(""), false)).toBe(risks.repeatsOnNatsServer);
});

test("only on Midge may a mirror begin to reject new messages", () => {
  expect(riskOf("mirror { name: O }", "discard: new")).toBeNull();
  expect(riskOf("mirror { name: O }", "discard: new", false)).toBe(skips);
});

test.each([
  ["limits", "ack_wait: 1m", "ack_wait: 1s", null],
  ["limits", "filter_subject: a", "filter_subjects: [a, b]", null],
  ["limits", "filter_subjects: [a, b]", "filter_subject: a", skips],
  ["interest", "filter_subject: a", "filter_subjects: [a, b]", discards],
  ["workqueue", "filter_subject: a", "filter_subjects: [a, b]", null],
  ["workqueue", "filter_subjects: [a, b]", "filter_subject: a", skipsJobs],
  ["workqueue", "filter_subject: a", "filter_subjects: [a]", null],
  ["limits", "max_deliver: 5", "max_deliver: -1", null],
  ["limits", "", "max_deliver: 5", skips],
  ["limits", "", "inactive_threshold: 1d", deletesConsumer],
  ["limits", "", "headers_only: true", skips],
  ["limits", "num_replicas: 0", "num_replicas: 1", reducesReplicas],
  ["limits", "num_replicas: 1", "num_replicas: 0", null],
  ["limits", "", "dead_letter_subject: dead", null],
  ["limits", "dead_letter_subject: dead", 'dead_letter_subject: ""', discards],
])("with %s retention, a consumer's update from %j to %j has the risk %j", (policy, ...rest) => {
  const [stored, defined, risk] = rest;
  const stream = (fields: string) => `retention: ${policy}, consumers: { name: c, ${fields} }`;
  expect(riskOf(stream(stored), stream(defined))).toBe(risk);
});

test.each([
  ["ttl: 1h, duplicate_window: 2m", "ttl: 30s", 30e9],
  ["ttl: 30s, duplicate_window: 30s", "ttl: 1h", 0],
  ["ttl: 30s, duplicate_window: 30s", "ttl: 0", 0],
  ["ttl: 30s, duplicate_window: 10s", "ttl: 1h", 10e9],
  ["ttl: 1h, duplicate_window: 1h", "ttl: 2h", 3600e9],
  ["ttl: 30s, mirror { name: o }", "ttl: 1m, mirror { name: o }", 60e9],
])("a bucket's update from %j to %j requests the duplicate window %d", (stored, defined, nanos) => {
  const [config = {}] = storedBy(`buckets: { name: b, ${stored} }`);
  const [definition] = assetsIn(`buckets: { name: b, ${defined} }`);
  expect(updatedConfig(required(definition, "a bucket"), config)["duplicate_window"]).toBe(nanos);
});
