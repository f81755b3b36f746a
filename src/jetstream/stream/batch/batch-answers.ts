// Builds the JSON replies to batch publishers: the acknowledgement of a whole batch and the flow control messages of a fast
// batch.

import { utf8Bytes } from "../../../base/bytes.ts";
import { goJson } from "../../../formats/go-json.ts";
import type { ApiError } from "../../api-error.ts";
import type { StreamCore } from "../stream-core.ts";

/** Acknowledges a batch of `count` messages, of which the last has the stream sequence `sequence`. */
export function batchAck(
  { name, settings }: StreamCore,
  batchId: string,
  sequence: number,
  count: number,
  isDuplicate = false,
): Uint8Array {
  const domain = settings.domain === "" ? "" : `"domain":${goJson(settings.domain)},`;
  const duplicate = isDuplicate ? `"duplicate": true,` : "";
  return utf8Bytes(
    `{"stream":${goJson(name)},${domain}"seq":${sequence},${duplicate}"batch":${goJson(batchId)},"count":${count}}`,
  );
}

/** Confirms the received messages up to batch sequence `sequence`. The next confirmation follows after `messages` more. */
export function flowAck(sequence: number, messages: number): Uint8Array {
  return utf8Bytes(`{"type":"ack","seq":${sequence},"msgs":${messages}}`);
}

/** Reports that the messages from `expected` up to, but excluding, `current` were not received. */
export function flowGap(expected: number, current: number): Uint8Array {
  return utf8Bytes(`{"type":"gap","last_seq":${expected},"seq":${current}}`);
}

export function flowError(sequence: number, error: ApiError): Uint8Array {
  const { code, errCode, description } = error;
  const text = goJson({ code, err_code: errCode, description });
  return utf8Bytes(`{"type":"err","seq":${sequence},"error":${text}}`);
}
