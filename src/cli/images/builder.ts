/** The image builders that `apply --build` runs on the user's computer. */
import { mkdirSync, mkdtempSync, readFileSync, realpathSync, writeFileSync } from "node:fs";
import { homedir, tmpdir } from "node:os";
import { basename, join } from "node:path";
import { CommandFailure } from "../../client/failures.ts";
import { isLinux } from "../linux-commands.ts";
import type { CliContext } from "../terminal/console.ts";
import { withSteps } from "../terminal/progress-line.ts";
import type { ImageBuild } from "../../manifest/compose/services/service-context.ts";

export type BuilderName = "docker" | "buildah";

export interface Builder {
  readonly name: BuilderName;
  readonly path: string;
  readonly env: CliContext["env"];
}

const archiveName = "image.tar";
const daemonTimeoutMs = 20_000;

/** Returns the wanted builder. By default, that is docker if its daemon responds, and otherwise buildah. */
export async function findBuilder(
  wanted: BuilderName | undefined,
  context: Pick<CliContext, "env" | "platform">,
): Promise<Builder> {
  const { env } = context;
  const reasons: string[] = [];
  for (const name of wanted === undefined ? (["docker", "buildah"] as const) : [wanted]) {
    const path = Bun.which(name, { PATH: env["PATH"] ?? "" });
    if (path === null) {
      reasons.push(`${name} is not in the PATH`);
      continue;
    }
    const child = Bun.spawn([path, "version"], {
      env,
      stdio: ["ignore", "pipe", "pipe"],
      timeout: daemonTimeoutMs,
    });
    const [version, errors, code] = await Promise.all([
      child.stdout.text(),
      child.stderr.text(),
      child.exited,
    ]);
    if (code === 0)
      return { name, path, env: { ...(name === "docker" ? dockerDefaults(version) : {}), ...env } };
    reasons.push(`${name} does not work (${errors.trim().split("\n")[0] || "no response"})`);
  }
  throw new CommandFailure({
    code: "unsupported",
    message: `cannot build images on this computer: ${reasons.join(", and ")}`,
    next: isLinux(context)
      ? "start Docker, or install buildah"
      : "start Docker; or build the images yourself, load them with muster image load, and apply without --build",
  });
}

function dockerDefaults(version: string): Readonly<Record<string, string>> {
  return {
    // An attestation contains the time, so each build would have a new digest and replace the replicas.
    BUILDX_NO_DEFAULT_ATTESTATIONS: "1",
    // Secrets and platforms need BuildKit. Docker 23 made it the default, and moved it to an optional plugin.
    ...(Number(/Version:\s+(\d+)/.exec(version)?.[1]) < 23 ? { DOCKER_BUILDKIT: "1" } : {}),
  };
}

/** The commands in /snap/bin are links to the program `snap`. */
function isSnap({ path }: Builder): boolean {
  return basename(realpathSync(path)) === "snap";
}

/**
 * Creates a private directory for secrets, Dockerfiles and archives, which the caller must delete. A snap has a
 * /tmp of its own, so it gets a directory among its user data.
 */
export function makeBuildDirectory(builder: Builder): string {
  const home = builder.env["HOME"] || homedir();
  const parent = isSnap(builder) ? join(home, "snap", builder.name, "common") : tmpdir();
  mkdirSync(parent, { recursive: true });
  return mkdtempSync(join(parent, "muster-build-"));
}

export interface BuiltImage {
  /** The builder's image ID, which is the same for the same content. */
  readonly id: string;
  /** Returns the path of the image's archive, which may lack the image's name. */
  exportArchive(): Promise<string>;
}

/** Builds an image. Creates `folder`, which the caller must delete. */
export async function buildImage(
  builder: Builder,
  build: ImageBuild,
  { architecture, folder }: { readonly architecture: string; readonly folder: string },
  { console }: { readonly console: Pick<CliContext["console"], "interrupted" | "writeError" | "terminal"> },
): Promise<BuiltImage> {
  mkdirSync(folder);
  const written = (name: string, content: string | Uint8Array): string => {
    writeFileSync(join(folder, name), content, { mode: 0o600 });
    return join(folder, name);
  };
  const run = async (...args: readonly string[]): Promise<string> => {
    const child = Bun.spawn([builder.path, ...args], {
      cwd: folder,
      env: builder.env,
      stdio: ["ignore", "pipe", "pipe"],
      signal: console.interrupted,
    });
    // Standard output is reserved for the command's result.
    const show = async (stream: AsyncIterable<Uint8Array>): Promise<undefined> => {
      for await (const chunk of stream) await console.writeError(chunk);
    };
    const [out = ""] = await Promise.all([
      args[0] === "build" && args[1] !== "--help" ? show(child.stdout) : child.stdout.text(),
      show(child.stderr),
    ]);
    const code = await child.exited;
    if (console.interrupted.aborted)
      throw new CommandFailure({ code: "interrupted", message: `building ${build.image} was interrupted` });
    if (code !== 0)
      throw new CommandFailure({
        code: "invalid-spec",
        message: `cannot build ${build.image} for linux/${architecture}: ${builder.name} ${args[0]} exited with code ${code}`,
        next: `fix the error above${isSnap(builder) ? ` (the ${builder.name} snap reads only files in your home directory)` : ""}, and apply again; nothing was loaded or applied`,
      });
    return out.trim();
  };
  const { image, inlineDockerfile, pullsBase } = build;
  const common = [
    `--tag=${image}`,
    `--platform=linux/${architecture}`,
    ...build.flags,
    ...(inlineDockerfile === undefined ? [] : [`--file=${written("Dockerfile", inlineDockerfile)}`]),
    ...[...build.secrets].map(
      ([id, content], at) => `--secret=id=${id},src=${written(`secret-${at}`, content)}`,
    ),
    build.context,
  ];
  // An image of the other architecture would replace that architecture's build in the fleet.
  const other = architecture === "amd64" ? "arm64" : "amd64";
  // Docker's containerd image store may report no architecture for an image that is not native.
  const field = builder.name === "docker" ? ".Architecture" : ".OCIv1.Architecture";
  const isOther = async (id: string): Promise<boolean> =>
    (await run("inspect", "--type=image", `--format={{${field}}}`, id)) === other;
  const buildWith = async (...flags: readonly string[]): Promise<string> => {
    await run("build", "--iidfile=id", ...flags, ...common);
    return readFileSync(join(folder, "id"), "utf8");
  };
  let id: string;
  if (builder.name === "docker") {
    // Without `--load`, a container or remote builder leaves the image in its cache. Only Buildx has the flag.
    const hasLoad = /\s--load\s/.test(await run("build", "--help"));
    // A temporary tag identifies the result, because `--iidfile` is wrong with Docker's containerd image store.
    const tag = `muster-build:${crypto.randomUUID()}`;
    await run(
      "build",
      `--tag=${tag}`,
      ...(hasLoad ? ["--load"] : []),
      ...(pullsBase ? ["--pull"] : []),
      ...common,
    );
    id = await run("inspect", "--type=image", "--format={{.Id}}", tag);
    await run("rmi", "--no-prune", tag);
  } else {
    // buildah has no cache without `--layers`, and its default format drops HEALTHCHECK.
    id = await buildWith("--layers", "--format=docker", ...(pullsBase ? ["--pull-always"] : []));
    // After `FROM scratch`, the cache of buildah 1.28 ignores the platform. The label lets an unchanged build
    // find the image that was built without the cache, and so keep its digest.
    const label = `label=muster.rebuild-of=${id}`;
    if (await isOther(id))
      id =
        (await run("images", "--quiet", `--filter=${label}`)).split("\n")[0] ||
        (await buildWith("--layers=false", "--format=docker", `--${label}`));
  }
  if (await isOther(id))
    throw new CommandFailure({
      code: "invalid-spec",
      message: `${builder.name} built ${image} for linux/${other} instead of linux/${architecture}`,
      next: "check build.platforms and the Dockerfile's last FROM, and use BuildKit with Docker; nothing was loaded or applied",
    });
  const exportArchive = async (): Promise<string> => {
    await console.writeError(`exporting ${image}\n`);
    await withSteps({ context: { console }, flags: {} }, async (setStep) => {
      setStep(`exporting ${image}`);
      // Another build on this computer may have moved the tag.
      if (builder.name === "docker") await run("save", `--output=${archiveName}`, id);
      else await run("push", "--quiet", id, `docker-archive:${archiveName}:${image}`);
    });
    return join(folder, archiveName);
  };
  return { id, exportArchive };
}
