/**
 * The static files of the web dashboard. The build embeds the files in the executable. When Muster runs from
 * source, the files are bundled at startup.
 */
import { join } from "node:path";

/** The files by path, such as `/index.html`. `gzip` is base64-encoded. */
export type PageFiles = Readonly<Record<string, { readonly type: string; readonly gzip: string }>>;

/** Defined by the build. */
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
    // Repeats the JSX settings of tsconfig.json, because Bun ignores that file if the sources are installed
    // under node_modules.
    jsx: { runtime: "automatic", importSource: "preact", development: false },
    define: { "process.env.NODE_ENV": '"production"' },
  });
  const files = outputs.map(async (file) => {
    const gzip = Bun.gzipSync(await file.arrayBuffer(), { level: 9 }).toBase64();
    return [file.path.replace(/^\.?\/?/, "/"), { type: file.type, gzip }] as const;
  });
  return Object.fromEntries(await Promise.all(files));
}
