// Reads and validates definitions, from a file in JSON or the configuration syntax, or from an
// object. All errors are reported at once.

import { atOnce, type Gradual } from "../base/gradual.ts";
import { pushAll } from "../base/lists.ts";
import { keyValueConfig, maxHistory, objectStoreConfig } from "../client/bucket-config.ts";
import { ConfigError } from "../config/config-error.ts";
import type { ConfigPorts } from "../config/load.ts";
import { Diagnostics, reasonWithHint, WrongType } from "../config/sections/diagnostics.ts";
import { entriesOf } from "../config/sections/expect.ts";
import { ConfigSources, type SourceFile } from "../config/syntax/include.ts";
import { parseText } from "../config/syntax/parser.ts";
import {
  type ConfigEntries,
  type ConfigNode,
  locationOf,
  valueUnder,
} from "../config/syntax/tree.ts";
import { assetNameForm } from "../formats/asset-name.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import { metadataSettings } from "../formats/metadata-settings.ts";
import { withBucketOrigins } from "./bucket-origins.ts";
import type { AccountDefinitions, Definition } from "./definition.ts";
import { definitionsJson } from "./definitions-json.ts";
import {
  type FieldKind,
  type FieldKinds,
  integerIn,
  itemsIn,
  ownMetadata,
  readFields,
  text,
} from "./field-kinds.ts";
import { consumerFields, streamFields } from "./fields.ts";

type Ports = Pick<ConfigPorts, "disk" | "environment">;

/** Describes one of the top-level lists. */
interface ListKind {
  readonly noun: string;
  readonly fields: FieldKinds;
  /** The names that the client libraries use, with the fields that they stand for. */
  readonly synonyms: Readonly<Record<string, keyof typeof streamFields>>;
  initial(name: string): JsonObject;
}

/** A list that has a reader of its own. */
const nested: FieldKind = { read: () => undefined, print: () => "", write: () => undefined };
const { subjects: _subjects, ...bucketFields } = streamFields;
const { mirror: _mirror, sources: _sources, ...objectStoreFields } = bucketFields;
const streamSynonyms = { replicas: "num_replicas" } as const;
const storeSynonyms = {
  ...streamSynonyms,
  bucket: "name",
  ttl: "max_age",
  max_bucket_size: "max_bytes",
} as const;

const streamKind: ListKind = {
  noun: "stream",
  fields: streamFields,
  synonyms: streamSynonyms,
  initial: (name) => ({ name }),
};

const lists: ReadonlyMap<string, ListKind> = new Map([
  ["streams", streamKind],
  [
    "buckets",
    {
      noun: "bucket",
      fields: bucketFields,
      synonyms: {
        ...storeSynonyms,
        history: "max_msgs_per_subject",
        max_value_size: "max_msg_size",
      },
      initial: keyValueConfig,
    },
  ],
  [
    "object_stores",
    {
      noun: "object store",
      fields: objectStoreFields,
      synonyms: storeSynonyms,
      initial: objectStoreConfig,
    },
  ],
] satisfies [string, ListKind][]);

/** The top-level keys by which a file of the nats CLI describes a consumer. */
const consumerMarks: readonly string[] = ["stream_name", "durable_name", "ack_policy"];
const streamMarks: readonly string[] = ["config", "name"];
const consumerAdvice =
  'a consumer belongs in its stream, as in {"streams": [{"name": "ORDERS", "consumers": [...]}]}';
const streamAdvice =
  'a stream belongs in the list "streams", as in {"streams": [{"name": "ORDERS"}]}';

/** Throws ConfigError, with a line for each error. */
export function readDefinitionsFile(path: string, ports: Ports): AccountDefinitions {
  return complete(readStartupDefinitions(path, ports));
}

function complete(definitions: AccountDefinitions): AccountDefinitions {
  if (definitions.skipped.length > 0) {
    throw new ConfigError(definitions.skipped.join("\n"));
  }
  return definitions;
}

/**
 * Like `readDefinitionsFile`, but skips an entry whose age was probably meant in another unit.
 * Midge 1.9 accepts such a file, and an upgraded server must still start with it.
 */
export function readStartupDefinitions(path: string, ports: Ports): AccountDefinitions {
  if (/\.ya?ml$/i.test(path)) {
    throw new ConfigError(`${path}: YAML is not supported: use JSON or the configuration syntax`);
  }
  return read(path, ports, locationOf, (sources) =>
    sources.withFile(path, (file) => parseWhole(file, sources)),
  );
}

function* parseWhole(file: SourceFile, sources: ConfigSources): Gradual<ConfigEntries> {
  if (file.text.trimStart().startsWith("[")) {
    throw new ConfigError('the file must be an object, as in {"streams": [...]}');
  }
  if (file.text.trimStart().startsWith("```")) {
    throw new ConfigError("remove the Markdown fence (```) around the definitions");
  }
  const entries = yield* parseText(file, sources);
  if (entries.length === 0) {
    throw new ConfigError("the file defines nothing");
  }
  return entries;
}

/** Throws ConfigError, with a line for each error. */
export function readDefinitionsObject(object: object, ports: Ports): AccountDefinitions {
  const file = { path: "definitions", text: definitionsJson(object) };
  const definitions = read(
    file.path,
    ports,
    () => file.path,
    (sources) => parseText(file, sources),
  );
  return complete(definitions);
}

function read(
  path: string,
  { disk, environment }: Ports,
  locate: (node: ConfigNode) => string,
  parse: (sources: ConfigSources) => Gradual<ConfigEntries>,
): AccountDefinitions {
  const diagnostics = new Diagnostics();
  const sources = new ConfigSources(disk, environment);
  // The parser keeps only the last of equal keys. The lists of included files must add up instead.
  const listNodes = new Set<ConfigNode>();
  sources.onValue = (node, former) => {
    if (lists.has(node.key) && (node.content.kind === "array" || node.content.kind === "map")) {
      listNodes.add(node);
    } else if (former !== undefined) {
      diagnostics.error(node, `${JSON.stringify(node.key)} is set twice`);
    }
  };
  const entries = entriesFrom(path, parse(sources));
  const only = onlyStreamIn(entries, path);
  const account = accountIn(
    entries.filter(({ key }) => only === null || key === "account"),
    diagnostics,
  );
  const assets: Definition[] = [];
  const names = new Set<string>();
  if (only !== null) {
    pushAll(
      assets,
      diagnostics.guard(() => readStream(only, streamKind, names, diagnostics)) ?? [],
    );
  }
  for (const list of new Set([...listNodes, ...entries])) {
    const kind = lists.get(list.key);
    for (const node of kind === undefined ? [] : itemsIn(list)) {
      pushAll(
        assets,
        diagnostics.guard(() => kind && readStream(node, kind, names, diagnostics)) ?? [],
      );
    }
  }
  if (diagnostics.hasErrors) {
    const lines = diagnostics.errors.map(
      (error) => `${locate(error.node)}: ${reasonWithHint(error)}`,
    );
    throw new ConfigError([...lines, ...diagnostics.notes].join("\n"));
  }
  return { account, assets, skipped: diagnostics.notes };
}

/** Reads the top level, apart from its lists. */
function accountIn(entries: ConfigEntries, diagnostics: Diagnostics): string | null {
  const find = (keys: readonly string[]): ConfigNode | undefined =>
    entries.find(({ key, isUsedVariable }) => keys.includes(key) && !isUsedVariable);
  const consumer = find(["consumers", ...consumerMarks]);
  const misplaced = consumer ?? find(streamMarks);
  if (misplaced !== undefined) {
    // Its other fields would each be reported as unknown.
    diagnostics.error(misplaced, consumer === undefined ? streamAdvice : consumerAdvice);
    return null;
  }
  const topFields = Object.fromEntries([...lists.keys()].map((key) => [key, nested]));
  const { account } = readFields(entries, { account: text, ...topFields }, diagnostics);
  return account ? String(account) : null;
}

/**
 * Returns the whole file as one block if it describes a single stream, as the files of the nats CLI
 * do. An included file cannot, because the fields of two such files would be merged.
 */
function onlyStreamIn(entries: ConfigEntries, path: string): ConfigNode | null {
  const start = valueUnder("config", entries) ?? valueUnder("name", entries);
  if (
    start?.source.path !== path ||
    start.isUsedVariable ||
    entries.some(({ key }) => lists.has(key) || consumerMarks.includes(key))
  ) {
    return null;
  }
  const fields = entries.filter(({ key }) => key !== "account");
  return { ...start, content: { kind: "map", entries: fields } };
}

/**
 * Returns the `config` block of the output of `nats stream info` or `nats consumer info`, or else
 * the node.
 */
function configIn(node: ConfigNode): ConfigNode {
  const entries = entriesOf(node);
  const isInfo = entries.length === 1 || valueUnder("created", entries) !== undefined;
  return (isInfo && valueUnder("config", entries)) || node;
}

/** Syntax errors name only a line, and a server reads two files. */
function entriesFrom(path: string, parsing: Gradual<ConfigEntries>): ConfigEntries {
  try {
    return atOnce(parsing);
  } catch (failure) {
    throw failure instanceof ConfigError && !failure.message.includes(path)
      ? new ConfigError(`${path}: ${failure.message}`, { cause: failure })
      : failure;
  }
}

/** Returns the stream and its consumers. `names` collects those of all definitions. */
function readStream(
  item: ConfigNode,
  kind: ListKind,
  names: Set<string>,
  diagnostics: Diagnostics,
): readonly Definition[] {
  const node = configIn(item);
  const entries = entriesOf(node);
  const noted = diagnostics.notes.length;
  const { name: written, first_seq, ...given } = streamFieldsIn(entries, kind, diagnostics);
  const isSkipped = diagnostics.notes.length > noted;
  const name = nameOf(node, kind.noun, written);
  if (kind.noun !== "stream" && !/^[\w-]+$/.test(name)) {
    throw new WrongType(
      startOf(node),
      `the name of a ${kind.noun} may contain only a-z, A-Z, 0-9, "-" and "_"`,
    );
  }
  const history = integerIn(given["max_msgs_per_subject"] ?? 1);
  if (kind.noun === "bucket" && (history < 1n || history > maxHistory)) {
    diagnostics.error(
      valueUnder("history", entries) ?? startOf(node),
      `the history must be from 1 to ${maxHistory}`,
    );
  }
  const initial: JsonObject = { ...kind.initial(name), first_seq };
  const stream = String(initial["name"]);
  const settings =
    kind.noun === "bucket" ? withBucketOrigins(name, { given, initial }) : { given, initial };
  const definition = { label: `${kind.noun} ${name}`, stream, consumer: null, ...settings };
  claimName(node, definition, names);
  const consumers = valueUnder("consumers", entries) ?? valueUnder("consumers", entriesOf(item));
  const consumerAt = (one: ConfigNode): Definition | null => {
    const before = diagnostics.notes.length;
    const consumer = claimName(one, readConsumer(configIn(one), stream, diagnostics), names);
    return diagnostics.notes.length > before ? null : consumer;
  };
  const declared = (consumers ? itemsIn(consumers) : []).flatMap(
    (one) => diagnostics.guard(() => consumerAt(one)) ?? [],
  );
  // An interest stream would drop the messages of a skipped consumer.
  const isIncomplete = given["retention"] === "interest" && diagnostics.notes.length > noted;
  return isSkipped || isIncomplete ? [] : [definition, ...declared];
}

function streamFieldsIn(
  entries: ConfigEntries,
  { noun, fields, synonyms }: ListKind,
  diagnostics: Diagnostics,
): JsonObject {
  // Files for Midge 1.9, whose streams had no synonyms, may use such a name for a variable.
  const pairs = Object.entries(synonyms).filter(
    ([synonym]) => noun !== "stream" || !valueUnder(synonym, entries)?.isUsedVariable,
  );
  const synonymFields = Object.fromEntries(
    pairs.map(([synonym, key]) => [synonym, streamFields[key]]),
  );
  const values = readFields(
    entries,
    { ...fields, ...synonymFields, consumers: nested },
    diagnostics,
  );
  for (const [synonym, key] of pairs) {
    const node = valueUnder(synonym, entries);
    if (node !== undefined && key in values) {
      diagnostics.error(node, `"${synonym}" and "${key}" are the same setting: remove one`);
    } else if (synonym in values) {
      values[key] = values[synonym];
    }
    delete values[synonym];
  }
  return values;
}

function readConsumer(node: ConfigNode, stream: string, diagnostics: Diagnostics): Definition {
  const entries = entriesOf(node);
  const {
    name: written,
    durable_name,
    pause_until,
    dead_letter_subject,
    ...given
  } = readFields(entries, consumerFields, diagnostics);
  const name = nameOf(node, "consumer", written || durable_name);
  if (durable_name && durable_name !== name) {
    diagnostics.error(startOf(node), '"name" and "durable_name" must be equal');
  }
  const [firstBackoff]: unknown[] = Array.isArray(given["backoff"]) ? given["backoff"] : [];
  if (
    firstBackoff !== undefined &&
    integerIn(given["ack_wait"] ?? firstBackoff) !== integerIn(firstBackoff)
  ) {
    diagnostics.error(
      valueUnder("ack_wait", entries) ?? node,
      'the first value of "backoff" replaces "ack_wait": remove "ack_wait"',
    );
  }
  if (dead_letter_subject !== undefined) {
    // The server reports this field in the metadata.
    given["metadata"] = {
      ...ownMetadata(given["metadata"]),
      [metadataSettings.deadLetterSubject.key]: dead_letter_subject,
    };
  }
  // A consumer has one of the two fields, so setting either clears the other.
  const hasFilter = "filter_subject" in given || "filter_subjects" in given;
  return {
    label: `consumer ${stream} > ${name}`,
    stream,
    consumer: name,
    given: { ...(hasFilter && { filter_subject: "", filter_subjects: [] }), ...given },
    initial: {
      name,
      durable_name: name,
      ack_policy: "explicit",
      deliver_policy: "all",
      pause_until,
    },
  };
}

function nameOf(node: ConfigNode, noun: string, name: unknown): string {
  if (typeof name !== "string" || name === "") {
    throw new WrongType(startOf(node), `the ${noun} has no "name"`);
  }
  if (!assetNameForm.test(name)) {
    throw new WrongType(
      startOf(node),
      `the ${noun} name ${JSON.stringify(name)} must not contain whitespace, ".", "*", ">", "/" or "\\"`,
    );
  }
  return name;
}

function claimName(node: ConfigNode, definition: Definition, names: Set<string>): Definition {
  const key = `${definition.stream}.${definition.consumer ?? ""}`;
  if (names.has(key)) {
    throw new WrongType(startOf(node), `${definition.label} is defined twice`);
  }
  names.add(key);
  return definition;
}

/** A block in a list has the location of its end, so errors point at its name or first field. */
function startOf(node: ConfigNode): ConfigNode {
  const entries = entriesOf(node);
  return valueUnder("name", entries) ?? entries[0] ?? node;
}
