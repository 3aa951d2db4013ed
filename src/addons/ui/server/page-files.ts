/** The page as a browser gets it. The build packs it into the program; from the sources it is bundled at the start. */
import { join } from "node:path";

/** By path, such as `/index.html`. `gzip` is in base64. */
export type PageFiles = Readonly<Record<string, { readonly type: string; readonly gzip: string }>>;

/** The build puts it in. */
declare const MUSTER_PAGE: PageFiles | undefined;

export async function pageFiles(): Promise<PageFiles> {
  return typeof MUSTER_PAGE === "undefined" ? bundlePage() : MUSTER_PAGE;
}

async function bundlePage(): Promise<PageFiles> {
  const { outputs } = await Bun.build({
    entrypoints: [join(import.meta.dir, "..", "web", "index.html")],
    target: "browser",
    minify: true,
    splitting: true,
    // Said here too: below node_modules, where npm puts the sources, no tsconfig counts.
    jsx: { runtime: "automatic", importSource: "preact", development: false },
    define: { "process.env.NODE_ENV": '"production"' },
  });
  const files = outputs.map(async (file) => {
    const gzip = Bun.gzipSync(await file.arrayBuffer(), { level: 9 }).toBase64();
    return [file.path.replace(/^\.?\/?/, "/"), { type: file.type, gzip }] as const;
  });
  return Object.fromEntries(await Promise.all(files));
}
