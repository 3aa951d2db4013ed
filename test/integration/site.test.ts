/** Builds the manual's site, and searches it in Chromium without a web server. */
import { afterAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { brokenLinks } from "../../scripts/site.ts";
import { mustRun } from "../e2e/binary.ts";
import { Browser } from "../e2e/browser.ts";
import { hasPrograms } from "./machine-needs.ts";

const directory = mkdtempSync(join(tmpdir(), "muster-site-"));
afterAll(() => rmSync(directory, { recursive: true }));

const guides: Readonly<Record<string, string>> = {
  restore: "docs/guides/volume-backups.html",
  rollback: "docs/guides/updates.html",
  firewall: "docs/start/install.html",
};

test("the link check reports a missing file, a missing anchor and a folder", async () => {
  const broken = ["b.html", "a.html#end", "../docs/"];
  const links = ["#top", "../docs/a.html#top", ...broken].map((link) => `<a href="${link}"></a>`);
  await Bun.write(join(directory, "links/docs/a.html"), `<h1 id="top"></h1>${links.join("")}`);
  expect(await brokenLinks(join(directory, "links"))).toEqual(
    broken.map((link) => `docs/a.html: broken link to ${link}`),
  );
});

test.skipIf(!hasPrograms("the manual's site", ["mdbook", "chromium"]))(
  "a search has the right guide among its first three results, on a desktop and on a phone",
  async () => {
    await mustRun([process.execPath, join(import.meta.dir, "../../scripts/site.ts"), directory]);
    const browser = await Browser.start();
    try {
      // Loading the search index is slow, so all searches use one page.
      const page = await browser.open(`file://${directory}/site/index.html`, {
        viewport: { width: 390, height: 844 },
      });
      await page.locator("#mdbook-search-toggle").click();
      for (const width of [1440, 390]) {
        await page.setViewportSize({ width, height: 844 });
        for (const [word, guide] of Object.entries(guides)) {
          await page.locator("#mdbook-searchbar").fill(word);
          // mdBook searches when a key is released.
          await page.keyboard.press("End");
          await page.getByText(`search results for '${word}'`).waitFor();
          const results = page.locator(`#mdbook-searchresults li:nth-child(-n+3) a[href*="${guide}"]`);
          expect(await results.first().isVisible(), `${word} at ${width} px`).toBe(true);
        }
      }
      await page.locator("#mdbook-searchresults").getByText("Open the firewall").first().click();
      await page.getByRole("heading", { name: "Open the firewall" }).waitFor();
      expect(await page.evaluate<number>("document.documentElement.scrollWidth")).toBe(390);
      expect(browser.faults).toEqual([]);
    } finally {
      await browser.close();
    }
  },
);
