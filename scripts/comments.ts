// Lists the comment lines that are wider than the code may be, which the formatter leaves alone.
// With --write, it first wraps their paragraphs. Tables and diagrams must be narrowed by hand.

import { readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";

const maxColumns = 100;
const directories = [
  "assembly",
  "bench",
  "examples",
  "frontend",
  "scripts",
  "src",
  "test",
  "types",
];
const sourceFiles = new Bun.Glob("**/*.{ts,tsx,cts,js,cjs,mjs,go,c}");
const generatedPath = /(?:^|[\\/])(?:build|dist|node_modules|target)[\\/]/;

const commentLine = /^\s*(?:\/\/\s|\/\*|\* )/;
const prefixedText = /^(\s*(?:\/\/|\*) )(.*)$/;
const singleLineBlock = /^(\s*)(\/\*\*?) (.*) \*\/$/;
/** A directive applies to the next line, so it cannot continue there. */
const directive = /^\s*\/\/ (?:biome-ignore|@ts-)/;
const listMarker = /^(?:-|\d+\.) /;
/** Text that is indented or aligned in columns, a section divider, or a code fence. */
const preformatted = /^ | {2}|^--- |^```|^$/;
/** A short code span counts as one word, so that it can be searched for. */
const word = /(?:`[^`]{1,40}`|\S)+/g;

function isTooWide(line: string): boolean {
  return line.length > maxColumns && commentLine.test(line) && !directive.test(line);
}

/** Returns the numbers of the lines, starting at 1. */
export function wideCommentLines(source: string): number[] {
  return source.split(/\r?\n/).flatMap((line, index) => (isTooWide(line) ? [index + 1] : []));
}

function expandedBlock(line: string): string[] {
  const [, indent, opening, text] = (isTooWide(line) && singleLineBlock.exec(line)) || [];
  return text === undefined
    ? [line]
    : [`${indent}${opening}`, `${indent} * ${text}`, `${indent} */`];
}

function filled(text: string, firstPrefix: string, laterPrefix: string): string[] {
  const [first, ...others] = text.match(word) ?? [];
  const lines: string[] = [];
  let line = firstPrefix + first;
  for (const next of others) {
    if (line.length + 1 + next.length > maxColumns) {
      lines.push(line);
      line = laterPrefix + next;
    } else {
      line += ` ${next}`;
    }
  }
  return [...lines, line];
}

function continuesParagraph(line: string, prefix: string): boolean {
  const text = line.slice(prefix.length);
  const beginsAnother = listMarker.test(text) || text.startsWith("@") || directive.test(line);
  return line.startsWith(prefix) && !preformatted.test(text) && !beginsAnother;
}

/** Wraps each paragraph or list item that has a line that is too wide. */
export function wrapComments(source: string): string {
  const newline = source.includes("\r\n") ? "\r\n" : "\n";
  const lines = source.split(newline).flatMap(expandedBlock);
  const wrapped: string[] = [];
  let isInFence = false;
  for (let start = 0, end = 1; start < lines.length; start = end++) {
    const line = lines[start] ?? "";
    const [, prefix = "", text = ""] = prefixedText.exec(line) ?? [];
    isInFence = isInFence !== text.startsWith("```");
    if (isInFence || preformatted.test(text) || directive.test(line)) {
      wrapped.push(line);
      continue;
    }
    const laterPrefix = prefix + " ".repeat(listMarker.exec(text)?.[0].length ?? 0);
    while (continuesParagraph(lines[end] ?? "", laterPrefix)) {
      end++;
    }
    const paragraph = lines.slice(start, end);
    const joined = paragraph.map((one) => one.slice(prefix.length).trim()).join(" ");
    wrapped.push(...(paragraph.some(isTooWide) ? filled(joined, prefix, laterPrefix) : paragraph));
  }
  return wrapped.join(newline);
}

if (import.meta.main) {
  const root = resolve(import.meta.dir, "..");
  const paths = directories.flatMap((directory) =>
    [...sourceFiles.scanSync(join(root, directory))].map((path) => join(directory, path)),
  );
  for (const path of paths.filter((one) => !generatedPath.test(one)).sort()) {
    let source = readFileSync(join(root, path), "utf8");
    if (process.argv.includes("--write") && wideCommentLines(source).length > 0) {
      source = wrapComments(source);
      writeFileSync(join(root, path), source);
    }
    for (const number of wideCommentLines(source)) {
      process.stdout.write(`${path}:${number}: the comment exceeds ${maxColumns} columns\n`);
      process.exitCode = 1;
    }
  }
  if (process.exitCode === 1 && !process.argv.includes("--write")) {
    process.stdout.write('To wrap comments, run "bun scripts/comments.ts --write".\n');
  }
}
