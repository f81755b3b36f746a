// Provides helpers for checking dashboard pages in a real browser. An error on a page fails the
// check that is running.

import { join } from "node:path";
import type { Browser, Locator, Page } from "playwright-core";

const timeoutMillis = 15_000;
/** Matches the console errors that a browser logs for rejected requests. */
export const refusals: RegExp = /status of (?:40[0134]|502)/;

/** Text that runs a script if the page inserts it as HTML. */
export const attack = "<img src=x onerror=\"window.attacked='yes'\">";

export function ensure(condition: boolean, what: string): void {
  if (!condition) {
    throw new Error(what);
  }
}

/** Goes by way of another page, so that the page starts without open dialogs or selections. */
export async function goTo(page: Page, hash: string): Promise<void> {
  await page.evaluate('document.querySelector("dialog")?.close(); location.hash = "#/accounts"');
  await page.getByRole("heading", { name: "Accounts" }).waitFor();
  await page.evaluate(`location.hash = ${JSON.stringify(hash)}`);
}

/** At the width of a phone, a stream's summary and actions are folded. */
export function openDetails(page: Page): Promise<void> {
  return page.getByRole("button", { name: "Details and actions" }).click();
}

export function panelOf(page: Page, title: string): Locator {
  return page.locator(".panel", { has: page.locator("> h2", { hasText: title }) });
}

type Method = "user" | "token" | "key" | "none";

/** Submits the login form. Fields are keyed by their names in the form. */
export async function tryLogin(
  page: Page,
  method: Method,
  fields: Readonly<Record<string, string>>,
): Promise<void> {
  await goTo(page, "#/login");
  await page.locator(".login select").selectOption(method);
  for (const [name, value] of Object.entries(fields)) {
    await page.locator(`.login [name=${name}]`).fill(value);
  }
  await page.locator(".login [type=submit]").click();
}

export async function logIn(
  page: Page,
  method: Method,
  fields: Readonly<Record<string, string>>,
): Promise<void> {
  await tryLogin(page, method, fields);
  await page.getByRole("button", { name: "Log out" }).waitFor();
}

/** Returns the text of the element that has the keyboard focus. */
export async function focusOf(page: Page): Promise<string> {
  return String(await page.evaluate("document.activeElement.textContent"));
}

/**
 * Presses a button that asks for confirmation, and returns the dialog with its fields filled in.
 */
export async function openDialog(
  page: Page,
  title: string,
  fields: Readonly<Record<string, string>> = {},
): Promise<Locator> {
  await page
    .getByRole("button", { name: `${title}…`, exact: true })
    .first()
    .click();
  const dialog = page.getByRole("dialog", { name: title });
  for (const [name, value] of Object.entries(fields)) {
    const field = dialog.locator(`[name="${name}"]`);
    const isChoice = (await field.evaluate((element) => element.tagName)) === "SELECT";
    await (isChoice ? field.selectOption(value) : field.fill(value));
  }
  return dialog;
}

export async function confirm(dialog: Locator, title: string): Promise<void> {
  await dialog.getByRole("button", { name: title, exact: true }).click();
}

/**
 * An expression that finds a word of the dashboard's own that is broken across lines in a button, a
 * table or a list.
 */
const brokenWord = `[...document.querySelectorAll("button, td, td *, th, summary small")]
  .filter((element) => element.closest("bdi") === null)
  .flatMap((element) => [...element.childNodes].filter((node) => node.nodeType === Node.TEXT_NODE))
  .flatMap((node) => [...node.data.matchAll(/\\w+/g)].filter((word) => {
    const range = new Range();
    range.setStart(node, word.index);
    range.setEnd(node, word.index + word[0].length);
    return new Set([...range.getClientRects()].map(({ top }) => top)).size > 1;
  }))[0]?.[0]`;

export class BrowserChecks {
  readonly #browser: Browser;
  readonly #directory: string | undefined;
  readonly #filter: string;
  failed = 0;

  /**
   * If `directory` is given, screenshots are saved there. Checks whose names lack `filter` are
   * skipped.
   */
  constructor(browser: Browser, directory: string | undefined, filter = "") {
    this.#filter = filter;
    this.#browser = browser;
    this.#directory = directory;
  }

  async check(name: string, work: () => Promise<void>): Promise<void> {
    if (!name.includes(this.#filter)) {
      return;
    }
    try {
      await work();
      process.stdout.write(`browser: ok ${name}\n`);
    } catch (failure) {
      this.#fail(`${name}: ${String(failure)}`);
    }
  }

  /**
   * Opens a page, in dark mode if it is narrow. Console errors fail the check unless they match
   * `expected`.
   */
  async open(address: string | null, width = 1280, expected: RegExp | null = null): Promise<Page> {
    const page = await this.#browser.newPage({
      viewport: { width, height: 800 },
      colorScheme: width < 500 ? "dark" : "light",
      // The test certificates are signed by a CA that the browser does not know.
      ignoreHTTPSErrors: true,
    });
    page.setDefaultTimeout(timeoutMillis);
    page.on("pageerror", (error) => this.#fail(`the page threw ${error.message}`));
    page.on("console", (message) => {
      if (message.type() === "error" && expected?.test(message.text()) !== true) {
        this.#fail(`console error: ${message.text()}`);
      }
    });
    page.on("request", (request) => {
      const { protocol, origin } = new URL(request.url());
      if (protocol !== "data:" && origin !== address) {
        this.#fail(`request to another host: ${request.url()}`);
      }
    });
    await page.goto(`${address}/`);
    return page;
  }

  /** Checks the layout at the width of a phone, and then at that of a desktop. */
  async screenshotBothWidths(page: Page, name: string): Promise<void> {
    for (const width of [390, 1280]) {
      await page.setViewportSize({ width, height: 800 });
      // Graphs adapt to the new width in the next frame.
      await page.evaluate(
        "new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))",
      );
      await this.screenshot(page, name);
    }
  }

  async screenshot(page: Page, name: string): Promise<void> {
    const size = page.viewportSize()?.width ?? 0;
    if (this.#directory !== undefined) {
      for (const colorScheme of ["light", "dark"] as const) {
        await page.emulateMedia({ colorScheme });
        const path = join(this.#directory, `${name}-${size}-${colorScheme}.png`);
        await page.screenshot({ path, fullPage: true });
      }
    }
    const width = Number(await page.evaluate("document.documentElement.scrollWidth"));
    ensure(width <= size, `${name} is ${width} pixels wide in a window of ${size}`);
    const broken = await page.evaluate(brokenWord);
    ensure(broken === undefined, `${name} breaks the word "${broken}"`);
    const [wrong] =
      /(?<![\d,.])\b1 (?:[a-z]+ )?(?:key|message|pull|client|time|problem)s\b/.exec(
        String(await page.evaluate("document.body.innerText")),
      ) ?? [];
    ensure(wrong === undefined, `${name} says "${wrong}"`);
    ensure(
      (await page.evaluate("window.attacked")) === undefined,
      "user content was interpreted as HTML",
    );
  }

  #fail(what: string): void {
    this.failed += 1;
    process.stdout.write(`browser: FAILED ${what}\n`);
  }
}

/** Waits until the page reports this outcome of an action. */
export function outcome(page: Page, text: string | RegExp): Promise<void> {
  return page.locator(".outcomes").getByText(text).waitFor();
}
