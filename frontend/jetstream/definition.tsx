// Renders the button that copies the definition of a stream, a consumer or the whole account, as
// `midge definitions` prints it.

import type { JSX, RefObject } from "preact";
import { useRef } from "preact/hooks";
import { useFetched } from "../api/use-fetched.ts";
import { asUser } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { ErrorText } from "../ui/format.tsx";

interface DefinitionProps {
  /** Without a stream, the text defines the account of the logged-in user. */
  readonly stream?: string;
  readonly consumer?: string;
}

interface Exported {
  readonly text: string;
  readonly omissions: readonly string[];
}

function Definition({
  stream,
  consumer,
  area,
}: DefinitionProps & { readonly area: RefObject<HTMLTextAreaElement | null> }): JSX.Element {
  const { value, error } = useFetched("", () =>
    asUser<Exported>("definitions", { streams: stream === undefined ? [] : [stream], consumer }),
  );
  if (value === null) {
    return error === "" ? <p class="quiet">Loading…</p> : <ErrorText text={error} />;
  }
  return (
    <>
      <textarea
        ref={area}
        class="definition"
        aria-label="Definition"
        readOnly
        rows={16}
        value={value.text}
      />
      <ErrorText
        text={value.omissions.length === 0 ? "" : `The text lacks ${value.omissions.join("; ")}`}
      />
    </>
  );
}

export function DefinitionButton(props: DefinitionProps): JSX.Element {
  const area = useRef<HTMLTextAreaElement>(null);
  const copy = async (): Promise<string> => {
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
    return "Copied to the clipboard.";
  };
  const note =
    props.consumer === undefined
      ? " It includes the durable consumers."
      : " It defines the stream, and the consumer as a durable one.";
  return (
    <ActionButton
      title={props.stream === undefined ? "Copy definitions" : "Copy definition"}
      description={`Save this text in a file, and run "midge apply FILE" to create the same on another server.${note}`}
      run={copy}
    >
      <Definition {...props} area={area} />
    </ActionButton>
  );
}
