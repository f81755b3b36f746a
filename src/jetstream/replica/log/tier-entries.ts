// Encodes and decodes the log entries of tiered storage (entry-layout.ts).

import { SequenceSet } from "../../../base/sequence-set.ts";
import type { VarintReader } from "../../../formats/varint-reader.ts";
import type { VarintWriter } from "../../../formats/varint-writer.ts";
import type { RemoteObject } from "../../store/store-tier.ts";
import type { AdoptEntry, TierEntry } from "../../stream/stream-entry.ts";
import { entryKind } from "./entry-layout.ts";

/** Writes the entry from its kind byte on. */
export function writeTierEntry(writer: VarintWriter, entry: TierEntry | AdoptEntry): void {
  if (entry.kind === "adopt") {
    const removed = entry.removed.dump();
    writer.byte(entryKind.adopt);
    writeObject(writer, entry.object, entry.index);
    writer.range(removed, 0, removed.length);
  } else if (entry.change === "object") {
    writer.byte(entryKind.object);
    writer.number(entry.epoch);
    writeObject(writer, entry.object, entry.index);
  } else {
    const { directory, owner, epoch, wrappedKey } = entry.archive;
    writer.byte(entryKind.epoch);
    writer.text(directory);
    writer.text(owner);
    writer.number(epoch);
    writer.range(wrappedKey, 0, wrappedKey.length);
  }
}

function writeObject(writer: VarintWriter, object: RemoteObject, index: Uint8Array): void {
  writer.text(object.name);
  writer.number(object.firstSequence);
  writer.number(object.lastSequence);
  writer.number(object.firstTimeMicros);
  writer.number(object.lastTimeMicros);
  writer.number(object.messages);
  writer.number(object.messageBytes);
  writer.number(object.size);
  writer.number(object.indexSize);
  writer.range(index, 0, index.length);
}

/**
 * Returns null for any other kind. The result contains copies, because the store keeps them longer
 * than the entry's buffer lasts.
 */
export function readTierEntry(kind: number, reader: VarintReader): TierEntry | AdoptEntry | null {
  switch (kind) {
    case entryKind.epoch: {
      const [directory, owner, epoch] = [reader.text(), reader.text(), reader.number()];
      const archive = { directory, owner, epoch, wrappedKey: reader.copy() };
      return { kind: "tier", change: "epoch", archive };
    }
    case entryKind.object:
      return { kind: "tier", change: "object", epoch: reader.number(), ...readObject(reader) };
    case entryKind.adopt: {
      const read = readObject(reader);
      const removed = SequenceSet.load(reader.range());
      return removed && { kind: "adopt", ...read, removed };
    }
    default:
      return null;
  }
}

function readObject(reader: VarintReader): Pick<AdoptEntry, "object" | "index"> {
  const object: RemoteObject = {
    name: reader.text(),
    firstSequence: reader.number(),
    lastSequence: reader.number(),
    firstTimeMicros: reader.number(),
    lastTimeMicros: reader.number(),
    messages: reader.number(),
    messageBytes: reader.number(),
    size: reader.number(),
    indexSize: reader.number(),
  };
  return { object, index: reader.copy() };
}
