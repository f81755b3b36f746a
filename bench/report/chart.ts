// Draws ratios as an SVG chart, with a bar for each median and a whisker for its range. The scale
// is logarithmic, so that half the rate and twice the rate have bars of the same length.

import { type Outcome, outcomeOf, ratioText, type Spread } from "./statistics.ts";

export interface ChartSection {
  readonly title: string;
  /** A ratio is null if it was not measured. */
  readonly lines: readonly { readonly title: string; readonly ratio: Spread | null }[];
}

const margin = 14;
const width = 900;
const plotLeft = 310;
const plotWidth = 380;
const textLeft = plotLeft + plotWidth + margin;
const top = 78;
const lineHeight = 18;
const baseline = 13;
const colors: Record<Outcome, string> = { faster: "#56b4e9", level: "#bbb", slower: "#e69f00" };

type Scale = (ratio: number) => number;

function label(x: number, y: number, text: string, attributes = ""): string {
  return `<text x="${x}" y="${y}" ${attributes}>${Bun.escapeHTML(text)}</text>`;
}

function box(x: number, y: number, length: number, height: number, fill: string): string {
  return `<rect x="${x}" y="${y}" width="${length}" height="${height}" fill="${fill}"/>`;
}

function bar(y: number, ratio: Spread | null, xOf: Scale): string[] {
  if (ratio === null) {
    return [label(textLeft, y + baseline, "not measured")];
  }
  const [axis, end, outcome] = [xOf(1), xOf(ratio.median), outcomeOf(ratio)];
  return [
    box(Math.min(axis, end), y + 3, Math.abs(end - axis), 12, colors[outcome]),
    `<path d="M${xOf(ratio.min)} ${y + 6}v6m0 -3H${xOf(ratio.max)}m0 -3v6" stroke="#222" fill="none"/>`,
    label(textLeft, y + baseline, ratioText(ratio)),
    label(width - margin, y + baseline, outcome, 'text-anchor="end"'),
  ];
}

export function chart(caption: string, sections: readonly ChartSection[]): string {
  const lines = sections.flatMap((section) => [section, ...section.lines]);
  const ratios = sections.flatMap((section) => section.lines.flatMap(({ ratio }) => ratio ?? []));
  const lowest = Math.floor(Math.log2(Math.min(0.5, ...ratios.map(({ min }) => min))));
  const highest = Math.ceil(Math.log2(Math.max(2, ...ratios.map(({ max }) => max))));
  const xOf: Scale = (ratio) =>
    Math.round(plotLeft + (plotWidth * (Math.log2(ratio) - lowest)) / (highest - lowest));
  const ticks = Array.from({ length: highest - lowest + 1 }, (_, at) => 2 ** (lowest + at));
  const bottom = top + lines.length * lineHeight;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${bottom + 34}" font-family="Helvetica, Arial, sans-serif" font-size="13" fill="#222">`,
    box(0, 0, width, bottom + 34, "#fff"),
    label(
      margin,
      26,
      "Midge's rate as a multiple of nats-server's",
      'font-size="17" font-weight="bold"',
    ),
    label(
      margin,
      46,
      "Bars show the median, and whiskers the range. The scale is logarithmic. R1 is one server, and R3 is three servers with three replicas.",
    ),
    ...ticks.flatMap((tick) => [
      box(xOf(tick) - 0.5, top, 1, bottom - top, tick === 1 ? "#666" : "#e4e4e4"),
      label(xOf(tick), top - 6, tick < 1 ? `1/${1 / tick}` : `${tick}`, 'text-anchor="middle"'),
    ]),
    ...lines.flatMap((line, at) => {
      const y = top + at * lineHeight;
      return "ratio" in line
        ? [label(margin, y + baseline, line.title), ...bar(y, line.ratio, xOf)]
        : [
            box(0, y, width, lineHeight, "#eee"),
            label(margin, y + baseline, line.title, 'font-weight="bold"'),
          ];
    }),
    label(margin, bottom + 22, caption, 'fill="#666" font-size="11"'),
    "</svg>\n",
  ].join("\n");
}
