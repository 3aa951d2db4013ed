/**
 * The baseline: runc alone, and conmon with runc, on the same bundle. No orchestrator can be faster than
 * this.
 */
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { runcEnvironment } from "../../src/adapters/runtimes/oci/runtime-program.ts";
import { run } from "./measure.ts";

export const bareCgroup = "/muster-bench-bare";

interface OciConfig {
  readonly process: { readonly args: readonly string[] };
  readonly root: { readonly path: string };
  readonly linux: { readonly namespaces: readonly { readonly type: string }[] };
}

function isConfig(value: unknown): value is OciConfig {
  return (
    typeof value === "object" && value !== null && "process" in value && "linux" in value && "root" in value
  );
}

export class BareSubject {
  readonly #directory: string;
  readonly #config: OciConfig;
  readonly #root: string;
  readonly #ids = new Set<string>();

  /**
   * `bundle` belongs to an existing container. Its root file system and settings are reused, but not its
   * network.
   */
  constructor(directory: string, bundle: { readonly config: unknown; readonly directory: string }) {
    if (!isConfig(bundle.config))
      throw new Error(`${bundle.directory} has no config.json of the OCI runtime`);
    this.#directory = directory;
    this.#config = bundle.config;
    this.#root = bundle.config.root.path.startsWith("/")
      ? bundle.config.root.path
      : join(bundle.directory, bundle.config.root.path);
  }

  #bundle(id: string, command: readonly string[], root = this.#root): string {
    const bundle = join(this.#directory, id);
    mkdirSync(bundle, { recursive: true });
    this.#ids.add(id);
    const config = {
      ...this.#config,
      process: { ...this.#config.process, args: command, terminal: false },
      root: { ...this.#config.root, path: root },
      linux: {
        ...this.#config.linux,
        cgroupsPath: `${bareCgroup}/${id}`,
        namespaces: this.#config.linux.namespaces.map(({ type }) => ({ type })),
      },
    };
    writeFileSync(join(bundle, "config.json"), JSON.stringify(config));
    return bundle;
  }

  get #runc(): readonly string[] {
    return ["runc", `--root=${join(this.#directory, "state")}`];
  }

  /**
   * Returns a function that calls `runc run --detach`. The bundle is created beforehand, so that it is not
   * timed.
   */
  prepared(id: string, command = this.#config.process.args, root = this.#root): () => Promise<void> {
    const bundle = this.#bundle(id, command, root);
    return async () => {
      const child = Bun.spawn([...this.#runc, "run", "--detach", "--bundle", bundle, id], {
        stdio: ["ignore", "ignore", "ignore"],
        env: { ...runcEnvironment, PATH: process.env["PATH"] },
      });
      if ((await child.exited) !== 0) throw new Error(`runc run ${id} failed`);
    };
  }

  /** Returns a function that creates and starts a container with conmon and runc, as the agent does. */
  preparedMonitored(id: string, command: readonly string[]): () => Promise<void> {
    const bundle = this.#bundle(id, command);
    const exits = join(this.#directory, "exits");
    mkdirSync(exits, { recursive: true });
    const runc = Bun.which("runc") ?? "runc";
    return async () => {
      const child = Bun.spawn(
        [
          ...["conmon", "--api-version", "1", "--cid", id, "--cuuid", id, "--name", id, "--runtime", runc],
          ...[`--runtime-arg=--root=${join(this.#directory, "state")}`, "--bundle", bundle],
          ...["--container-pidfile", join(bundle, "pid"), "--conmon-pidfile", join(bundle, "conmon.pid")],
          ...["--log-path", `k8s-file:${join(bundle, "log")}`, "--exit-dir", exits],
          ...["--persist-dir", bundle, "--socket-dir-path", bundle, "--full-attach", "--no-sync-log"],
        ],
        {
          cwd: bundle,
          env: { ...runcEnvironment, PATH: process.env["PATH"] ?? "/usr/sbin:/usr/bin", _OCI_SYNCPIPE: "3" },
          stdio: ["ignore", "ignore", "ignore", "pipe"],
        },
      );
      const syncPipe = child.stdio[3];
      if (typeof syncPipe !== "number") throw new Error("no pipe to conmon");
      const { value } = await Bun.file(syncPipe).stream().getReader().read();
      const output = new TextDecoder().decode(value);
      if (!/"data":\s*[1-9]/.test(output)) throw new Error(`conmon: ${output}`);
      await run([...this.#runc, "start", id]);
    };
  }

  async remove(id: string): Promise<void> {
    await run([...this.#runc, "delete", "--force", id]);
    rmSync(join(this.#directory, id), { recursive: true, force: true });
    this.#ids.delete(id);
  }

  /** Removes the containers that a failed round left behind. */
  async close(): Promise<void> {
    await Promise.all([...this.#ids].map((id) => this.remove(id).catch(() => this.#ids.delete(id))));
  }
}
