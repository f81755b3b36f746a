// Encodes the messages that servers exchange about the meta group: bootstrap messages, join requests and reports to the leader.
// Received bytes are untrusted and are validated.

import { VarintReader } from "../../base/varint-reader.ts";
import { VarintWriter } from "../../base/varint-writer.ts";
import type { PeerId, ReplicaId } from "../../replication/replica-id.ts";
import type { Bootstrap, BootstrapMessage, FoundGroup, SavedBootstrap } from "./bootstrap.ts";
import {
  encodeMetaEntry,
  type MetaEntry,
  readMetaEntry,
  readTexts,
  writeTexts,
} from "./meta-entry.ts";

const version = 1;

export type MetaMessage =
  | { readonly kind: "founding"; readonly message: BootstrapMessage }
  /** The sender has a replica of the group and asks to become a member. */
  | { readonly kind: "join"; readonly group: string; readonly replica: ReplicaId }
  | { readonly kind: "report"; readonly group: string; readonly entry: MetaEntry };

const bootstrapKinds: readonly BootstrapMessage["kind"][] = [
  "ask",
  "tell",
  "propose",
  "promise",
  "found",
  "askVoid",
  "voided",
];
const joinKind = 100;
const reportKind = 101;

/** Names are restricted because they become parts of subjects and file paths. */
const name = /^[0-9A-Za-z_-]{1,100}$/;

export function encodeMetaMessage(message: MetaMessage): Uint8Array {
  const writer = new VarintWriter();
  writer.byte(version);
  if (message.kind === "founding") {
    writer.byte(bootstrapKinds.indexOf(message.message.kind));
    writeBootstrapMessage(writer, message.message);
    return writer.bytes.slice();
  }
  writer.byte(message.kind === "join" ? joinKind : reportKind);
  writer.text(message.group);
  if (message.kind === "join") {
    writer.text(message.replica);
  } else {
    const entry = encodeMetaEntry(message.entry);
    writer.range(entry, 0, entry.length);
  }
  return writer.bytes.slice();
}

/** Returns null for a malformed message or one of a later version. */
export function readMetaMessage(bytes: Uint8Array): MetaMessage | null {
  const reader = new CheckedReader(bytes);
  if (reader.numbers.byte() !== version) {
    return null;
  }
  const kind = reader.numbers.byte();
  const message =
    kind < joinKind ? readBootstrap(reader, bootstrapKinds[kind]) : readOther(reader, kind);
  return reader.isWhole ? message : null;
}

function readBootstrap(
  reader: CheckedReader,
  kind: BootstrapMessage["kind"] | undefined,
): MetaMessage | null {
  const message = kind === undefined ? null : readBootstrapMessage(reader, kind);
  return message === null ? null : { kind: "founding", message };
}

function readOther(reader: CheckedReader, kind: number): MetaMessage | null {
  const group = reader.name();
  if (kind === joinKind) {
    return { kind: "join", group, replica: reader.name() };
  }
  const entry = kind === reportKind ? readMetaEntry(reader.numbers.range()) : null;
  return entry === null ? null : { kind: "report", group, entry };
}

function writeBootstrapMessage(writer: VarintWriter, message: BootstrapMessage): void {
  switch (message.kind) {
    case "tell":
      writer.text(message.group);
      writer.byte(message.isFree ? 1 : 0);
      writer.byte(message.isAlone ? 1 : 0);
      break;
    case "propose":
    case "askVoid":
      writeBootstrap(writer, message.bootstrap);
      break;
    case "promise":
      writer.text(message.id);
      writer.text(message.replica);
      break;
    case "found":
      writeGroup(writer, message.group);
      break;
    case "voided":
      writer.text(message.id);
      break;
    default:
  }
}

function readBootstrapMessage(
  reader: CheckedReader,
  kind: BootstrapMessage["kind"],
): BootstrapMessage {
  switch (kind) {
    case "ask":
      return { kind };
    case "tell":
      return {
        kind,
        group: reader.nameOrNone(),
        isFree: reader.numbers.byte() === 1,
        isAlone: reader.numbers.byte() === 1,
      };
    case "propose":
    case "askVoid":
      return { kind, bootstrap: reader.bootstrap() };
    case "promise":
      return { kind, id: reader.name(), replica: reader.name() };
    case "found":
      return { kind, group: reader.group() };
    default:
      return { kind, id: reader.name() };
  }
}

function writeBootstrap(writer: VarintWriter, { id, peers }: Bootstrap): void {
  writer.text(id);
  writeTexts(writer, peers);
}

function writeGroup(writer: VarintWriter, group: FoundGroup): void {
  writeBootstrap(writer, group);
  writeTexts(writer, group.replicas);
}

/** Encodes the bootstrap state for the disk, with the peer ID of the server that owns it. */
export function encodeBootstrap(owner: PeerId, saved: SavedBootstrap): Uint8Array {
  const { group, promised, begun, voided } = saved;
  const writer = new VarintWriter();
  writer.byte(version);
  writer.text(owner);
  writer.text(group);
  writeTexts(writer, voided);
  writer.byte(promised === null ? 0 : 1);
  if (promised !== null) {
    writeBootstrap(writer, promised);
  }
  writer.byte(begun === null ? 0 : 1);
  if (begun !== null) {
    writeGroup(writer, begun);
  }
  return writer.bytes.slice();
}

export function readSavedBootstrap(
  bytes: Uint8Array,
): { readonly owner: PeerId; readonly saved: SavedBootstrap } | null {
  const reader = new CheckedReader(bytes);
  const isKnown = reader.numbers.byte() === version;
  const owner = reader.name<PeerId>();
  const group = reader.nameOrNone();
  const voided = reader.names();
  const promised = reader.numbers.byte() === 1 ? reader.bootstrap() : null;
  const begun = reader.numbers.byte() === 1 ? reader.group() : null;
  return isKnown && reader.isWhole ? { owner, saved: { group, promised, begun, voided } } : null;
}

class CheckedReader {
  readonly numbers: VarintReader;
  #isNamed = true;

  constructor(bytes: Uint8Array) {
    this.numbers = new VarintReader(bytes);
  }

  /** Whether all bytes were consumed and every name was valid. */
  get isWhole(): boolean {
    return this.#isNamed && !this.numbers.isBroken && this.numbers.isAtEnd;
  }

  name<T extends string>(): T {
    const text = this.numbers.text();
    this.#isNamed &&= name.test(text);
    return text as T;
  }

  nameOrNone(): string {
    const text = this.numbers.text();
    this.#isNamed &&= text === "" || name.test(text);
    return text;
  }

  names<T extends string>(): readonly T[] {
    const texts = readTexts<T>(this.numbers);
    this.#isNamed &&= texts.every((text) => name.test(text));
    return texts;
  }

  bootstrap(): Bootstrap {
    return { id: this.name(), peers: this.names() };
  }

  group(): FoundGroup {
    return { ...this.bootstrap(), replicas: this.names() };
  }
}
