/**
 * Muster's built-in image. The image's only layer holds the shared libraries and CA certificates (a few MiB);
 * the executable is bind-mounted from the host. The digest is computed from file sizes, mtimes and inodes, so
 * no large file is read.
 *
 *     <directory>/<hex>/layer/       the layer
 *     <directory>/<hex>/executable   a copy, only if the host's file cannot be used
 */
import { createHash } from "node:crypto";
import { statSync } from "node:fs";
import { chmod, copyFile, mkdir, open, readdir, rename, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { errorMessage } from "../../../../model/error-message.ts";
import type { Image } from "../../../../model/images/image.ts";
import { ownImage } from "../../../../model/images/own-image.ts";
import { ImageError } from "../../../../ports/image-store.ts";
import {
  certificateBundle,
  librariesOf,
  mountablePath,
  sourcesOf,
  type PathMapping,
} from "../../../../linux/host-files.ts";

const program = "/usr/local/bin/muster";
const engine = "/usr/local/lib/muster/bun";
const certificates = "/etc/ssl/certs/ca-certificates.crt";

interface Recipe {
  readonly hex: string;
  readonly copies: readonly PathMapping[];
  /** Contents of generated files, by path in the image. */
  readonly texts: Readonly<Record<string, string>>;
  readonly mounts: readonly PathMapping[];
  readonly executableAt: string;
  readonly env: readonly string[];
  readonly sizeBytes: number;
}

export class OwnImage {
  readonly #directory: string;
  readonly #executable: string;
  /** The source entry point, or undefined for a compiled executable. */
  readonly #main: string | undefined;
  readonly #inUse: () => Iterable<string>;
  #recipe: Recipe | undefined;
  #queue: Promise<unknown> = Promise.resolve();

  /** `command` is the command line that starts Muster. `inUse` returns the digests used by containers. */
  constructor(directory: string, command: readonly string[], inUse: () => Iterable<string>) {
    this.#directory = directory;
    this.#executable = command[0] ?? "";
    this.#main = command.slice(1).at(-1);
    this.#inUse = inUse;
  }

  /** Returns the image, building it if needed. Rejects with ImageError. */
  get(): Promise<Image> {
    const result = this.#queue.then(() => this.#get());
    this.#queue = result.catch(() => undefined);
    return result.catch((cause: unknown) => {
      const detail = errorMessage(cause);
      throw new ImageError(`${ownImage} cannot be built: ${detail}`, { code: "failed", detail }, { cause });
    });
  }

  async #get(): Promise<Image> {
    const recipe = (this.#recipe ??= await this.#build());
    const home = join(this.#directory, recipe.hex);
    return {
      reference: ownImage,
      digest: `sha256:${recipe.hex}`,
      layers: [join(home, "layer")],
      machineFiles: [{ source: await this.#runnable(home), target: recipe.executableAt }, ...recipe.mounts],
      config: {
        entrypoint: [program],
        command: [],
        env: recipe.env,
        workingDirectory: "/",
        user: "65534:65534",
      },
      sizeBytes: recipe.sizeBytes,
    };
  }

  /** Builds the image, and removes the images of earlier Muster builds that no container uses. */
  async #build(): Promise<Recipe> {
    const recipe = await recipeOf(this.#executable, this.#main);
    await mkdir(this.#directory, { recursive: true, mode: 0o700 });
    const existing = await readdir(this.#directory);
    const kept = new Set([`sha256:${recipe.hex}`, ...this.#inUse()]);
    for (const name of existing.filter((hex) => !kept.has(`sha256:${hex}`)))
      await rm(join(this.#directory, name), { recursive: true, force: true });
    if (existing.includes(recipe.hex)) return recipe;
    const staging = join(this.#directory, "making");
    await writeLayer(join(staging, "layer"), recipe);
    await rename(staging, join(this.#directory, recipe.hex));
    return recipe;
  }

  /**
   * Returns the path of the executable to mount. Normally this is the host's file. If the host's file was
   * replaced by another build or is not world-executable, returns a copy of the running executable.
   */
  async #runnable(home: string): Promise<string> {
    const path = await mountablePath(this.#executable);
    if (path !== undefined) return path;
    const copy = join(home, "executable");
    if (await Bun.file(copy).exists()) return copy;
    await copyFile(this.#executable, `${copy}.part`);
    await chmodAndSync(`${copy}.part`);
    await rename(`${copy}.part`, copy);
    return copy;
  }
}

async function recipeOf(executable: string, main: string | undefined): Promise<Recipe> {
  const libraries = await librariesOf(executable);
  const bundle = certificateBundle();
  const sources = main === undefined ? undefined : sourcesOf(main);
  const copies = [
    ...libraries.map((path) => ({ source: path, target: path })),
    ...(bundle === undefined ? [] : [{ source: bundle, target: certificates }]),
  ];
  const inside = [executable, ...copies.map(({ source }) => source)].map((path) => statSync(path));
  const fingerprints = [...inside, ...(sources?.files ?? []).map((path) => statSync(path))];
  return {
    hex: createHash("sha256")
      .update(fingerprints.map(({ size, mtimeMs, ino }) => `${size} ${mtimeMs} ${ino}\n`).join(""))
      .digest("hex"),
    copies,
    texts: {
      "/etc/passwd": "root:x:0:0::/:/nonexistent\nnobody:x:65534:65534::/tmp:/nonexistent\n",
      "/etc/group": "root:x:0:\nnogroup:x:65534:\n",
      "/etc/nsswitch.conf": "hosts: files dns\n",
      [program]: sources === undefined ? "" : `#!${engine}\nimport ${JSON.stringify(sources.main)};\n`,
    },
    mounts: sources?.mounts ?? [],
    executableAt: sources === undefined ? program : engine,
    env: [
      // The image has no ld.so.cache.
      `LD_LIBRARY_PATH=${[...new Set(libraries.map((path) => dirname(path)))].join(":")}`,
      ...(bundle === undefined ? [] : [`NODE_EXTRA_CA_CERTS=${certificates}`]),
      ...(sources === undefined
        ? []
        : ["BUN_OPTIONS=--no-env-file --no-install", "BUN_RUNTIME_TRANSPILER_CACHE_PATH=0"]),
    ],
    sizeBytes: inside.reduce((sum, { size }) => sum + size, 0),
  };
}

async function writeLayer(layer: string, { copies, texts }: Recipe): Promise<void> {
  const place = async (target: string): Promise<string> => {
    await mkdir(dirname(join(layer, target)), { recursive: true });
    return join(layer, target);
  };
  for (const { source, target } of copies) await copyFile(source, await place(target));
  for (const [target, text] of Object.entries(texts)) await writeFile(await place(target), text);
  await mkdir(join(layer, "tmp"));
  for (const name of ["", ...(await readdir(layer, { recursive: true }))])
    await chmodAndSync(join(layer, name));
  await chmod(join(layer, "tmp"), 0o1777);
}

/** Makes a path world-readable regardless of the umask, and syncs it before the rename that publishes it. */
async function chmodAndSync(path: string): Promise<void> {
  await using file = await open(path, "r");
  await file.chmod(0o755);
  await file.sync();
}
