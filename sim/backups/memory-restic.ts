/** The commands of restic 0.18 that Muster uses, on one repository in memory. */
import { createHash } from "node:crypto";
import { MemoryExecSession } from "../../src/adapters/runtimes/memory-exec-session.ts";
import { waitingProgram, type MemoryContainer } from "../../src/adapters/runtimes/memory-machine.ts";
import type { MemoryFiles } from "../../src/adapters/volumes/memory-volumes.ts";
import { defined } from "../../src/model/assert.ts";
import type { ExecSession } from "../../src/model/container/exec.ts";
import { pause } from "../../src/ports/clock.ts";
import type { SimulatedNode } from "../world/world.ts";

export interface ResticSnapshot {
  readonly id: string;
  /** The fleet that made the snapshot, which restic does not know. */
  readonly fleet: string;
  readonly time: string;
  readonly hostname: string;
  readonly tags: readonly string[];
  readonly volumes: ReadonlyMap<string, MemoryFiles>;
}

interface Call {
  readonly fleet: string;
  readonly words: readonly string[];
  flags(name: string): readonly string[];
  /** The volumes below `/data` in the container. */
  data(): Map<string, MemoryFiles>;
  wait(ms: number): Promise<void>;
}

class Exit extends Error {
  readonly code: number;
  constructor(code: number, message: string) {
    super(message);
    this.code = code;
  }
}

export class MemoryRestic {
  /** Oldest first. */
  snapshots: readonly ResticSnapshot[] = [];
  downloadMs = 0;
  onDownload: () => void = () => {};
  /** Called after each change of `snapshots`. */
  onChange: () => void = () => {};
  #exists = false;
  #count = 0;

  exec(fleet: string, node: SimulatedNode, container: MemoryContainer, all: readonly string[]): ExecSession {
    const [command = "", ...args] = all.slice(4);
    const mount = container.spec.mounts?.find(({ target }) => target === "/data");
    const call: Call = {
      fleet,
      words: args.filter((arg) => !arg.startsWith("-")),
      flags: (name) =>
        args.flatMap((arg) => (arg.startsWith(`--${name}=`) ? arg.slice(name.length + 3) : [])),
      data: () =>
        defined(mount?.kind === "bind" ? node.volumes.snapshotAt(mount.source) : undefined, "a snapshot")
          .volumes,
      wait: (ms) => pause(node.clock, ms),
    };
    const ended = this.#run(command, call).then(
      (text) => ({ exitCode: 0, output: [{ stream: "stdout" as const, text }] }),
      (error: unknown) => {
        if (!(error instanceof Exit)) throw error;
        return {
          exitCode: error.code,
          output: [{ stream: "stderr" as const, text: `Fatal: ${error.message}` }],
        };
      },
    );
    const session = ended.then(
      (end) => new MemoryExecSession(node, { ...waitingProgram, endsAfterMs: 0, ...end }),
    );
    return {
      output: (async function* () {
        yield* (await session).output;
      })(),
      exitCode: session.then(({ exitCode }) => exitCode),
      write: async () => {},
      closeInput: async () => {},
      resize() {},
      kill() {},
    };
  }

  add(snapshot: Omit<ResticSnapshot, "id">): string {
    const id = createHash("sha256").update(String(++this.#count)).digest("hex");
    this.#exists = true;
    this.snapshots = [...this.snapshots, { ...snapshot, id }];
    this.onChange();
    return id;
  }

  forget(ids: readonly string[]): void {
    this.snapshots = this.snapshots.filter(({ id }) => !ids.some((start) => id.startsWith(start)));
    this.onChange();
  }

  async #run(command: string, call: Call): Promise<string> {
    if (command === "version") return "restic 0.18.1 compiled with go1.25.1 on linux/amd64";
    this.#exists ||= command === "init";
    if (!this.#exists) throw new Exit(10, "repository does not exist");
    switch (command) {
      case "snapshots":
        return JSON.stringify(
          this.snapshots.map(({ volumes, ...rest }) => ({
            ...rest,
            paths: [...volumes.keys()].map((volume) => `/data/${volume}`),
          })),
        );
      case "backup":
        return JSON.stringify({ message_type: "summary", snapshot_id: this.#backUp(call) });
      case "tag":
        return this.#tag(call);
      case "forget":
        this.forget(call.words);
        return "";
      case "restore":
        return this.#restore(call);
      case "stats":
        return JSON.stringify({ total_size: this.snapshots.length });
      case "check":
      case "init":
      case "cat":
      case "unlock":
      case "prune":
        return "";
      default:
        throw new Error(`the simulated restic has no command ${command}`);
    }
  }

  #backUp({ fleet, words, flags, data }: Call): string {
    const names = words.map((path) => path.replace("/data/", ""));
    return this.add({
      fleet,
      time: `${flags("time")[0]?.replace(" ", "T")}Z`,
      hostname: flags("host")[0] ?? "",
      tags: flags("tag").flatMap((list) => list.split(",")),
      volumes: new Map(names.map((name) => [name, new Map(defined(data().get(name), name))])),
    });
  }

  /** As in restic, a snapshot with new tags is a new snapshot. */
  #tag({ words, flags }: Call): string {
    for (const old of this.snapshots.filter(({ id }) => words.some((start) => id.startsWith(start)))) {
      this.add({ ...old, tags: [...old.tags, ...flags("add").flatMap((list) => list.split(","))] });
      this.forget([old.id]);
    }
    return "";
  }

  async #restore({ words: [wanted = ""], flags, data, wait }: Call): Promise<string> {
    this.onDownload();
    await wait(this.downloadMs);
    const snapshot = this.snapshots.find(({ id }) => id.startsWith(wanted));
    if (snapshot === undefined) throw new Exit(1, `no matching ID found for prefix "${wanted}"`);
    for (const [name, files] of snapshot.volumes)
      if (flags("include").includes(`/data/${name}`)) data().set(name, new Map(files));
    return "";
  }
}
