/**
 * Builds the manual as a searchable site with mdBook: `bun scripts/site.ts [DIRECTORY]`. The site goes to the
 * folder `site` in DIRECTORY, which defaults to dist/. A broken link or a warning of mdBook fails the build.
 */
import { cp, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { $ } from "bun";
import { copyManual, manualFiles } from "./manual-files.ts";

const root = join(import.meta.dir, "..");

/** The parts of the sidebar after the reading order. A page belongs to the first part that matches its path. */
const parts: Readonly<Record<string, RegExp>> = {
  "More guides": /^(docs\/(start|concepts|guides)|examples)\//,
  Reference: /^docs\/(reference\/|internals\/glossary)|^(CHANGELOG|SCOPE|SECURITY)|^bench\/results\//,
  Protocols: /^docs\/internals\/protocols\//,
  "For contributors": /./,
};

if (import.meta.main) {
  const site = resolve(process.argv[2] ?? join(root, "dist"), "site");
  const faults = await buildSite(site);
  for (const fault of faults) console.error(fault);
  if (faults.length > 0) process.exit(1);
  console.log(`open ${join(site, "index.html")} in a browser`);
}

/** Replaces the directory `site`, and returns the faults of the build. */
async function buildSite(site: string): Promise<readonly string[]> {
  if (Bun.which("mdbook") === null)
    return ["the site needs mdBook 0.5, and there is no mdbook on PATH\nnext: ./check.sh site"];
  const book = await mkdtemp(join(tmpdir(), "muster-book-"));
  try {
    await cp(join(root, "packaging", "site"), book, { recursive: true });
    await copyManual(join(book, "src"));
    await Bun.write(join(book, "src", "SUMMARY.md"), await summary());
    const built = await $`MDBOOK_LOG=warn mdbook build ${book} --dest-dir ${site}`.quiet().nothrow();
    // mdBook only warns of a placeholder such as <name>, although the browser hides it as an unknown tag.
    if (built.exitCode !== 0 || built.stderr.length > 0)
      return [`mdbook did not build the site cleanly:\n${built.stderr}`];
    return await brokenLinks(site);
  } finally {
    await rm(book, { recursive: true });
  }
}

/** Returns mdBook's table of contents, with the pages in the order of their links in docs/README.md. */
async function summary(): Promise<string> {
  const index = await Bun.file(join(root, "docs", "README.md")).text();
  const linksIn = (text: string): readonly string[] =>
    [...text.matchAll(/\]\(([^):#]+\.md)\)/g)].map(([, link = ""]) => join("docs", link));
  const unlisted = new Set([
    ...linksIn(index),
    ...(await manualFiles()).filter((path) => path.endsWith(".md")),
  ]);
  const lines: string[] = [];
  async function add(pages: readonly string[], bullet: string): Promise<void> {
    for (const page of pages) {
      const [, title = page] = /^# (.*)/m.exec(await Bun.file(join(root, page)).text()) ?? [];
      lines.push(`${bullet}[${title}](${page})`);
      unlisted.delete(page);
    }
  }
  // mdBook copies the first page to index.html without adjusting its links, so that page must be in the root.
  lines.push("# Contents\n");
  await add(["README.md", "docs/README.md"], "");
  lines.push("\n# The manual\n");
  await add((index.match(/^\d+\. .*/gm) ?? []).flatMap(linksIn), "- ");
  for (const [title, pattern] of Object.entries(parts)) {
    lines.push(`\n# ${title}\n`);
    await add(
      [...unlisted].filter((page) => pattern.test(page)),
      "- ",
    );
  }
  return `${lines.join("\n")}\n`;
}

/** Returns a line for each link or image whose file or anchor is not in the site. */
export async function brokenLinks(site: string): Promise<readonly string[]> {
  const targets = new Set<string>();
  const links: { readonly page: string; readonly link: string }[] = [];
  for await (const page of new Bun.Glob("**").scan(site)) {
    targets.add(page);
    if (!page.endsWith(".html")) continue;
    new HTMLRewriter()
      .on("[id]", { element: (element) => void targets.add(`${page}#${element.getAttribute("id")}`) })
      .on("[href], [src]", {
        element(element) {
          const link = element.getAttribute("href") ?? element.getAttribute("src") ?? "";
          if (!/^[a-z]+:/.test(link)) links.push({ page, link: decodeURI(link) });
        },
      })
      .transform(await Bun.file(join(site, page)).text());
  }
  return links
    .filter(({ page, link }) => !targets.has(link.startsWith("#") ? page + link : join(dirname(page), link)))
    .map(({ page, link }) => `${page}: broken link to ${link}`);
}
