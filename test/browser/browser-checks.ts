// Provides helpers for checking dashboard pages in a real browser. An error on a page fails the check that is running.

import { join } from "node:path";
import type { Browser, Locator, Page } from "playwright-core";

const timeoutMillis = 10_000;

export function demand(condition: boolean, what: string): void {
  if (!condition) {
    throw new Error(what);
  }
}

export async function goTo(page: Page, hash: string): Promise<void> {
  await page.evaluate(`location.hash = ${JSON.stringify(hash)}`);
}

type Way = "user" | "token" | "key" | "none";

/** Submits the login form. Fields are keyed by their names in the form. */
export async function tryLogin(
  page: Page,
  way: Way,
  fields: Readonly<Record<string, string>>,
): Promise<void> {
  await goTo(page, "#/login");
  await page.locator(".login select").selectOption(way);
  for (const [name, value] of Object.entries(fields)) {
    await page.locator(`.login [name=${name}]`).fill(value);
  }
  await page.locator(".login [type=submit]").click();
}

export async function logIn(
  page: Page,
  way: Way,
  fields: Readonly<Record<string, string>>,
): Promise<void> {
  await tryLogin(page, way, fields);
  await page.getByRole("button", { name: "Log out" }).waitFor();
}

/** Returns the text of the element that has the keyboard focus. */
export async function focusOf(page: Page): Promise<string> {
  return String(await page.evaluate("document.activeElement.textContent"));
}

/** Presses a button that asks for confirmation, and returns the dialog with its fields filled in. */
export async function ask(
  page: Page,
  title: string,
  fields: Readonly<Record<string, string>> = {},
): Promise<Locator> {
  await page
    .getByRole("button", { name: `${title}…`, exact: true })
    .first()
    .click();
  const question = page.getByRole("dialog", { name: title });
  for (const [name, value] of Object.entries(fields)) {
    await question.locator(`[name=${name}]`).fill(value);
  }
  return question;
}

export async function confirm(question: Locator, title: string): Promise<void> {
  await question.getByRole("button", { name: title, exact: true }).click();
}

export class BrowserChecks {
  readonly #browser: Browser;
  readonly #directory: string | undefined;
  failed = 0;

  /** If `directory` is given, screenshots are saved there. */
  constructor(browser: Browser, directory: string | undefined) {
    this.#browser = browser;
    this.#directory = directory;
  }

  async check(name: string, work: () => Promise<void>): Promise<void> {
    try {
      await work();
      process.stdout.write(`browser: ok ${name}\n`);
    } catch (failure) {
      this.#fail(`${name}: ${String(failure)}`);
    }
  }

  /**
   * Opens a page, in dark mode if it is narrow. Browsers log rejected requests as errors, so set `mayBeRefused` to expect them.
   */
  async open(address: string | null, width = 1280, mayBeRefused = false): Promise<Page> {
    const page = await this.#browser.newPage({
      viewport: { width, height: 800 },
      colorScheme: width < 500 ? "dark" : "light",
    });
    page.setDefaultTimeout(timeoutMillis);
    page.on("pageerror", (error) => this.#fail(`the page threw ${error.message}`));
    page.on("console", (message) => {
      const isRefusal = /status of 40[13]|status of 502/.test(message.text());
      if (message.type() === "error" && !(mayBeRefused && isRefusal)) {
        this.#fail(`the console says ${message.text()}`);
      }
    });
    page.on("request", (request) => {
      const { protocol, origin } = new URL(request.url());
      if (protocol !== "data:" && origin !== address) {
        this.#fail(`it asks ${request.url()}`);
      }
    });
    await page.goto(`${address}/`);
    return page;
  }

  async look(page: Page, name: string): Promise<void> {
    const size = page.viewportSize()?.width ?? 0;
    if (this.#directory !== undefined) {
      const path = join(this.#directory, `${name}-${size}.png`);
      await page.screenshot({ path, fullPage: true });
    }
    const width = Number(await page.evaluate("document.documentElement.scrollWidth"));
    demand(width <= size, `${name} is ${width} pixels wide where there are ${size}`);
    demand(
      (await page.evaluate("window.attacked")) === undefined,
      "a text became part of the page",
    );
  }

  #fail(what: string): void {
    this.failed += 1;
    process.stdout.write(`browser: FAILED ${what}\n`);
  }
}
