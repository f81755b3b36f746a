// Draws ratios as an SVG chart, with one line for each workload and one column of bars for each
// comparison. The scale is logarithmic, so that half the rate and twice the rate have bars of the
// same length.

export interface ChartLine {
  readonly title: string;
  /** One for each column; NaN leaves a gap. A line without ratios is a heading. */
  readonly ratios?: readonly number[];
}

const margin = 14;
const firstAxis = 345;
const columnWidth = 135;
const top = 102;
const lineHeight = 20;
const maxPixelsPerDecade = 60;
const maxBarPixels = 66;

function label(x: number, y: number, text: string, attributes = ""): string {
  return `<text x="${x}" y="${y}" ${attributes}>${Bun.escapeHTML(text)}</text>`;
}

function box(x: number, y: number, width: number, height: number, fill: string): string {
  return `<rect x="${x}" y="${y}" width="${width}" height="${height}" fill="${fill}"/>`;
}

function bar(axis: number, y: number, ratio: number, pixelsPerDecade: number): string {
  const length = Math.round(Math.abs(Math.log10(ratio)) * pixelsPerDecade);
  const text = `${ratio >= 10 ? ratio.toFixed(0) : ratio.toPrecision(2)}x`;
  return ratio >= 1
    ? box(axis, y + 3, length, 14, "#0072b2") + label(axis - 5, y + 14, text, 'text-anchor="end"')
    : box(axis - length, y + 3, length, 14, "#d55e00") + label(axis + 5, y + 14, text);
}

/** Each column has a heading of two lines. */
export function chart(
  caption: string,
  columns: readonly (readonly string[])[],
  lines: readonly ChartLine[],
): string {
  const axisOf = (column: number): number => firstAxis + column * columnWidth;
  const width = axisOf(columns.length - 1) + maxBarPixels + margin;
  const bottom = top + lines.length * lineHeight;
  const decades = lines.flatMap(({ ratios = [] }) =>
    ratios.map((one) => Math.abs(Math.log10(one))),
  );
  const scale = Math.min(
    maxPixelsPerDecade,
    maxBarPixels / Math.max(0, ...decades.filter(Number.isFinite)),
  );
  const body = lines.flatMap(({ title, ratios }, at) => {
    const y = top + at * lineHeight;
    if (ratios === undefined) {
      return [
        box(0, y, width, lineHeight, "#eee"),
        label(margin, y + 14, title, 'font-weight="bold"'),
      ];
    }
    const bars = ratios.flatMap((ratio, column) =>
      ratio > 0 ? bar(axisOf(column), y, ratio, scale) : [],
    );
    return [label(margin, y + 14, title), ...bars];
  });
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
      "Midge is faster where a bar points right, and slower where it points left. The scale is logarithmic. Gaps were not measured.",
    ),
    ...columns.flatMap((heading, column) => [
      box(axisOf(column) - 0.5, top, 1, bottom - top, "#aaa"),
      ...heading.map((text, at) =>
        label(axisOf(column), 76 + 17 * at, text, 'text-anchor="middle"'),
      ),
    ]),
    ...body,
    label(margin, bottom + 22, caption, 'fill="#666" font-size="11"'),
    "</svg>\n",
  ].join("\n");
}
