// Checks the header rules that do not depend on the stream's contents, only on the message and the configuration.

import { type ApiError, apiErrors } from "../../../api-error.ts";
import type { MessageDraft } from "../message-draft.ts";
import { natsHeader } from "../nats-headers.ts";

/** The largest header length that fits the length field of a stored record. */
export const maxHeaderBytes = 65_535;

export function expectedStreamRefusal(draft: MessageDraft, name: string): ApiError | null {
  const expected = draft.headers.text(natsHeader.expectedStream);
  return expected === "" || expected === name ? null : apiErrors.streamNotMatch;
}

/** Only the server may set Nats-Stream-Source. */
export function sourceHeaderRefusal(draft: MessageDraft): ApiError | null {
  return !draft.isFromOrigin && draft.headers.hasValue(natsHeader.streamSource)
    ? apiErrors.messageSourceHdrNotAllowed
    : null;
}
