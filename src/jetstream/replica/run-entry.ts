// Encodes and decodes a log entry of kind `run`: consecutive messages without headers. Adjacent messages on the same subject share
// one copy of it. It is written only while a member of the group cannot read entries of kind `changes`.

import type { VarintReader } from "../../formats/varint-reader.ts";
import type { VarintWriter } from "../../formats/varint-writer.ts";
import { DraftRun } from "../stream/publish/draft-run.ts";

export function writeRun(writer: VarintWriter, run: DraftRun): void {
  writer.number(run.total);
  writer.number(run.startSequence);
  writer.number(run.startMicros);
  run.rewind();
  while (run.next()) {
    writer.textBytes(run.subject);
    writer.number(run.count);
    for (let index = 0; index < run.count; index++) {
      const { bodyBytes, bodyStart, bodyLength } = run.select(index);
      writer.range(bodyBytes, bodyStart, bodyLength);
    }
  }
}

/** `bytes` must be the buffer that `reader` reads. Returns null if the run is malformed. */
export function readRun(reader: VarintReader, bytes: Uint8Array): DraftRun | null {
  const run = new DraftRun();
  run.begin(bytes, false, false);
  const total = reader.size();
  run.startSequence = reader.number();
  run.startMicros = reader.number();
  while (run.total < total && !reader.isBroken) {
    readGroup(reader, run);
  }
  return reader.isBroken || total === 0 || run.total !== total ? null : run;
}

/** Adds a subject's messages to the run. Entries of kind `changes` encode them in the same way. */
export function readGroup(reader: VarintReader, run: DraftRun): void {
  const { hasHeaders, hasIds } = run;
  const subjectLength = reader.size();
  const subject = reader.skip(subjectLength);
  const count = reader.size();
  reader.isBroken ||= count === 0;
  for (let left = count; left > 0 && !reader.isBroken; left--) {
    const idOffset = hasIds ? reader.size() : 0;
    const idLength = hasIds ? reader.size() : 0;
    const headerLength = hasHeaders ? reader.size() : 0;
    const header = reader.skip(headerLength);
    const bodyLength = reader.size();
    run.add(subject, subjectLength, header, headerLength, reader.skip(bodyLength), bodyLength);
    run.addId(idOffset, idLength);
    reader.isBroken ||= idOffset + idLength > headerLength || (hasHeaders && headerLength === 0);
  }
}
