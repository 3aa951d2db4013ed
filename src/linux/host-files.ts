/** Finds the host files that Muster needs to run inside a container. */
import { existsSync, readdirSync, readFileSync, realpathSync } from "node:fs";
import { realpath, stat } from "node:fs/promises";
import { dirname, join, relative } from "node:path";
import { runProgram } from "./run-program.ts";

/** A host path and its path in the image. */
export interface PathMapping {
  readonly source: string;
  readonly target: string;
}

/**
 * Returns the path from which a running executable can be mounted. Returns undefined if the file was replaced
 * by another build, or is not world-executable.
 */
export async function mountablePath(executable: string): Promise<string | undefined> {
  const { mode } = await stat(executable);
  return (mode & 0o005) === 0o005 ? realpath(executable).catch(() => undefined) : undefined;
}

/** Returns an executable's shared libraries by querying the dynamic loader, as ldd(1) does. */
export async function librariesOf(executable: string): Promise<readonly string[]> {
  const { stdout } = await runProgram([executable, "--version"], {
    env: { LD_TRACE_LOADED_OBJECTS: "1" },
    timeoutMs: 30_000,
  });
  const linked = [...stdout.matchAll(/(?:^\s*|=> )(\/.*) \(0x[0-9a-f]+\)$/gm)].map(([, path = ""]) => path);
  const libc = linked.find((path) => path.endsWith("/libc.so.6"));
  // glibc before 2.34 loads the NSS and resolver libraries at the first name lookup, so the loader does not
  // list them.
  const lazyLibraries = ["libnss_files.so.2", "libnss_dns.so.2", "libresolv.so.2"];
  const lazyLibraryPaths = libc === undefined ? [] : lazyLibraries.map((name) => join(dirname(libc), name));
  return [...new Set([...linked, ...lazyLibraryPaths.filter((path) => existsSync(path))])];
}

/** Paths of the CA bundle on Debian, Fedora, openSUSE and Alpine. */
const bundles = [
  "/etc/ssl/certs/ca-certificates.crt",
  "/etc/pki/tls/certs/ca-bundle.crt",
  "/etc/ssl/ca-bundle.pem",
  "/etc/ssl/cert.pem",
];

export function certificateBundle(): string | undefined {
  return bundles.find((path) => existsSync(path));
}

export interface Sources {
  /** Path of the entry point in the image. */
  readonly main: string;
  readonly mounts: readonly PathMapping[];
  /** Host paths of the source files, used to detect an upgrade. */
  readonly files: readonly string[];
}

/**
 * Returns the mounts needed to run from source (`ROOT/src/main.ts`). `node_modules` may be in the root or its
 * ancestors; the mounts preserve their resolution order.
 */
export function sourcesOf(main: string): Sources {
  const source = dirname(realpathSync(main));
  const root = dirname(source);
  const manifest = join(root, "package.json");
  const { dependencies = {} }: { dependencies?: object } = JSON.parse(readFileSync(manifest, "utf8"));
  const stores: string[] = [];
  for (let folder = root; ; folder = dirname(folder)) {
    const store = join(folder, "node_modules");
    if (Object.keys(dependencies).some((name) => existsSync(join(store, name)))) stores.unshift(store);
    if (folder === "/") break;
  }
  const level = (depth: number): string => `/opt${"/muster".repeat(depth)}`;
  const home = level(Math.max(1, stores.length));
  const names = readdirSync(source, { recursive: true, encoding: "utf8" }).toSorted();
  return {
    main: join(home, relative(root, realpathSync(main))),
    mounts: [
      { source, target: join(home, relative(root, source)) },
      { source: manifest, target: join(home, "package.json") },
      ...stores.map((store, at) => ({
        source: realpathSync(store),
        target: `${level(at + 1)}/node_modules`,
      })),
    ],
    files: [manifest, ...names.filter((name) => name.endsWith(".ts")).map((name) => join(source, name))],
  };
}
