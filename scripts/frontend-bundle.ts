// Builds the dashboard from frontend/ into one HTML page with inline script and styles. Like the
// WASM modules, the result is committed, in frontend-bundle/, so that the server needs no build
// step.

import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";

const root: string = resolve(import.meta.dir, "..");
const target: string = join(root, "frontend-bundle", "dashboard.txt");

function read(...path: readonly string[]): string {
  return readFileSync(join(root, ...path), "utf8");
}

async function bundled(entry: string): Promise<string> {
  const { outputs } = await Bun.build({
    entrypoints: [join(root, "frontend", entry)],
    target: "browser",
    minify: true,
    define: { "process.env.NODE_ENV": '"production"' },
  });
  const text = await (outputs[0]?.text() ?? "");
  // Escape closing tags, so that the inlined text cannot end its own element.
  return text.replace(/<\/(?=script|style)/gi, "<\\/").trim();
}

/** Rejects when the sources cannot be built. */
export async function browserPage(): Promise<string> {
  const [script, style] = await Promise.all([bundled("main.tsx"), bundled("style.css")]);
  return read("frontend", "page.html")
    .replace("<!-- style -->", () => `<style>${style}</style>`)
    .replace("<!-- script -->", () => `<script type="module">${script}</script>`);
}

export async function isPageCurrent(): Promise<boolean> {
  return existsSync(target) && readFileSync(target, "utf8") === (await browserPage());
}

/** Writes the page. Returns false if it was already up to date. */
export async function makePage(): Promise<boolean> {
  const page = await browserPage();
  if (existsSync(target) && readFileSync(target, "utf8") === page) {
    return false;
  }
  mkdirSync(join(root, "frontend-bundle"), { recursive: true });
  const aside = `${target}.${process.pid}`;
  writeFileSync(aside, page);
  renameSync(aside, target);
  return true;
}
