// Renders the status of a tiered stream: where its bytes are, how far the uploads are behind, and
// what is failing.

import type { JSX } from "preact";
import type { TierStatus } from "../api/responses.ts";
import { ago, bytes, Details, plural, visible } from "../ui/format.tsx";

function bad(text: string): JSX.Element {
  return <em class="bad">{visible(text)}</em>;
}

export function TierDetails({ status }: { readonly status: TierStatus }): JSX.Element {
  const { upload_error: upload, download_error: download, damaged_objects: damaged } = status;
  const { pending_erasures: erasures, pending_deletions: deletions } = status;
  const oldest = ago(Date.now() - status.lag_seconds * 1000);
  return (
    <Details
      rows={{
        "On local disk": bytes(status.local_bytes),
        "In object store": `${bytes(status.remote_bytes)}, ${plural(status.objects, "object")}`,
        "Upload lag":
          status.lag_messages === 0
            ? "none"
            : `${plural(status.lag_messages, "message")}, ${bytes(status.lag_bytes)}, oldest ${oldest}`,
        ...(erasures ? { "Pending erasures": plural(erasures, "message") } : {}),
        ...(deletions ? { "Pending deletions": plural(deletions, "object") } : {}),
        ...(upload ? { "Upload error": bad(upload) } : {}),
        ...(download ? { "Download error": bad(download) } : {}),
        ...(damaged ? { Damaged: bad(plural(damaged, "object")) } : {}),
      }}
    />
  );
}
