// Draws this server and the servers linked to it. Dashes move along a link in the direction of its messages, faster at higher
// rates.

import type { JSX } from "preact";
import { type LinkKind, type RatedLink, useLinks } from "./links.ts";
import { count, Panel, rate, serverName, visible } from "./shown.tsx";

const wide: Size = { width: 720, height: 380, maxShown: 16 };
const narrow: Size = { width: 400, height: 420, maxShown: 8 };
const narrowPixels = 700;
const maxNameLength = 18;

interface Size {
  readonly width: number;
  readonly height: number;
  /** The number of linked servers that fit in the picture. */
  readonly maxShown: number;
}

const colors: Readonly<Record<LinkKind, string>> = {
  route: "link-route",
  gateway: "link-gateway",
  "leaf node": "link-leaf",
  hub: "link-hub",
};

/** Shortens a name in the middle, because the names of a cluster's servers often differ only at the end. */
function cut(text: string): string {
  const shown = visible(serverName(text));
  const half = maxNameLength / 2;
  return shown.length > maxNameLength ? `${shown.slice(0, half - 1)}…${shown.slice(-half)}` : shown;
}

/** Returns the animation period in seconds: slow at 1 message per second, and as fast as the eye can follow at 100,000. */
function paceOf(perSecond: number): number {
  return 4 / (1 + Math.log10(1 + perSecond) * 2);
}

interface Spot {
  readonly x: number;
  readonly y: number;
}

function Flow(props: {
  readonly from: Spot;
  readonly to: Spot;
  readonly speed: number;
}): JSX.Element | null {
  const { from, to, speed } = props;
  return speed <= 0 ? null : (
    <line
      class="flow"
      x1={from.x}
      y1={from.y}
      x2={to.x}
      y2={to.y}
      style={{ animationDuration: `${paceOf(speed).toFixed(2)}s` }}
    />
  );
}

function Neighbour(props: {
  readonly link: RatedLink;
  readonly spot: Spot;
  readonly center: Spot;
}): JSX.Element {
  const { link, spot, center } = props;
  const length = Math.hypot(spot.x - center.x, spot.y - center.y);
  const aside = { x: ((spot.y - center.y) / length) * 4, y: ((center.x - spot.x) / length) * 4 };
  const moved = (one: Spot, side: number): Spot => ({
    x: one.x + aside.x * side,
    y: one.y + aside.y * side,
  });
  const speeds = `${rate(link.receivedRate)} in, ${rate(link.sentRate)} out per second`;
  return (
    <g class={colors[link.kind]}>
      <title>{`${link.kind} ${visible(link.name)}: ${speeds}`}</title>
      <line class="link" x1={center.x} y1={center.y} x2={spot.x} y2={spot.y} />
      <Flow from={moved(spot, 1)} to={moved(center, 1)} speed={link.receivedRate} />
      <Flow from={moved(center, -1)} to={moved(spot, -1)} speed={link.sentRate} />
      <rect class="node" x={spot.x - 72} y={spot.y - 24} width="144" height="48" rx="8" />
      <text x={spot.x} y={spot.y - 6}>
        {cut(link.name)}
      </text>
      <text class="minor" x={spot.x} y={spot.y + 12}>
        {link.receivedRate + link.sentRate > 0
          ? `↓ ${rate(link.receivedRate)} ↑ ${rate(link.sentRate)} /s`
          : `${link.kind} ${cut(link.note)}`}
      </text>
    </g>
  );
}

export function Picture({
  name,
  cluster,
}: {
  readonly name: string;
  readonly cluster: string;
}): JSX.Element {
  const links = useLinks();
  const { width, height, maxShown } = window.innerWidth < narrowPixels ? narrow : wide;
  const busiest = links.toSorted(
    (one, other) => other.receivedRate + other.sentRate - one.receivedRate - one.sentRate,
  );
  // The busiest links are drawn, sorted by key so that their positions are stable.
  const shown = busiest.slice(0, maxShown).sort((one, other) => (one.key < other.key ? -1 : 1));
  const center = { x: width / 2, y: height / 2 };
  const spotOf = (index: number): Spot => {
    const angle = ((index + 0.5) / shown.length) * 2 * Math.PI - Math.PI / 2;
    return {
      x: center.x + Math.cos(angle) * (width / 2 - 80),
      y: center.y + Math.sin(angle) * (height / 2 - 32),
    };
  };
  const more = links.length - shown.length;
  const note = links.length === 0 ? "" : `${count(links.length)} on this server`;
  return (
    <Panel title="Links" note={more > 0 ? `${note}, showing the busiest ${shown.length}` : note}>
      <div class="legend">
        {[...new Set(links.map(({ kind }) => kind))].map((kind) => (
          <span key={kind} class={colors[kind]}>
            {kind}
          </span>
        ))}
      </div>
      {links.length === 0 ? (
        <p class="quiet">This server is standalone: it has no routes, gateways or leaf nodes.</p>
      ) : (
        <svg
          class="picture"
          viewBox={`0 0 ${width} ${height}`}
          role="img"
          aria-label="Linked servers"
        >
          {shown.map((link, index) => (
            <Neighbour key={link.key} link={link} spot={spotOf(index)} center={center} />
          ))}
          <rect
            class="node here"
            x={center.x - 80}
            y={center.y - 28}
            width="160"
            height="56"
            rx="10"
          />
          <text x={center.x} y={center.y - 5}>
            {cut(name)}
          </text>
          <text class="minor" x={center.x} y={center.y + 14}>
            {cluster === "" ? "this server" : cut(cluster)}
          </text>
        </svg>
      )}
    </Panel>
  );
}
