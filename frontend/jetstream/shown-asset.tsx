// Binds the actions of a page to the stream and the consumer that it shows. One that is created
// again under the same name has other messages at the same sequences.

import type { ComponentChildren, JSX } from "preact";
import { errorMessage, HttpError, pathOf } from "../api/http.ts";
import type { StreamInfo } from "../api/responses.ts";
import { readAsViewer } from "../session/session.ts";
import { Precondition } from "../ui/action-button.tsx";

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
    throw new Error(`Nothing was changed, because the ${noun} ${shown.name} has been ${change}.`);
  }
}

async function check({ account, stream, consumer }: ShownProps): Promise<void> {
  const query = { account, name: stream.name, consumer: consumer?.name ?? "", limit: 1 };
  const info = await readAsViewer<StreamInfo>(pathOf("dashboard/stream", query)).catch(
    (failure: unknown) => {
      if (failure instanceof HttpError && failure.status === 404) {
        return undefined;
      }
      throw new Error(`Nothing was changed: ${errorMessage(failure)}`);
    },
  );
  requireSame("stream", stream, info);
  if (consumer !== undefined && info?.offline === "") {
    requireSame("consumer", consumer, info.consumers[0]);
  }
}

/** The children start afresh when the stream or the consumer has been created again. */
export function Shown(props: ShownProps): JSX.Element {
  const key = `${props.stream.created} ${props.consumer?.created}`;
  return (
    <Precondition.Provider key={key} value={() => check(props)}>
      {props.children}
    </Precondition.Provider>
  );
}
