/**
 * The host files that make up the runner in a container. All are mounted read-only below one directory, and
 * the dynamic loader is started by its path there, so the image needs no C library and keeps its own files.
 */
import { chmod, copyFile, realpath, rename, writeFile } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import {
  certificateBundle,
  librariesOf,
  mountablePath,
  sourcesOf,
  type PathMapping,
} from "../../../linux/host-files.ts";
import { runProgram } from "../../../linux/run-program.ts";
import { defined } from "../../../model/assert.ts";
import type { ContainerMount } from "../../../ports/container-runtime.ts";

export const runnerDirectory = "/.muster";

const inside = (...parts: readonly string[]): string => join(runnerDirectory, ...parts);
const sourceEntry = "adapters/runtimes/wasm/runner/main.ts";

export interface Runner {
  readonly command: readonly string[];
  readonly env: readonly string[];
  readonly mounts: readonly ContainerMount[];
}

interface Parts {
  readonly args: readonly string[];
  readonly files: readonly PathMapping[];
}

export class RunnerFiles {
  readonly #directory: string;
  readonly #executable: string;
  /** The source entry point, or undefined for the compiled executable. */
  readonly #main: string | undefined;
  readonly #copy = once(() => this.#writeExecutable());
  readonly #parts = once(async () =>
    Promise.all([loaderOf(await this.#runner()), entryOf(this.#main, this.#directory)]),
  );

  /** `selfCommand` is the command line that starts Muster on the host. */
  constructor(directory: string, selfCommand: readonly string[]) {
    this.#directory = directory;
    this.#executable = selfCommand[0] ?? "";
    this.#main = selfCommand.slice(1).at(-1);
  }

  async get(): Promise<Runner> {
    const [loader, entry] = await this.#parts();
    const bundle = certificateBundle();
    const files = [
      { source: await this.#runner(), target: "runner" },
      ...(bundle === undefined ? [] : [{ source: bundle, target: "ca.crt" }]),
      ...loader.files,
      ...entry.files,
    ];
    return {
      command: [...loader.args, inside("runner"), ...entry.args],
      env: [
        "BUN_RUNTIME_TRANSPILER_CACHE_PATH=0",
        // Turns off Bun's crash reports.
        "DO_NOT_TRACK=1",
        ...(bundle === undefined ? [] : [`NODE_EXTRA_CA_CERTS=${inside("ca.crt")}`]),
      ],
      mounts: await Promise.all(
        files.map(async ({ source, target }): Promise<ContainerMount> => ({
          kind: "bind",
          source: await realpath(source),
          target: inside(target),
          readOnly: true,
        })),
      ),
    };
  }

  /** Returns the path of the extracted runner, or of Bun if Muster runs from source. */
  async #runner(): Promise<string> {
    return (this.#main === undefined ? undefined : await mountablePath(this.#executable)) ?? this.#copy();
  }

  /** Replaces the copy of an earlier agent. Running containers keep the file that they have mounted. */
  async #writeExecutable(): Promise<string> {
    const copy = join(this.#directory, "runner");
    if (this.#main === undefined) {
      const { exitCode, stderr } = await runProgram([this.#executable, "internal-wasm", copy]);
      if (exitCode !== 0)
        throw new Error(`cannot extract the WebAssembly runner to ${copy}: ${stderr.trim()}`);
      return copy;
    }
    await copyFile(this.#executable, `${copy}.part`);
    await chmod(`${copy}.part`, 0o755);
    await rename(`${copy}.part`, copy);
    return copy;
  }
}

async function loaderOf(executable: string): Promise<Parts> {
  const files = (await librariesOf(executable)).map((source) => ({
    source,
    target: `lib/${basename(source)}`,
  }));
  const loader = defined(
    files.find(({ target }) => target.startsWith("lib/ld-")),
    "the dynamic loader",
  );
  return { args: [inside(loader.target), "--inhibit-cache", "--library-path", inside("lib")], files };
}

/** `main` is the source entry point, or undefined for the compiled executable. */
async function entryOf(main: string | undefined, directory: string): Promise<Parts> {
  if (main === undefined) return { args: [], files: [] };
  const sources = sourcesOf(main);
  // Bun would otherwise use the image's /tsconfig.json, which can redirect imports.
  const tsconfig = { source: join(directory, "tsconfig.json"), target: "tsconfig.json" };
  await writeFile(tsconfig.source, "{}");
  await chmod(tsconfig.source, 0o644);
  return {
    args: ["--no-env-file", "--no-install", "--config=/dev/null", inside(dirname(sources.main), sourceEntry)],
    files: [...sources.mounts, tsconfig],
  };
}

/** Returns a function that shares one call of `work`, and calls it again only after a failure. */
function once<T>(work: () => Promise<T>): () => Promise<T> {
  let result: Promise<T> | undefined;
  return () =>
    (result ??= work().catch((error: unknown) => {
      result = undefined;
      throw error;
    }));
}
