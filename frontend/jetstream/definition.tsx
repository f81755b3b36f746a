// Renders the button that copies the definition of a stream, a bucket or a consumer in the format
// of `midge apply`.

import type { JSX, RefObject } from "preact";
import { useRef } from "preact/hooks";
import { useFetched } from "../api/use-fetched.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { ErrorText } from "../ui/format.tsx";
import { definitionText } from "./definition-text.ts";
import { currentConfig } from "./stream-forms.tsx";

interface DefinitionProps {
  readonly stream: string;
  readonly consumer?: string;
}

function Definition({
  stream,
  consumer,
  area,
}: DefinitionProps & { readonly area: RefObject<HTMLTextAreaElement | null> }): JSX.Element {
  const { value, error } = useFetched("", async () =>
    definitionText(
      await currentConfig(`STREAM.INFO.${stream}`),
      consumer === undefined ? null : await currentConfig(`CONSUMER.INFO.${stream}.${consumer}`),
    ),
  );
  if (value === null) {
    return error === "" ? <p class="quiet">Loading…</p> : <ErrorText text={error} />;
  }
  return (
    <textarea
      ref={area}
      class="definition"
      aria-label="Definition"
      readOnly
      rows={16}
      value={value}
    />
  );
}

export function DefinitionButton(props: DefinitionProps): JSX.Element {
  const area = useRef<HTMLTextAreaElement>(null);
  const copy = async (): Promise<void> => {
    if (area.current === null) {
      throw new Error("The definition has not been loaded.");
    }
    // The newer clipboard API is not available on a page that was loaded without TLS.
    area.current.select();
    if (!document.execCommand("copy")) {
      throw new Error(
        "The browser denied access to the clipboard. Copy the selected text yourself.",
      );
    }
  };
  const note =
    props.consumer === undefined
      ? ""
      : " It defines the stream, and the consumer as a durable one.";
  return (
    <ActionButton
      title="Copy definition"
      description={`Save this text in a file, and run "midge apply FILE" to create the same on another server.${note}`}
      run={copy}
    >
      <Definition {...props} area={area} />
    </ActionButton>
  );
}
