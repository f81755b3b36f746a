// Renders the Overview page: key metrics, links to other servers, health, and graphs of the last hour.

import type { JSX } from "preact";
import { Health } from "../parts/health.tsx";
import { Hour } from "../parts/hour.tsx";
import type { Varz } from "../parts/pages.ts";
import { Picture } from "../parts/picture.tsx";
import { linkTo } from "../parts/route.ts";
import { bytes, count, Panel, rate } from "../parts/shown.tsx";
import { Servers } from "../session/servers.tsx";
import { useSession } from "../session/session.ts";

interface FigureProps {
  readonly name: string;
  readonly value: string;
  readonly more?: string;
  readonly href?: string;
}

function Figure({ name, value, more = "", href }: FigureProps): JSX.Element {
  const content = (
    <>
      <span>{name}</span>
      <b>{value}</b>
      <small>{more}</small>
    </>
  );
  return href === undefined ? (
    <div class="figure">{content}</div>
  ) : (
    <a class="figure" href={href}>
      {content}
    </a>
  );
}

export function Overview({ varz }: { readonly varz: Varz }): JSX.Element {
  const { config, stats } = varz.jetstream;
  const session = useSession();
  const stored = (stats?.storage ?? 0) + (stats?.memory ?? 0);
  const room = (config?.max_storage ?? 0) + (config?.max_memory ?? 0);
  return (
    <>
      <div class="figures">
        <Figure
          name="Connections"
          value={count(varz.connections)}
          more={`${count(varz.total_connections)} since startup`}
          href={linkTo("connections")}
        />
        <Figure name="Subscriptions" value={count(varz.subscriptions)} />
        <Figure name="Messages in" value={count(varz.in_msgs)} more={bytes(varz.in_bytes)} />
        <Figure name="Messages out" value={count(varz.out_msgs)} more={bytes(varz.out_bytes)} />
        {config === undefined ? (
          <Figure name="Streams" value="off" more="start with -js" />
        ) : (
          <Figure
            name="Stored"
            value={bytes(stored)}
            more={`of ${bytes(room)}`}
            href={linkTo("streams")}
          />
        )}
        <Figure name="Memory" value={bytes(varz.mem)} more={`${rate(varz.cpu)} % CPU`} />
      </div>
      <div class="pair">
        <Picture name={varz.server_name} cluster={varz.cluster.name ?? ""} />
        <Health varz={varz} />
      </div>
      {session?.isSystem === true ? <Servers /> : null}
      <Panel title="Last hour">
        <Hour />
      </Panel>
    </>
  );
}
