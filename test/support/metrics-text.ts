// Parses metrics strictly, in either text format. It checks names, types and escapes, that each
// family is one block, and that no sample is repeated. It throws on anything that a scraper would
// reject.

export interface Sample {
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number;
}

export interface FamilyRead {
  readonly type: string;
  readonly help: string;
  readonly samples: Sample[];
}

const sampleLine =
  /^([a-zA-Z_:][\w:]*)\{((?:[a-zA-Z_]\w*="(?:[^"\\\n]|\\[\\"n])*"(?:,(?=[a-z_])|(?=\})))*)\} (\S+)$/;
const labelPattern = /([a-zA-Z_]\w*)="((?:[^"\\]|\\.)*)"/g;
const numberPattern = /^(?:[+-]?(?:\d+(?:\.\d+)?(?:e[+-]?\d+)?)|[+-]Inf|NaN)$/;
const types: ReadonlySet<string> = new Set(["gauge", "counter", "histogram"]);

export function readMetrics(text: string, isOpenMetrics: boolean): Map<string, FamilyRead> {
  const lines = text.split("\n");
  require(lines.pop() === "", "the last line does not end");
  require(!isOpenMetrics || lines.pop() === "# EOF", "no # EOF at the end");
  const families = new Map<string, FamilyRead>();
  const seen = new Set<string>();
  let current = "";
  for (const line of lines) {
    if (line.startsWith("# TYPE ")) {
      const [name = "", type = ""] = line.slice("# TYPE ".length).split(" ");
      require(!families.has(name), `a second block of ${name}`);
      require(types.has(type), line);
      families.set(name, { type, help: "", samples: [] });
      current = name;
    } else if (line.startsWith("# HELP ")) {
      const [, name = "", help = ""] = /^# HELP (\S+) (.+)$/.exec(line) ?? [];
      const family = families.get(name);
      require(name === current && family?.samples.length === 0, line);
      families.set(name, { type: family?.type ?? "", help, samples: [] });
    } else {
      const sample = readSample(line);
      const family = families.get(current);
      require(family !== undefined && isOf(sample.name, current, family.type, isOpenMetrics), line);
      const series = line.slice(0, line.lastIndexOf(" "));
      require(!seen.has(series), `twice: ${series}`);
      seen.add(series);
      family?.samples.push(sample);
    }
  }
  return families;
}

function readSample(line: string): Sample {
  const [, name = "", labels = "", value = ""] = sampleLine.exec(line) ?? [];
  require(name !== "" && numberPattern.test(value), line);
  const pairs = Array.from(labels.matchAll(labelPattern), ([, key = "", escaped = ""]) => {
    return [key, escaped.replace(/\\(.)/g, (_, one) => (one === "n" ? "\n" : one))] as const;
  });
  require(new Set(pairs.map(([key]) => key)).size === pairs.length, `a label twice: ${line}`);
  return {
    name,
    labels: Object.fromEntries(pairs),
    value: Number(value.replace("Inf", "Infinity")),
  };
}

function isOf(sample: string, family: string, type: string, isOpenMetrics: boolean): boolean {
  if (type === "histogram") {
    return ["_bucket", "_sum", "_count"].some((ending) => sample === family + ending);
  }
  return sample === (type === "counter" && isOpenMetrics ? `${family}_total` : family);
}

function require(isTrue: boolean, what: string): void {
  if (!isTrue) {
    throw new Error(`not metrics: ${what}`);
  }
}
