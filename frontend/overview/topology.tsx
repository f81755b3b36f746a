// Draws this server and the servers linked to it, including cluster members that are down. Dashes
// move along a link in the direction of its messages, faster at higher rates.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { ServerRow } from "../api/responses.ts";
import { ago, count, Panel, rate, serverName, visible } from "../ui/format.tsx";
import { type LinkKind, type RatedLink, useLinks } from "./links.ts";

const maxLinks = 16;
const maxNameLength = 18;
const rowHeight = 60;
const nodeWidth = 150;
const nodeHeight = 48;
const narrowScreen: MediaQueryList = window.matchMedia("(max-width: 700px)");

const classes: Readonly<Record<LinkKind, string>> = {
  route: "link-route",
  gateway: "link-gateway",
  "leaf node": "link-leaf",
  hub: "link-hub",
  "no route": "link-down",
};

interface Point {
  readonly x: number;
  readonly y: number;
}

interface Layout {
  readonly width: number;
  readonly height: number;
  readonly center: Point;
  positionOf(index: number): Point;
}

/**
 * Every node has its own row in a column, so nodes cannot overlap. A wide screen has a column on
 * each side of this server.
 */
function layoutOf(nodes: number, isNarrow: boolean): Layout {
  const columns = isNarrow ? 1 : 2;
  const width = isNarrow ? 360 : 720;
  const height = Math.max(isNarrow ? 1 : 2, Math.ceil(nodes / columns)) * rowHeight;
  const margin = nodeWidth / 2 + 2;
  return {
    width,
    height,
    center: { x: isNarrow ? margin : width / 2, y: height / 2 },
    positionOf: (index) => {
      const isLeft = !isNarrow && index % 2 === 0;
      const rows = isNarrow ? nodes : Math[isLeft ? "ceil" : "floor"](nodes / 2);
      return {
        x: isLeft ? margin : width - margin,
        y: ((Math.floor(index / columns) + 0.5) * height) / rows,
      };
    },
  };
}

/**
 * Shortens a name in the middle, because the names of a cluster's servers often differ only at the
 * end.
 */
function shortened(text: string): string {
  const name = visible(serverName(text));
  const half = maxNameLength / 2;
  return name.length > maxNameLength ? `${name.slice(0, half - 1)}…${name.slice(-half)}` : name;
}

function Flow(props: {
  readonly from: Point;
  readonly to: Point;
  readonly offset: number;
  readonly perSecond: number;
}): JSX.Element | null {
  const { from, to, offset, perSecond } = props;
  // The animation is slow at 1 message per second, and as fast as the eye can follow at 100,000.
  const seconds = 4 / (1 + Math.log10(1 + perSecond) * 2);
  return perSecond <= 0 ? null : (
    <line
      class="flow"
      x1={from.x}
      y1={from.y + offset}
      x2={to.x}
      y2={to.y + offset}
      style={{ animationDuration: `${seconds.toFixed(2)}s` }}
    />
  );
}

function ServerNode(props: {
  readonly at: Point;
  readonly name: string;
  readonly note: string;
}): JSX.Element {
  const { at, name, note } = props;
  return (
    <>
      <rect
        class="node"
        x={at.x - nodeWidth / 2}
        y={at.y - nodeHeight / 2}
        width={nodeWidth}
        height={nodeHeight}
        rx="8"
      />
      <text x={at.x} y={at.y - 4}>
        {shortened(name)}
      </text>
      <text class="minor" x={at.x} y={at.y + 13}>
        {note}
      </text>
    </>
  );
}

function Neighbour(props: {
  readonly link: RatedLink;
  readonly at: Point;
  readonly center: Point;
}): JSX.Element {
  const { link, at, center } = props;
  const side = (Math.sign(at.x - center.x) * nodeWidth) / 2;
  const near = { x: center.x + side, y: center.y };
  const far = { x: at.x - side, y: at.y };
  const rates = `↓ ${rate(link.receivedRate)} ↑ ${rate(link.sentRate)} /s`;
  const idle = link.kind === "no route" ? link.note : `${link.kind} ${shortened(link.note)}`;
  return (
    <g class={classes[link.kind]}>
      <title>{`${link.kind} ${visible(link.name)}: ${rates}`}</title>
      <line class="link" x1={near.x} y1={near.y} x2={far.x} y2={far.y} />
      <Flow from={far} to={near} offset={3} perSecond={link.receivedRate} />
      <Flow from={near} to={far} offset={-3} perSecond={link.sentRate} />
      <ServerNode
        at={at}
        name={link.name}
        note={link.receivedRate + link.sentRate > 0 ? rates : idle}
      />
    </g>
  );
}

function failedLink({ name, state, last_seen: lastSeen }: ServerRow): RatedLink {
  const note = lastSeen === 0 ? state : `${state}, seen ${ago(lastSeen)}`;
  const idle = { received: 0, sent: 0, receivedRate: 0, sentRate: 0 };
  return { key: `route ${name}`, kind: "no route", name, note, ...idle };
}

function useIsNarrow(): boolean {
  const [isNarrow, setNarrow] = useState(narrowScreen.matches);
  useEffect(() => {
    const onChange = (): void => setNarrow(narrowScreen.matches);
    narrowScreen.addEventListener("change", onChange);
    return () => narrowScreen.removeEventListener("change", onChange);
  }, []);
  return isNarrow;
}

export function Topology(props: {
  readonly name: string;
  readonly servers: readonly ServerRow[];
}): JSX.Element {
  const failed = props.servers.filter(({ state }) => state !== "up").map(failedLink);
  const known = useLinks();
  const working = (known ?? [])
    .filter(({ key }) => !failed.some((link) => link.key === key))
    .sort((one, other) => other.receivedRate + other.sentRate - one.receivedRate - one.sentRate);
  const links = [...failed, ...working];
  // The failed and the busiest links are drawn, sorted by key so that their positions are stable.
  const drawn = links.slice(0, maxLinks).sort((one, other) => (one.key < other.key ? -1 : 1));
  const { width, height, center, positionOf } = layoutOf(drawn.length, useIsNarrow());
  const note =
    links.length > drawn.length ? `showing ${drawn.length} of ${count(links.length)}` : "";
  return (
    <Panel title="Links" note={note}>
      <div class="legend">
        {[...new Set(links.map(({ kind }) => kind))].map((kind) => (
          <span key={kind} class={classes[kind]}>
            {kind}
          </span>
        ))}
      </div>
      {links.length === 0 ? (
        <p class="quiet">
          {known === null
            ? "The links are not known yet."
            : "This server has no routes, gateways or leaf nodes."}
        </p>
      ) : (
        <svg
          class="topology"
          viewBox={`0 0 ${width} ${height}`}
          role="img"
          aria-label="Linked servers"
        >
          {drawn.map((link, index) => (
            <Neighbour key={link.key} link={link} at={positionOf(index)} center={center} />
          ))}
          <ServerNode at={center} name={props.name} note="this server" />
        </svg>
      )}
    </Panel>
  );
}
