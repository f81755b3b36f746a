// Finds the first publish in the input of a closed connection, which is no longer parsed. In the
// NATS protocol, an acknowledgement is a publish too.

import { byteCharacter } from "../../base/text.ts";

/** Is given each chunk of ignored input, until it returns true for one with a publish. */
export type PublishDetector = (chunk: Uint8Array) => boolean;

const lineFeed = 0x0a;
const maxVerbLength = "HPUB ".length;
const publishVerb = /^(?:h?pub|[hlr]msg)[ \t]/i;

/**
 * Returns a detector for a client or a leaf node. It looks only at the beginnings of lines, so the
 * input may begin in the middle of an operation.
 */
export function detectPublishLines(): PublishDetector {
  let verb = "";
  return (chunk) => {
    for (const byte of chunk) {
      if (byte === lineFeed) {
        verb = "";
      } else if (verb.length < maxVerbLength) {
        verb += byteCharacter(byte);
        if (publishVerb.test(verb)) {
          return true;
        }
      }
    }
    return false;
  };
}
