/** Docker's volumes and containers on this computer, through the `docker` command. */
import { existsSync } from "node:fs";
import * as v from "valibot";
import { CommandFailure } from "../../../client/failures.ts";
import { programOutput } from "../../../linux/run-program.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { isLinux } from "../../linux-commands.ts";
import type { CliContext } from "../../terminal/console.ts";

const labels = v.nullish(v.record(v.string(), v.string()), {});

const volumeSchema = v.object({
  Name: v.string(),
  Driver: v.string(),
  Mountpoint: v.string(),
  Labels: labels,
  Options: labels,
});

const containerSchema = v.object({
  Name: v.string(),
  State: v.object({ Running: v.boolean(), StartedAt: v.string() }),
  Config: v.object({ Labels: labels }),
  Mounts: v.nullish(
    v.array(
      v.object({
        Type: v.string(),
        Name: v.optional(v.string(), ""),
        Source: v.string(),
        Destination: v.string(),
        RW: v.boolean(),
      }),
    ),
    [],
  ),
});

export type DockerVolume = v.InferOutput<typeof volumeSchema>;
export type DockerContainer = v.InferOutput<typeof containerSchema>;

export const composeLabels = {
  project: "com.docker.compose.project",
  files: "com.docker.compose.project.config_files",
  service: "com.docker.compose.service",
  volume: "com.docker.compose.volume",
} as const;

export const copyAdvice =
  "copy each volume as a tar stream instead, such as: docker compose cp db:/var/lib/postgresql/data/. - | muster volume import shop/volume:db -";

const timeoutMs = 60_000;
/** Keeps a command line far below the kernel's limit. */
const batchSize = 500;

export class Docker {
  readonly #program: string;
  readonly #context: CliContext;

  private constructor(program: string, context: CliContext) {
    this.#program = program;
    this.#context = context;
  }

  /** Returns undefined if Docker is not installed. Unless it `isRequired`, a remote or stopped Docker counts as absent. */
  static async open(
    context: CliContext,
    { isRequired }: { readonly isRequired: boolean },
  ): Promise<Docker | undefined> {
    const program = Bun.which("docker", { PATH: context.env["PATH"] ?? "" });
    if (program === null) return undefined;
    const docker = new Docker(program, context);
    const endpoint = await docker.#run("context", "inspect", "--format={{.Endpoints.docker.Host}}");
    const [, socket] = /^unix:\/\/(.*)/.exec(endpoint) ?? [];
    if (!isRequired && (socket === undefined || !existsSync(socket))) return undefined;
    if (socket !== undefined) return docker;
    throw new CommandFailure({
      code: "conflict",
      message: "docker is connected to another computer, and the volumes' files are there",
      next: "run this command on the Docker host",
    });
  }

  /** Throws unless this computer shows the files with the owners that the containers see. */
  async checkOwners(): Promise<void> {
    const info = await this.#run("info", "--format={{.OperatingSystem}} {{json .SecurityOptions}}");
    const [kind] = /Docker Desktop|OrbStack|rootless|userns/.exec(info) ?? [];
    if (kind !== undefined || !isLinux(this.#context))
      throw new CommandFailure({
        code: "conflict",
        message: `with ${kind === "rootless" || kind === "userns" ? `${kind} Docker` : (kind ?? "Docker in a virtual machine")}, this computer does not show a volume's files as its containers see them`,
        next: copyAdvice,
      });
  }

  volumes(): Promise<readonly DockerVolume[]> {
    return this.#inspectAll("volume", [], volumeSchema);
  }

  containers(): Promise<readonly DockerContainer[]> {
    return this.#inspectAll("container", ["--all"], containerSchema);
  }

  /** Creates a volume that Compose accepts as its own, and returns its directory. */
  async createVolume(name: string, project: string, key: string): Promise<string> {
    const flags = [`--label=${composeLabels.project}=${project}`, `--label=${composeLabels.volume}=${key}`];
    await this.#run("volume", "create", ...flags, "--", name);
    return this.#run("volume", "inspect", "--format={{.Mountpoint}}", "--", name);
  }

  async removeVolume(name: string): Promise<void> {
    await this.#run("volume", "rm", "--", name);
  }

  async #inspectAll<T>(
    kind: string,
    flags: readonly string[],
    schema: v.GenericSchema<unknown, T>,
  ): Promise<T[]> {
    const list = async (): Promise<string[]> =>
      (await this.#run(kind, "ls", "--quiet", ...flags)).split("\n").filter((line) => line !== "");
    const names = await list();
    const all: T[] = [];
    try {
      for (let at = 0; at < names.length; at += batchSize) {
        const text = await this.#run(kind, "inspect", "--", ...names.slice(at, at + batchSize));
        const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), v.array(schema)), text);
        if (!parsed.success)
          throw new CommandFailure({
            code: "failed",
            message: `cannot read the output of docker ${kind} inspect: ${parsed.issues[0].message}`,
            next: copyAdvice,
          });
        all.push(...parsed.output);
      }
    } catch (error) {
      // A short-lived container of another project may have ended since the listing.
      if (new Set(await list()).isSupersetOf(new Set(names))) throw error;
      return this.#inspectAll(kind, flags, schema);
    }
    return all;
  }

  async #run(...words: readonly string[]): Promise<string> {
    try {
      return (await programOutput([this.#program, ...words], { env: this.#context.env, timeoutMs })).trim();
    } catch (error) {
      throw new CommandFailure({
        code: "failed",
        message: `docker ${words.slice(0, 2).join(" ")} failed: ${errorMessage(error)}`,
        next: "start Docker, and run this command as root; to copy one folder without Docker, name the volume and the folder instead of -f",
      });
    }
  }
}
