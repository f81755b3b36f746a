// Explains how to create the first stream, bucket or object store, in place of an empty list.

import type { JSX } from "preact";
import { pathOf } from "../api/http.ts";
import type { Streams, Varz } from "../api/responses.ts";
import { usePolled } from "../api/use-polled.ts";
import { useOnlyAccount } from "../session/session.ts";
import { Panel } from "../ui/format.tsx";
import { linkTo } from "../ui/route.ts";
import type { StreamKind } from "./stream-forms.tsx";

const intervalMillis = 5000;

/** By the prefix of the stream's name. */
const guides: Readonly<Record<string, readonly [purpose: string, commands: string]>> = {
  "": [
    "A stream stores the messages of its subjects, so that consumers can read them later.",
    'nats stream add ORDERS --subjects "orders.>" --defaults\nnats pub orders.new hello',
  ],
  KV_: [
    "A bucket stores a value for each key, and clients can watch it for changes.",
    "nats kv add settings --history 5\nnats kv put settings theme dark",
  ],
  OBJ_: [
    "An object store holds files of any size.",
    "nats object add files\nnats object put files README.md",
  ],
};

export function FirstSteps({ kind }: { readonly kind: StreamKind }): JSX.Element {
  const [purpose, commands] = guides[kind.prefix] ?? [];
  const isLoggedIn = useOnlyAccount() !== "";
  const varz = usePolled<Varz>("varz", intervalMillis).value;
  return (
    <div class="guide">
      <h3>No {kind.noun}s yet</h3>
      <p>{purpose}</p>
      {varz !== null && varz.jetstream.config === undefined ? (
        <p>
          JetStream is off on this server. Start it with <code>midge -js</code>.
        </p>
      ) : (
        <>
          <p>
            {isLoggedIn ? (
              "Choose"
            ) : (
              <>
                <a href="#/login">Log in</a> as a user of an account and choose
              </>
            )}{" "}
            <i>Create {kind.noun}</i>, or use the <code>nats</code> CLI:
          </p>
          <pre>{commands}</pre>
        </>
      )}
    </div>
  );
}

/** Renders nothing once a stream exists. */
export function Welcome(): JSX.Element | null {
  const { value } = usePolled<Streams>(pathOf("dashboard/streams", { limit: 0 }), intervalMillis);
  return value?.total === 0 ? (
    <Panel title="Get started">
      Nothing is stored yet. <a href={linkTo("streams")}>Create a stream</a> for messages, or{" "}
      <a href={linkTo("buckets")}>create a bucket</a> for keys or files.
    </Panel>
  ) : null;
}
