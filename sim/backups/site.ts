/** A simulated fleet whose add-ons really run, and whose restic containers use a repository in memory. */
import type { MemoryContainer } from "../../src/adapters/runtimes/memory-machine.ts";
import type { MemoryFiles } from "../../src/adapters/volumes/memory-volumes.ts";
import { backup } from "../../src/addons/backup/backup.ts";
import { defaultsOf } from "../../src/cli/addons/launch-command.ts";
import { launchSubcommand, parseLaunchCommand, secretsFolder } from "../../src/cli/addons/launch-command.ts";
import { runAgainst, type CliResult } from "../../src/cli/testing/cli-harness.ts";
import { MusterClient } from "../../src/client/muster-client.ts";
import { defined } from "../../src/model/assert.ts";
import { rootCaller, type Caller } from "../../src/model/permissions/caller.ts";
import { programCaller } from "../../src/model/permissions/program.ts";
import { directoryOf } from "../../src/model/storage/testing/memory-directory.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import type { ContainerRuntime } from "../../src/ports/container-runtime.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";
import type { InProcess } from "./in-process.ts";
import type { MemoryRestic } from "./memory-restic.ts";

const namespace = "shop";

/** One volume as a running container sees it. */
export interface Mounted {
  readonly node: SimulatedNode;
  readonly deployment: string;
  readonly volume: string;
  read(): MemoryFiles;
  /** An empty text deletes the file. */
  write(file: string, text: string): Promise<void>;
}

export class Site {
  readonly name: string;
  readonly world: World;
  readonly #addOns = new Map<MemoryContainer, AbortController>();
  readonly #log: (line: string) => void;
  #process!: InProcess;
  #socket = { agent: {}, path: "" };

  constructor(name: string, seed: number, nodes: number, restic: MemoryRestic, log: (line: string) => void) {
    this.name = name;
    this.#log = (line) => log(`${name}: ${line}`);
    const runtime = (inner: ContainerRuntime, node: SimulatedNode): ContainerRuntime => ({
      ...inner,
      exec: async (id, request) => restic.exec(name, node, defined(node.machine.get(id), id), request.args),
    });
    this.world = new World({
      seed,
      nodes,
      link: lanLink,
      runtimeFailures: 0,
      log: logDefaults,
      recoverAfterMs: 30_000,
      doubles: { runtime },
    });
    const config = { entrypoint: [], command: ["sh"], env: [], workingDirectory: "/", user: "" };
    this.world.registry.publish(defaultsOf(backup)["restic-image"] ?? "", config);
  }

  async boot(process: InProcess): Promise<void> {
    this.#process = process;
    await this.world.boot();
    process.watchers.push(() => this.#superviseAddOns());
  }

  async close(): Promise<void> {
    for (const ended of this.#addOns.values()) ended.abort();
    await this.world.close();
  }

  /** Starts a command line, which is split at spaces. */
  async start(words: string, input?: string, node?: SimulatedNode): Promise<CliResult> {
    const env = { MUSTER_NAMESPACE: namespace };
    const result = await runAgainst(this.#rootSocket(node), words.split(" "), input, { env });
    this.#log(`$ muster ${words}: exit ${result.code}\n${result.out}${result.errors}`.trimEnd());
    return result;
  }

  muster(words: string, input?: string, node?: SimulatedNode): Promise<CliResult> {
    return this.#process.settle(this.start(words, input, node));
  }

  /** Returns the volumes of the application's running containers. */
  mounted(): readonly Mounted[] {
    return this.#running().flatMap(({ node, container: { spec } }) =>
      (spec.args[0] === "/web" ? (spec.mounts ?? []) : []).flatMap((mount): Mounted[] => {
        if (mount.kind !== "bind" || mount.isVolume !== true) return [];
        const found = node.disks.volumeAt(mount.source);
        const read = () => found?.mount.image.filesOf(found.volume) ?? node.volumes.filesAt(mount.source);
        const write = async (file: string, text: string): Promise<void> => {
          if (found === undefined) void (text === "" ? read()?.delete(file) : read()?.set(file, text));
          else await found.mount.write(`${found.volume}/${file}`, text).then(() => found.mount.flush());
        };
        const deployment = spec.labels["muster.deployment"]?.split("/").at(-1) ?? "";
        return [
          { node, deployment, volume: mount.target.slice(1), read: () => directoryOf(read() ?? []), write },
        ];
      }),
    );
  }

  #running(): readonly { readonly node: SimulatedNode; readonly container: MemoryContainer }[] {
    return this.world.nodes.flatMap((node) =>
      node.machine
        .all()
        .flatMap((container) => (container.status.phase === "running" ? { node, container } : [])),
    );
  }

  #rootSocket(node = defined(this.world.live[0], "a live node")): string {
    if (this.#socket.agent !== node.agent)
      this.#socket = { agent: node.agent ?? {}, path: this.#listen(node, rootCaller) };
    return this.#socket.path;
  }

  #listen(node: SimulatedNode, caller: Caller, isOpen = () => true): string {
    const agent = defined(node.agent, "an agent");
    return this.#process.listen(agent, caller, () => node.agent === agent && isOpen());
  }

  /** Runs the add-on's code for as long as its container runs. */
  #superviseAddOns(): void {
    for (const [container, ended] of this.#addOns)
      if (container.status.phase !== "running") {
        ended.abort();
        this.#addOns.delete(container);
      }
    for (const { node, container } of this.#running()) {
      const { args, files = [] } = container.spec;
      const launch = parseLaunchCommand(args.slice(args.indexOf(launchSubcommand)));
      if (launch?.program !== backup.name || this.#addOns.has(container) || !node.agent) continue;
      const ended = new AbortController();
      const { signal } = ended;
      this.#addOns.set(container, ended);
      const { self, given } = launch;
      const caller = programCaller({
        deployment: `${self.namespace}/${self.name}`,
        replica: 0,
        api: "fleet",
      });
      const secrets = files.map(({ path, content }) => [path.replace(`${secretsFolder}/`, ""), content]);
      const client = new MusterClient(
        this.#listen(node, caller, () => !signal.aborted),
        signal,
      );
      const values = { ...defaultsOf(backup), ...given, ...Object.fromEntries(secrets) };
      backup.run({ client, self, values, signal, log: this.#log }).catch((error: unknown) => {
        if (!signal.aborted) this.world.failures.push(`the add-on crashed: ${String(error)}`);
      });
    }
  }
}
