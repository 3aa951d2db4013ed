/** Debian's Chromium, driven by Playwright, and `muster ui --web` for it to look at. */
import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { chromium, type Browser as Chromium, type BrowserContextOptions, type Page } from "playwright-core";
import { textLines } from "../../src/client/text-lines.ts";
import { deadlineMs } from "../wait-for.ts";

/** For the list of what a test file lacks. */
export function missingBrowser(): readonly string[] {
  return Bun.which("chromium") === null ? ["chromium"] : [];
}

export class Browser {
  /** Uncaught errors of all pages, and what the content policy has refused. A test expects none. */
  readonly faults: string[] = [];
  readonly #chromium: Chromium;
  readonly #directory: string;

  private constructor(started: Chromium, directory: string) {
    this.#chromium = started;
    this.#directory = directory;
  }

  /** `network`: the path of the network namespace whose loopback it sees, such as a laptop's. `flags` are Chromium's. */
  static async start(network?: string, flags: readonly string[] = []): Promise<Browser> {
    const directory = mkdtempSync(join(tmpdir(), "muster-browser-"));
    const executablePath = join(directory, "chromium");
    const enter = network === undefined ? "" : `nsenter --net=${network} `;
    writeFileSync(executablePath, `#!/bin/sh\nexec ${enter}chromium "$@"\n`);
    chmodSync(executablePath, 0o755);
    // Playwright itself turns off Chromium's updates and its other traffic in the background.
    const args = ["--disable-gpu", "--disable-quic", ...flags];
    return new Browser(await chromium.launch({ executablePath, args }), directory);
  }

  /** In a profile of its own, so each call takes a new link. `options` has the viewport and the colour scheme. */
  async open(link: string, options: BrowserContextOptions = {}): Promise<Page> {
    const context = await this.#chromium.newContext(options);
    context.setDefaultTimeout(deadlineMs);
    context.on("weberror", (fault) => this.faults.push(String(fault.error())));
    context.on("console", (line) => {
      if (line.text().includes("Content Security Policy")) this.faults.push(line.text());
    });
    const page = await context.newPage();
    await page.goto(link);
    return page;
  }

  async close(): Promise<void> {
    await this.#chromium.close();
    rmSync(this.#directory, { recursive: true, force: true });
  }
}

/** What axe-core finds on the page as it is now, a line each. */
export async function accessibilityFaults(page: Page): Promise<readonly string[]> {
  // The content policy does not bind what the debugger evaluates.
  await page.evaluate(readFileSync(Bun.resolveSync("axe-core/axe.min.js", import.meta.dir), "utf8"));
  return page.evaluate<readonly string[]>(
    "axe.run().then((found) => found.violations.flatMap((one) => one.nodes.map((node) => `${one.id}: ${node.html}`)))",
  );
}

/** The link that a started `muster ui --web` prints first. */
export async function linkOf(command: Bun.Subprocess<"ignore" | "pipe", "pipe", "pipe">): Promise<string> {
  for await (const line of textLines(command.stdout.values({ preventCancel: true }))) return line;
  throw new Error(`muster ui --web has printed no link: ${await command.stderr.text()}`);
}
