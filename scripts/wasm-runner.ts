/**
 * Builds the WebAssembly runner, a second executable that is embedded in Muster's. The runner needs Bun's JIT
 * compilers and must evaluate generated code. Muster's executable is built without both.
 */
import { dirname, join } from "node:path";

const root = join(import.meta.dir, "..");

/** Parts of Bun that Muster may use, but the runner does not. */
const unusedInRunner: Bun.Build.TrimFeature[] = [
  "archive",
  "intl",
  "markdown",
  "password",
  "sqlite",
  "xml",
  "yaml",
];

/** Embeds the transpiler's core modules, which jco otherwise reads from its package folder. */
const embedCoreModules: Bun.BunPlugin = {
  name: "embed-core-modules",
  setup(build) {
    build.onLoad({ filter: /jco-transpile\/dist\/component\.js$/ }, async ({ path }) => {
      const imports: string[] = [];
      const body = (await Bun.file(path).text()).replaceAll(
        /new URL\(('[^']+'), import\.meta\.url\)/g,
        (_, file) => {
          const name = `embedded${imports.length}`;
          imports.push(`import ${name} from ${file} with { type: "file" };`);
          return name;
        },
      );
      if (imports.length === 0) throw new Error(`${path} no longer names its core modules by URL`);
      return { contents: [...imports, body].join("\n"), loader: "js" };
    });
  },
};

/** Builds the runner in `directory`, and returns the plugin that embeds it. `unused` names parts of Bun. */
export async function buildWasmRunner(
  directory: string,
  target: "x64" | "arm64",
  unused: readonly Bun.Build.TrimFeature[],
): Promise<Bun.BunPlugin> {
  const outfile = join(directory, "wasm-runner");
  const shim = dirname(Bun.resolveSync("@bytecodealliance/preview2-shim", root));
  await Bun.build({
    // The shim starts its I/O thread from a file beside the bundle.
    entrypoints: [
      join(root, "src/adapters/runtimes/wasm/runner/main.ts"),
      join(shim, "../io/worker-thread.bundle.js"),
    ],
    naming: { entry: "[name].[ext]" },
    format: "esm",
    splitting: true,
    // A native add-on for posix_fadvise, which the runner never calls.
    external: ["@bytecodealliance/jco-node-fs"],
    plugins: [embedCoreModules],
    compile: {
      trim: { remove: [...unused.filter((part) => part !== "webassembly"), ...unusedInRunner] },
      target: `bun-linux-${target}`,
      outfile,
      // The working directory belongs to the image.
      autoloadDotenv: false,
      autoloadBunfig: false,
    },
  });
  const contents = Bun.zstdCompressSync(await Bun.file(outfile).bytes(), { level: 9 });
  return {
    name: "embed-wasm-runner",
    setup(build) {
      build.onLoad({ filter: /wasm\/runner-archive\.ts$/ }, () => ({ contents, loader: "file" }));
    },
  };
}
