/** Checks that the documentation's links, file names and structure match the source tree. */
import { expect, test } from "bun:test";
import { existsSync } from "node:fs";
import { basename, dirname, join, normalize } from "node:path";
import { manualFiles } from "../scripts/manual-files.ts";
import { code, documents, isTest, linesWith, list, proseOf, root, textOf, texts } from "./tree.ts";

/** The anchor that a heading gets. */
const anchorOf = (heading: string): string =>
  heading
    .toLowerCase()
    .replace(/[^\p{L}\p{N}\s_-]/gu, "")
    .trim()
    .replace(/\s/g, "-");

function hasAnchor(path: string, anchor: string): boolean {
  const text = textOf(path).replace(/^(```|~~~)[\s\S]*?^\1/gm, "");
  return [...text.matchAll(/^#+ (.*)$/gm)].some((match) => anchorOf(match[1] ?? "") === anchor);
}

/** Returns the targets of the links in a text. */
const linksIn = (text: string): readonly string[] =>
  [...text.matchAll(/\]\(([^)\s]+)\)/g)].map((match) => match[1] ?? "");

test("no link in the docs is broken", () => {
  const breaches = documents.flatMap((path) =>
    linksIn(proseOf(path)).flatMap((link) => {
      if (/^[a-z]+:/.test(link)) return [];
      const [file = "", anchor] = link.split("#");
      const target = file === "" ? path : normalize(join(dirname(path), file));
      if (!existsSync(join(root, target))) return [`${path}: ${link}`];
      if (anchor !== undefined && texts.has(target) && !hasAnchor(target, anchor))
        return [`${path}: ${link}: no such heading`];
      return [];
    }),
  );
  expect(breaches).toEqual([]);
});

const isClone = Bun.which("git") !== null && Bun.spawnSync(["git", "-C", root, "rev-parse"]).success;
if (!isClone) console.warn("skipped the links of shipped pages: git cannot read this folder");

test.if(isClone)("a page that ships links only to files that ship", async () => {
  const shipped = await manualFiles();
  expect(shipped).toContain("docs/README.md");
  const breaches = documents
    .filter((path) => shipped.includes(path))
    .flatMap((path) =>
      linksIn(proseOf(path))
        .filter((link) => !/^([a-z]+:|#)/.test(link))
        .filter((link) => !shipped.includes(join(dirname(path), link.replace(/#.*/, ""))))
        .map((link) => `${path}: ${link}`),
    );
  expect(breaches, 'A file ships if git tracks it, and "files" in package.json selects it.').toEqual([]);
});

const sources = code.filter((path) => path.startsWith("src/") && !isTest(path));

test("every page and heading that a message names exists", () => {
  const named = sources.flatMap((path) => [
    ...textOf(path).matchAll(/(?:"([^"\n]+)" in \$\{)?(?<!function )manualCommand\(\s*"?([^")]*)/g),
  ]);
  expect(named.length).toBeGreaterThan(10);
  const breaches = named.filter(([, heading, page]) => {
    const path = `docs/${page}.md`;
    return !texts.has(path) || (heading !== undefined && !hasAnchor(path, anchorOf(heading)));
  });
  expect(breaches.map(([call]) => call)).toEqual([]);
});

test("messages name pages only through manualCommand", () => {
  const others = sources.filter((path) => path !== "src/cli/usage/manual.ts");
  expect(linesWith(others, /^(?!\s*(\/\/|\/?\*)).*(\bdocs\/|\.md\b|muster manual \w)/)).toEqual([]);
});

const contents = textOf("docs/README.md");
/** The pages that every user reads, which are the numbered list in the index. */
const manual = (contents.match(/^\d+\. .*/gm) ?? []).flatMap(linksIn).map((link) => join("docs", link));

test("the manual has 20 pages, and under 16,000 words", () => {
  expect(manual).toHaveLength(20);
  expect(manual.flatMap((path) => textOf(path).trim().split(/\s+/)).length).toBeLessThan(16_000);
});

test("each page of the manual ends with a link to the next", () => {
  const linked = manual.slice(0, -1).map((path) => {
    const [link = ""] = linksIn(/\nNext: .*\n$/.exec(textOf(path))?.[0] ?? "");
    return join(dirname(path), link);
  });
  expect(linked).toEqual(manual.slice(1));
});

test("the index links to every page", () => {
  const linked = new Set(linksIn(contents).map((link) => join("docs", link)));
  const missing = list("docs/*/**/*.md").filter((path) => !linked.has(path));
  expect(missing).toEqual([]);
});

test("files that documents name exist", () => {
  // The docs may name build output, which does not exist in a fresh clone.
  const made = /^(dist|node_modules|\.tools)\//;
  const breaches = documents
    .filter((path) => path !== "CHANGELOG.md")
    .flatMap((path) =>
      [...textOf(path).matchAll(/`((?:src|test|sim|bench|docs|examples|scripts)\/[\w./-]*)`/g)]
        .map((match) => match[1] ?? "")
        // Capital letters mark a placeholder.
        .filter((named) => !/[A-Z]{3}/.test(named))
        .filter((named) => !made.test(named) && !existsSync(join(root, named)))
        .map((named) => `${path}: ${named}`),
    );
  expect(breaches).toEqual([]);
});

test("the tree in ARCHITECTURE.md names every module, and no other", () => {
  const [, tree = ""] = /^src\/\n([\s\S]*?)^```/m.exec(textOf("ARCHITECTURE.md")) ?? [];
  let layer = "";
  const named = [...tree.matchAll(/^( {2,4})(\w+)\//gm)].map(([, indent, name = ""]) => {
    if (indent === "  ") layer = name;
    return indent === "  " ? name : `${layer}/${name}`;
  });
  const folders = code.filter((path) => path.startsWith("src/")).map((path) => path.split("/").slice(1, -1));
  const modules = folders
    .filter(([top = ""]) => ["core", "node"].includes(top))
    .map((parts) => parts.slice(0, 2).join("/"));
  const there = new Set([...folders.map(([top = ""]) => top), ...modules].filter((name) => name !== ""));
  expect(named.toSorted()).toEqual([...there].toSorted());
});

test("every document has one title", () => {
  const breaches = documents.filter((path) => (proseOf(path).match(/^# /gm) ?? []).length !== 1);
  expect(breaches).toEqual([]);
});

test("decisions are numbered, each number once", () => {
  const names = list("docs/internals/decisions/*").map((path) => basename(path));
  expect(names.filter((name) => !/^\d{4}-[a-z0-9-]+\.md$/.test(name))).toEqual([]);
  const numbers = names.map((name) => name.slice(0, 4));
  expect(numbers.filter((number, index) => numbers.indexOf(number) !== index)).toEqual([]);
});
