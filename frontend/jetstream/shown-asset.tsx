// Binds the actions of a page to the stream and the consumer that it shows. One that is created
// again under the same name has other messages at the same sequences.

import type { ComponentChildren, JSX } from "preact";
import { HttpError, pathOf } from "../api/http.ts";
import type { StreamInfo } from "../api/responses.ts";
import { readAsViewer } from "../session/session.ts";
import { ShownReader } from "../ui/action-button.tsx";
import { Incarnation } from "../ui/drafts.ts";

interface Asset {
  readonly name: string;
  readonly created: string;
}

interface ShownProps {
  readonly account: string;
  readonly stream: Asset;
  readonly consumer?: Asset;
  readonly children: ComponentChildren;
}

/** A stream or consumer that is offline may report no creation time. */
function requireSame(
  noun: string,
  shown: Asset,
  current: Pick<Asset, "created"> | undefined,
): void {
  if (
    current === undefined ||
    Math.abs(Date.parse(current.created) - Date.parse(shown.created)) > 0
  ) {
    const change = current === undefined ? "deleted" : "deleted and created again";
    throw new Error(`the ${noun} ${shown.name} has been ${change}`);
  }
}

async function read({ account, stream, consumer }: ShownProps): Promise<StreamInfo | null> {
  const query = { account, name: stream.name, consumer: consumer?.name ?? "", limit: 1 };
  const info = await readAsViewer<StreamInfo>(pathOf("dashboard/stream", query)).catch(
    (failure: unknown) => {
      if (failure instanceof HttpError && failure.status === 404) {
        return undefined;
      }
      throw failure;
    },
  );
  requireSame("stream", stream, info);
  if (consumer !== undefined && info?.offline === "") {
    requireSame("consumer", consumer, info.consumers[0]);
  }
  return info ?? null;
}

/** The children start afresh when the stream or the consumer has been created again. */
export function Shown(props: ShownProps): JSX.Element {
  const key = `${props.stream.created} ${props.consumer?.created}`;
  return (
    <ShownReader.Provider key={key} value={() => read(props)}>
      <Incarnation.Provider value={key}>{props.children}</Incarnation.Provider>
    </ShownReader.Provider>
  );
}
