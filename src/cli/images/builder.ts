/** The image builders that `apply --build` runs on the user's computer. */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { CommandFailure } from "../../client/failures.ts";
import type { ImageBuild } from "../../manifest/compose/services/build.ts";
import type { CliContext } from "../terminal/console.ts";

export type BuilderName = "docker" | "buildah";

export interface Builder {
  readonly name: BuilderName;
  readonly path: string;
}

const archiveName = "image.tar";
const daemonTimeoutMs = 20_000;

/** Returns the wanted builder. By default, that is docker if its daemon responds, and otherwise buildah. */
export async function findBuilder(wanted: BuilderName | undefined, { env }: CliContext): Promise<Builder> {
  const reasons: string[] = [];
  for (const name of wanted === undefined ? (["docker", "buildah"] as const) : [wanted]) {
    const path = Bun.which(name, { PATH: env["PATH"] ?? "" });
    if (path === null) {
      reasons.push(`${name} is not in the PATH`);
      continue;
    }
    const child = Bun.spawn([path, "version"], {
      env,
      stdio: ["ignore", "ignore", "pipe"],
      timeout: daemonTimeoutMs,
    });
    const [errors, code] = await Promise.all([child.stderr.text(), child.exited]);
    if (code === 0) return { name, path };
    reasons.push(`${name} does not work (${errors.trim().split("\n")[0] || "no response"})`);
  }
  throw new CommandFailure({
    code: "unsupported",
    message: `cannot build images on this computer: ${reasons.join(", and ")}`,
    next: "start Docker, or install buildah",
  });
}

/** Builds an image, and returns the path of its archive. Creates `folder`, which the caller must delete. */
export async function buildArchive(
  builder: Builder,
  build: ImageBuild,
  { architecture, folder }: { readonly architecture: string; readonly folder: string },
  { env, console }: CliContext,
): Promise<string> {
  mkdirSync(folder);
  const written = (name: string, content: string | Uint8Array): string => {
    writeFileSync(join(folder, name), content, { mode: 0o600 });
    return join(folder, name);
  };
  const run = async (...args: readonly string[]): Promise<void> => {
    const child = Bun.spawn([builder.path, ...args], {
      cwd: folder,
      // An attestation contains the time, so each build would have a new digest and replace the replicas.
      env: { BUILDX_NO_DEFAULT_ATTESTATIONS: "1", ...env },
      stdio: ["ignore", "pipe", "pipe"],
      signal: console.interrupted,
    });
    // Standard output is reserved for the command's result.
    await Promise.all(
      [child.stdout, child.stderr].map(async (stream) => {
        for await (const chunk of stream) await console.writeError(chunk);
      }),
    );
    const code = await child.exited;
    if (console.interrupted.aborted)
      throw new CommandFailure({ code: "interrupted", message: `building ${build.image} was interrupted` });
    if (code !== 0)
      throw new CommandFailure({
        code: "invalid-spec",
        message: `cannot build ${build.image} for linux/${architecture}: ${builder.name} ${args[0]} exited with code ${code}`,
        next: "fix the error above, and apply again; nothing was loaded or applied",
      });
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
  if (builder.name === "docker") {
    await run("build", ...(pullsBase ? ["--pull"] : []), ...common);
    await run("save", `--output=${archiveName}`, image);
  } else {
    // buildah has no cache without `--layers`, and its default format drops HEALTHCHECK.
    const own = ["--layers", "--format=docker", "--iidfile=id", ...(pullsBase ? ["--pull-always"] : [])];
    await run("build", ...own, ...common);
    const id = readFileSync(join(folder, "id"), "utf8");
    await run("push", "--quiet", id, `docker-archive:${archiveName}:${image}`);
  }
  return join(folder, archiveName);
}
