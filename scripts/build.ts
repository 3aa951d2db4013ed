/**
 * Builds the self-contained binary: `bun run scripts/build.ts [--target x64|arm64|darwin-arm64]`. The result is
 * dist/muster, or dist/muster-TARGET for another system than this one. The last step checks that a Linux binary
 * runs without node_modules, and that the macOS client has a valid code signature.
 *
 * For a benchmark, `--variant FILE` applies the bundler plugin that FILE exports as `plugin`, and adds the
 * plugin's name to the name of the binary. release.ts passes `--downloads JSON`, the binaries that this one may download.
 *
 * Bun compiles ahead of time to machine code only for the host's architecture. A cross-built binary contains
 * bytecode that is compiled at run time, so a command needs twice the CPU time to start. Without the bytecode
 * it would need five times as much.
 */
import { mkdir, readFile, rename, rm } from "node:fs/promises";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import manifest from "../package.json" with { type: "json" };
import { pageFiles } from "../src/addons/ui/server/page-files.ts";
import { binaryName } from "./binary-name.ts";
import { checkCodeSignature } from "./code-signature.ts";
import { buildWasmRunner } from "./wasm-runner.ts";

const root = join(import.meta.dir, "..");
const { values } = parseArgs({
  options: {
    target: { type: "string", default: process.arch },
    "record-order": { type: "boolean", default: false },
    variant: { type: "string" },
    downloads: { type: "string", default: "undefined" },
  },
});

/**
 * Parts of Bun that neither Muster nor its dependencies use, but that Bun cannot prove unused. Removing them
 * saves 10 MiB. A call to a removed part fails with `ERR_FEATURE_REMOVED`.
 */
const unused: Bun.Build.TrimFeature[] = [
  "bundler",
  "html-rewriter",
  "http3",
  "image",
  "inspector",
  "native-addons",
  "redis",
  "s3",
  "shell",
  "sql",
  "temporal",
  "test",
  "webassembly",
  "webview",
];

/** The locales that Muster passes to `Intl`. The executable omits the data of all others. */
const locales = ["en-GB", "en-US"];

const { target } = values;
if (target !== "x64" && target !== "arm64" && target !== "darwin-arm64")
  throw new Error(`--target is x64, arm64 or darwin-arm64, not ${target}`);
// macOS runs only the client, which needs no WebAssembly runner.
const isMac = target === "darwin-arm64";
const isNative = target === process.arch;
const variant: { readonly plugin: Bun.BunPlugin } | undefined =
  values.variant === undefined ? undefined : await import(resolve(values.variant));
const plugins = variant === undefined ? [] : [variant.plugin];
const nameParts = [binaryName(target), ...plugins.map(({ name }) => name)];
const outfile = join(root, "dist", nameParts.join("-"));
// The binary is built in a temporary directory and then renamed, so running processes keep the old file and
// new ones never see a partial file.
const tempDirectory = join(root, "dist", `.build-${process.pid}`);
const built = join(tempDirectory, "muster");

await mkdir(tempDirectory, { recursive: true });
let versionOutput: string | undefined;
try {
  const commit = await commitOf(root);
  await Bun.build({
    ...(isNative ? {} : { bytecode: true, format: "esm" }),
    entrypoints: [join(root, "src", "main.ts")],
    root,
    plugins: [...(isMac ? [] : [await buildWasmRunner(tempDirectory, target, unused)]), ...plugins],
    define: {
      "process.env.NODE_ENV": '"production"',
      MUSTER_COMMIT: JSON.stringify(commit),
      MUSTER_DOWNLOADS: values.downloads,
      MUSTER_PAGE: JSON.stringify(await pageFiles()),
    },
    compile: {
      aot: isNative,
      ...(isNative ? await layout() : {}),
      trim: { remove: isNative ? [...unused, "interpreter"] : unused, locales },
      target: isMac ? "bun-darwin-arm64" : `bun-linux-${target}`,
      outfile: built,
      // The pages that `muster manual` prints.
      assets: [join(root, "docs")],
      // A daemon that runs as root must not take settings or code from the directory it was started in.
      autoloadDotenv: false,
      autoloadBunfig: false,
      disallowCodeGenerationFromStrings: "strict",
    },
  });

  if (isMac) checkCodeSignature(await readFile(built));
  else versionOutput = await check(built, target);
  if (versionOutput !== undefined && versionOutput !== `${manifest.version} (${commit})`)
    throw new Error(`${outfile} reports the wrong version: ${versionOutput}`);
  await rename(built, outfile);
} finally {
  await rm(tempDirectory, { recursive: true });
}
const { size } = await Bun.file(outfile).stat();
console.log(`${outfile}: ${(size / 2 ** 20).toFixed(1)} MiB, ${versionOutput ?? "not run"}`);

/** Returns the options for profile-guided layout (record-order.ts). An outdated profile costs only memory. */
async function layout(): Promise<Bun.CompileBuildOptions> {
  if (values["record-order"]) return { aotRecordOrder: true };
  const aotOrder = join(tempDirectory, "agent.order");
  await Bun.write(aotOrder, Bun.gunzipSync(await Bun.file(join(import.meta.dir, "agent.order.gz")).bytes()));
  return { aotOrder };
}

/**
 * Returns the binary's --version output, or undefined if it cannot run here. As root, hides node_modules
 * during the run.
 */
async function check(binary: string, architecture: "x64" | "arm64"): Promise<string | undefined> {
  const machine = architecture === "x64" ? "x86_64" : "aarch64";
  const emulator =
    architecture === process.arch
      ? undefined
      : (Bun.which(`qemu-${machine}`) ?? Bun.which(`qemu-${machine}-static`));
  if (emulator === null) return unchecked(`there is no qemu-${machine}`);
  // Debian installs the C library of a foreign architecture here.
  const libraries = `/usr/${machine}-linux-gnu`;
  const command = [...(emulator === undefined ? [] : [emulator, "-L", libraries]), binary, "--version"];
  const hidden = [
    "unshare",
    "--mount",
    "sh",
    "-c",
    'mount -t tmpfs none "$0" && cd / && exec "$@"',
    join(root, "node_modules"),
    ...command,
  ];
  // Root in an unprivileged container cannot create a mount namespace either.
  const canHide = Bun.which("unshare") !== null && Bun.spawnSync(["unshare", "--mount", "true"]).success;
  try {
    return (await run(canHide ? hidden : command)).trim();
  } catch (error) {
    if (emulator !== undefined && String(error).includes("ld-linux"))
      return unchecked(`there is no C library of ${machine} in ${libraries}`);
    throw error;
  }
}

/** Warns that the binary could not be run. Throws if `CI` is `true`. */
function unchecked(reason: string): undefined {
  if (process.env["CI"] === "true")
    throw new Error(`the program for another processor was not run: ${reason}`);
  console.warn(`not run: ${reason}`);
}

/** Returns the short hash of HEAD, with `-dirty` if tracked files have changed. */
async function commitOf(directory: string): Promise<string> {
  const git = (...args: string[]) => run(["git", "-C", directory, ...args]);
  try {
    const hash = (await git("rev-parse", "--short=12", "HEAD")).trim();
    const changes = (await git("status", "--porcelain", "--untracked-files=no")).trim();
    return changes === "" ? hash : `${hash}-dirty`;
  } catch {
    return "unknown";
  }
}

/** Runs a command and returns its stdout. If it fails, throws an error with all of its output. */
async function run(command: readonly string[]): Promise<string> {
  const child = Bun.spawn([...command], { cwd: root, stdin: "ignore", stdout: "pipe", stderr: "pipe" });
  const [out, errors, code] = await Promise.all([
    new Response(child.stdout).text(),
    new Response(child.stderr).text(),
    child.exited,
  ]);
  if (code !== 0) throw new Error(`${command[0]} ${command[1]} exited with ${code}:\n${out}${errors}`);
  return out;
}
