// Gives a reader access to a stored message without copying it. A view is reused, so after the next
// read it shows a different message.

import type { RecordLayout, RecordRange } from "../../base/delivery-batch.ts";
import { textAt } from "../../base/text.ts";
import { bigNanosPerMicro } from "../../base/time-units.ts";
import type { ColdMode } from "../../storage/segment/cold-reads.ts";

const noBytes: Uint8Array = new Uint8Array(0);

export class MessageView {
  /** 0 if no message was read. */
  sequence = 0;
  /** Whole microseconds since 1970. The remaining nanoseconds (0 to 999) are in `restNanos`. */
  timeMicros = 0;
  restNanos = 0;
  /**
   * With `hasContent`, it contains the subject, the headers and the body in this order and without
   * gaps.
   */
  bytes: Uint8Array = noBytes;
  subjectStart = 0;
  subjectLength = 0;
  /** The whole header block. A length of 0 means that there are no headers. */
  headerStart = 0;
  headerLength = 0;
  bodyStart = 0;
  bodyLength = 0;
  /** The expiry time from a per-message TTL; 0 means never. */
  expiresMicros = 0;
  /**
   * The offset of the message's record in `bytes`, and the end of its block's records. Set by a
   * store's reads.
   */
  recordStart = 0;
  recordsEnd = 0;
  /** Without `hasContent`: what the uploader noted about the headers (stream/header-traits.ts). */
  headerTraits = 0;
  /**
   * Unless it is "blocking", a read into this view that would wait for the disk fails like one that
   * needs a download.
   */
  coldMode: ColdMode;
  /**
   * Set by such a read, together with `sequence`. A caller that uses it clears it before reading.
   */
  isCold = false;
  /** If this is false, a read may leave the body out of `bytes`. It still sets `bodyLength`. */
  needsBody = true;
  /** If this is false, `readNext` only describes the message, and so never downloads it. */
  needsContent = true;

  constructor(coldMode: ColdMode = "blocking") {
    this.coldMode = coldMode;
  }

  /** False if the view describes a remote message, whose headers and body are not in `bytes`. */
  get hasContent(): boolean {
    return this.headerStart > 0;
  }

  /** Decodes the subject. */
  get subject(): string {
    return textAt(this.bytes, this.subjectStart, this.subjectLength);
  }

  /** Valid until the next read. */
  get headers(): Uint8Array {
    return this.bytes.subarray(this.headerStart, this.headerStart + this.headerLength);
  }

  /** Valid until the next read. */
  get body(): Uint8Array {
    return this.bytes.subarray(this.bodyStart, this.bodyStart + this.bodyLength);
  }

  /** Exposes up to `maxBytes` of the block's records, from this message on. */
  exposeBlock(layout: RecordLayout, maxBytes: number, into: RecordRange): void {
    into.layout = layout;
    into.bytes = this.bytes;
    into.start = this.recordStart;
    into.end = Math.min(this.recordsEnd, this.recordStart + maxBytes);
  }

  get timeNanos(): bigint {
    return BigInt(this.timeMicros) * bigNanosPerMicro + BigInt(this.restNanos);
  }
}
