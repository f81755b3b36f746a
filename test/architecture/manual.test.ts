// Checks that links between the documents lead to existing files and headings, and that the log
// lines in the troubleshooting page still occur in the source.

import { describe, expect, test } from "bun:test";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path/posix";
import { filesBelow, root, type SourceFile } from "./source-files.ts";

const read = (path: string): string => readFileSync(join(root, path), "utf8");

const documents: readonly SourceFile[] = [
  ...readdirSync(root)
    .filter((name) => name.endsWith(".md"))
    .map((path) => ({ path, text: read(path) })),
  ...filesBelow("docs", ".md"),
  ...filesBelow("bench", "README.md"),
  ...filesBelow("deploy", "README.md"),
];

const withoutCodeBlocks = (text: string): string => text.replace(/^ *```[\s\S]*?^ *```/gm, "");

/** The anchors that GitHub generates for the headings. A repeated heading gets a numeric suffix. */
function anchorsOf(text: string): ReadonlySet<string> {
  const anchors = new Set<string>();
  for (const [, heading = ""] of withoutCodeBlocks(text).matchAll(/^#+ (.*)$/gm)) {
    const base = heading
      .toLowerCase()
      .replace(/[^\p{L}\p{N}_ -]/gu, "")
      .replaceAll(" ", "-");
    let anchor = base;
    for (let repeats = 1; anchors.has(anchor); repeats++) {
      anchor = `${base}-${repeats}`;
    }
    anchors.add(anchor);
  }
  return anchors;
}

/** The project paths that a document links to, each with its anchor if it has one. */
function linksOf({ path, text }: SourceFile): readonly { file: string; anchor?: string }[] {
  const prose = withoutCodeBlocks(text).replace(/`[^`\n]*`/g, "");
  return [...prose.matchAll(/\]\((?![a-z]+:)([^)#\s]*)(?:#([^)\s]+))?\)/g)].map(
    ([, target = "", anchor]) => ({
      file: target === "" ? path : join(dirname(path), target),
      ...(anchor === undefined ? {} : { anchor }),
    }),
  );
}

describe("the documents", () => {
  test("link only to files and headings that exist", () => {
    const broken = documents.flatMap((document) =>
      linksOf(document)
        .filter(
          ({ file, anchor }) =>
            !existsSync(join(root, file)) ||
            (anchor !== undefined && !anchorsOf(read(file)).has(anchor)),
        )
        .map(({ file, anchor }) => `${document.path} links to ${file}#${anchor ?? ""}`),
    );
    expect(broken).toEqual([]);
  });

  test("of the manual are all linked from the README", () => {
    const linked = new Set(
      linksOf({ path: "README.md", text: read("README.md") }).map(({ file }) => file),
    );
    const pages = documents.map(({ path }) => path).filter((path) => dirname(path) === "docs");
    expect(pages.filter((path) => !linked.has(path))).toEqual([]);
  });

  test("quote only log lines that occur in the source", () => {
    const source = filesBelow("src", ".ts")
      .map(({ text }) => text)
      .join("\n");
    const tables = read("docs/troubleshooting.md").split("\n## Log messages\n")[1] ?? "";
    const fragments = [...tables.matchAll(/^\| (`.*?`) \|/gm)]
      .flatMap(([, cell = ""]) => [...cell.matchAll(/`([^`]+)`/g)])
      .flatMap(([, line = ""]) => line.split("..."))
      .map((fragment) => fragment.trim());
    expect(fragments.length).toBeGreaterThan(0);
    expect(fragments.filter((fragment) => !source.includes(fragment))).toEqual([]);
  });
});
