/** `muster manual` prints the pages of docs/. The build embeds them, because the binary is often copied alone. */
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { manualCommand } from "../../model/problems/advice-text.ts";
import { show, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";

export function registerManual(program: Program, context: CliContext): void {
  program
    .command("manual")
    .argument("[page]", "a page, such as guides/backup, or a link to one (default: the contents)")
    .action(async (name, _options, command) => {
      const directory = Bun.isStandaloneExecutable
        ? "/$bunfs/root/docs"
        : join(import.meta.dir, "../../../docs");
      const page = findPage(name ?? "README", await pagesIn(directory));
      const text = await Bun.file(join(directory, `${page}.md`)).text();
      const flags = command.optsWithGlobals();
      await show(context, flags, { page, text }, () => text);
    });
}

async function pagesIn(directory: string): Promise<readonly string[]> {
  const paths = await readdir(directory, { recursive: true });
  return paths.flatMap((path) => /^(.*)\.md$/.exec(path)?.[1] ?? []).toSorted();
}

/** Returns the only page whose path ends with `name`, which may be a link such as `../guides/nat.md#relays`. */
function findPage(name: string, pages: readonly string[]): string {
  const ending = name.replace(/^(\.\.?\/)+/, "").replace(/(\.md)?(#.*)?$/, "");
  const found = pages.filter((page) => `/docs/${page}`.endsWith(`/${ending}`));
  const [page] = found;
  if (page === undefined)
    throw usageFailure(`the manual has no page ${JSON.stringify(name)}`, "muster manual lists the pages");
  if (found.length > 1)
    throw usageFailure(
      `${found.length} pages have the name ${JSON.stringify(name)}`,
      `run ${found.map(manualCommand).join(", or ")}`,
    );
  return page;
}
