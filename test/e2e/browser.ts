/** Debian's Chromium, driven by Playwright, for testing `muster ui --web`. */
import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { chromium, type Browser as Chromium, type BrowserContextOptions, type Page } from "playwright-core";
import { textLines } from "../../src/client/streams/text-lines.ts";
import { deadlineMs, waitFor } from "../wait-for.ts";
import { mustRun } from "./binary.ts";

/** Returns the missing browser, if any, for a test file's list of prerequisites. */
export function missingBrowser(): readonly string[] {
  return Bun.which("chromium") === null ? ["chromium"] : [];
}

export class Browser {
  /** Uncaught errors and Content Security Policy violations of all pages. Tests expect none. */
  readonly faults: string[] = [];
  readonly #chromium: Chromium;
  readonly #directory: string;

  private constructor(started: Chromium, directory: string) {
    this.#chromium = started;
    this.#directory = directory;
  }

  /**
   * Starts Chromium with `flags`. `network` is the path of the network namespace to run in, such as a
   * simulated laptop's.
   */
  static async start(network?: string, flags: readonly string[] = []): Promise<Browser> {
    // Chromium aborts its requests when an address changes, as one does after duplicate address detection.
    if (network !== undefined)
      await waitFor(
        "the browser's network has no tentative address",
        async () =>
          (await mustRun([
            "nsenter",
            `--net=${network}`,
            "ip",
            "-6",
            "-o",
            "address",
            "show",
            "tentative",
          ])) === "",
      );
    const directory = mkdtempSync(join(tmpdir(), "muster-browser-"));
    const executablePath = join(directory, "chromium");
    const enter = network === undefined ? "" : `nsenter --net=${network} `;
    writeFileSync(executablePath, `#!/bin/sh\nexec ${enter}chromium "$@"\n`);
    chmodSync(executablePath, 0o755);
    // Playwright already disables Chromium's updates and other background traffic.
    const args = ["--disable-gpu", "--disable-quic", ...flags];
    return new Browser(await chromium.launch({ executablePath, args }), directory);
  }

  /**
   * Opens a link in a fresh profile, so each call needs a new link. `options` sets the viewport and colour
   * scheme.
   */
  async open(link: string, options: BrowserContextOptions = {}): Promise<Page> {
    const context = await this.#chromium.newContext(options);
    context.setDefaultTimeout(deadlineMs);
    context.on("weberror", (fault) => this.faults.push(String(fault.error())));
    context.on("console", (line) => {
      if (line.text().includes("Content Security Policy")) this.faults.push(line.text());
    });
    // A page whose script failed to load stays blank, and a timeout alone does not show why.
    context.on("requestfailed", (request) =>
      console.log(`${new URL(request.url()).pathname}: ${request.failure()?.errorText}`),
    );
    const page = await context.newPage();
    await page.goto(link);
    return page;
  }

  async close(): Promise<void> {
    await this.#chromium.close();
    rmSync(this.#directory, { recursive: true, force: true });
  }
}

/** Returns the current page's axe-core violations, one line each. */
export async function accessibilityFaults(page: Page): Promise<readonly string[]> {
  // The Content Security Policy does not apply to code that the debugger evaluates.
  await page.evaluate(readFileSync(Bun.resolveSync("axe-core/axe.min.js", import.meta.dir), "utf8"));
  return page.evaluate<readonly string[]>(
    "axe.run().then((found) => found.violations.flatMap((one) => one.nodes.map((node) => `${one.id}: ${node.html}`)))",
  );
}

/** Returns the link that a running `muster ui --web` prints first. */
export async function linkOf(command: Bun.Subprocess<"ignore" | "pipe", "pipe", "pipe">): Promise<string> {
  for await (const line of textLines(command.stdout.values({ preventCancel: true }))) return line;
  throw new Error(`muster ui --web has printed no link: ${await command.stderr.text()}`);
}

const layoutCheck = String.raw`(() => {
  const faults = [];
  for (const element of document.querySelectorAll("html, dialog, .scrolls, section, main td, tbody th"))
    if (element.checkVisibility() && element.scrollWidth > element.clientWidth + 1)
      faults.push("overflow in " + element.tagName + ": " + element.innerText.slice(0, 60));
  const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  const range = new Range();
  for (let text; (text = texts.nextNode()); )
    for (const { 0: word, index } of text.data.matchAll(/\b[a-z\d]{2,24}\b/gi)) {
      range.setStart(text, index);
      range.setEnd(text, index + word.length);
      if (new Set([...range.getClientRects()].map(({ top }) => top)).size > 1) faults.push("broken word: " + word);
    }
  return faults;
})()`;

/** Returns the page's horizontal overflows and broken words. A word of over 24 characters, such as a digest, may break. */
export function layoutFaults(page: Page): Promise<readonly string[]> {
  return page.evaluate<readonly string[]>(layoutCheck);
}
