// Renders the leader and the replicas of a stream or consumer.

import type { JSX } from "preact";
import type { Cluster } from "../api/responses.ts";
import { count, Name, serverName } from "../ui/format.tsx";

export function Leader({ cluster }: { readonly cluster: Cluster | undefined }): JSX.Element {
  if (cluster === undefined) {
    return <em>unknown</em>;
  }
  return cluster.leader ? (
    <Name text={serverName(cluster.leader)} />
  ) : (
    <em class="bad">no leader</em>
  );
}

/** Lists the replicas other than the leader, each with its lag unless it is current. */
export function Replicas({ cluster }: { readonly cluster: Cluster | undefined }): JSX.Element {
  const replicas = (cluster?.replicas ?? []).toSorted((one, other) =>
    one.name < other.name ? -1 : 1,
  );
  return (
    <>
      {replicas.length === 0 ? "–" : null}
      {replicas.map(({ name, current, offline = false, lag = 0 }, index) => (
        <span key={`${index} ${name}`}>
          {index === 0 ? "" : ", "}
          <Name text={serverName(name)} />
          {offline ? <em class="bad"> (down)</em> : null}
          {offline || current ? null : <em> ({count(lag)} behind)</em>}
        </span>
      ))}
    </>
  );
}
