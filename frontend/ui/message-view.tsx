// Renders a message's headers and payload, and a list item that shows its content only while it is
// expanded.

import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { Name } from "./format.tsx";
import { Payload, type PayloadProps } from "./payload.tsx";

interface MessageViewProps extends PayloadProps {
  readonly headers: readonly (readonly [string, string])[];
}

export function MessageView({ headers, bytes, isTruncated }: MessageViewProps): JSX.Element {
  return (
    <>
      {headers.length === 0 ? null : (
        <dl class="headers">
          {headers.map(([name, text], index) => (
            <div key={`${index} ${name}`}>
              <dt>
                <Name text={name} />
              </dt>
              <dd>
                <Name text={text} />
              </dd>
            </div>
          ))}
        </dl>
      )}
      <Payload bytes={bytes} isTruncated={isTruncated} />
    </>
  );
}

export function Expandable(props: {
  readonly summary: ComponentChildren;
  readonly children: ComponentChildren;
}): JSX.Element {
  const [isOpen, setOpen] = useState(false);
  return (
    <details onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>{props.summary}</summary>
      {isOpen ? props.children : null}
    </details>
  );
}
