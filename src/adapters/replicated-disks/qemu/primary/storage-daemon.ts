/**
 * The primary's qemu-storage-daemon. `top` completes a write when both its children have. The graph is fixed,
 * except that `remote` points to a link while one exists, and to a quorum of both while two exist.
 * During a snapshot, `SnapshotFilter` is between `local` and `disk`.
 *
 *     top (quorum) -> local (raw) -> disk
 *                  -> noread (blkdebug) -> remote (raw) -> none (null-co)
 */
import { truncateSync } from "node:fs";
import { open } from "node:fs/promises";
import * as v from "valibot";
import { KeyedMutex } from "../../../../model/keyed-mutex.ts";
import { type Qmp, withQmp } from "../../../../linux/qmp.ts";
import { blockBytes } from "../../../../ports/replicated-disks.ts";
import { eventArguments, openEventInput, startDaemon } from "../daemon-start.ts";
import type { RunDirectory } from "../run-directory.ts";

const blockedPollMs = 50;
const eventsLengthMax = 16_384;
const nodesSchema = v.array(
  v.object({
    "node-name": v.string(),
    "dirty-bitmaps": v.optional(v.array(v.object({ name: v.optional(v.string(), "") })), []),
  }),
);

export class StorageDaemon {
  readonly #run: RunDirectory;
  readonly #lock = new KeyedMutex();
  #linkCommands = 0;

  constructor(run: RunDirectory) {
    this.#run = run;
  }

  get spanBytes(): number {
    return Number(this.#run.read("span"));
  }

  /** Read from a file, because a monitor command can wait for the link. Each listed bitmap exists. */
  get checkpoints(): readonly string[] {
    return v.parse(v.array(v.string()), JSON.parse(this.#run.read("checkpoints") ?? "[]"));
  }

  /** Whether a command may be waiting for the requests in flight, which holds all new requests. */
  get mayBeDraining(): boolean {
    return this.#run.has("link-command");
  }

  async start(disk: string, spanBytes: number): Promise<void> {
    const run = this.#run;
    run.write("span", String(spanBytes));
    await using input = await openEventInput(run);
    await using events = await open(run.at("events"), "a");
    await startDaemon(run, "daemon", daemonCommand(disk, spanBytes), { stdin: input.fd, stdout: events.fd });
  }

  /** The monitor serves one connection at a time. */
  monitor<T>(converse: (qmp: Qmp) => Promise<T>): Promise<T> {
    return this.#lock.run("monitor", () => withQmp(this.#run.path, converse));
  }

  /** For commands that block the monitor while a link is silent. The marker outlasts a killed agent's command. */
  async monitorLinks<T>(converse: (qmp: Qmp) => Promise<T>): Promise<T> {
    this.#run.write("link-command");
    this.#linkCommands += 1;
    const result = await this.monitor(converse).finally(() => (this.#linkCommands -= 1));
    if (this.#linkCommands === 0) this.#run.delete("link-command");
    return result;
  }

  /** Resolves once the daemon responds or has ended. While a link may block the monitor, only its process counts. */
  async ping(): Promise<void> {
    const run = this.#run;
    for (const name of ["nbdfuse", "daemon"]) while (run.isBlocked(name)) await Bun.sleep(blockedPollMs);
    if (!run.has("running") || this.mayBeDraining) return;
    await this.monitor((qmp) => qmp.execute("query-version")).catch((error: unknown) => {
      if (run.has("running") && run.isRunning("daemon") && !run.has("aborted")) throw error;
    });
  }

  /** Returns the first error of this node's image. */
  diskError(): string | undefined {
    const events = this.#run.read("events") ?? "";
    const event = events
      .split("\n")
      .find((line) => line.includes("QUORUM_REPORT_BAD") && /"node-name": ?"local"/.test(line));
    if (event !== undefined) return /"error": ?"([^"]*)"/.exec(event)?.[1] ?? "I/O error";
    // Reads cause a harmless event from `noread` every second.
    if (events.length > eventsLengthMax) truncateSync(this.#run.at("events"));
    return undefined;
  }

  /** A bitmap stays enabled until it is dropped, so it has all writes since its checkpoint. */
  addCheckpoint(checkpoint: string): Promise<void> {
    return this.monitor(async (qmp) => {
      if (this.checkpoints.includes(checkpoint)) return;
      await this.#removeUnlistedBitmaps(qmp);
      await qmp.execute("block-dirty-bitmap-add", {
        node: "top",
        name: bitmapOf(checkpoint),
        granularity: blockBytes,
      });
      this.#run.write("checkpoints", JSON.stringify([...this.checkpoints, checkpoint]));
    });
  }

  dropCheckpointsBefore(checkpoint: string): Promise<void> {
    return this.monitor(async (qmp) => {
      const { checkpoints } = this;
      this.#run.write(
        "checkpoints",
        JSON.stringify(checkpoints.slice(Math.max(0, checkpoints.indexOf(checkpoint)))),
      );
      await this.#removeUnlistedBitmaps(qmp);
    });
  }

  async #removeUnlistedBitmaps(qmp: Qmp): Promise<void> {
    const listed = this.checkpoints.map(bitmapOf);
    for (const name of (await blockNodes(qmp)).get("top") ?? [])
      if (name.startsWith(bitmapOf("")) && !listed.includes(name))
        await qmp.execute("block-dirty-bitmap-remove", { node: "top", name });
  }
}

export function bitmapOf(checkpoint: string): string {
  return `checkpoint-${checkpoint}`;
}

/** Maps the name of each block node to the names of its bitmaps. */
export async function blockNodes(qmp: Qmp): Promise<ReadonlyMap<string, readonly string[]>> {
  const nodes = v.parse(nodesSchema, await qmp.execute("query-named-block-nodes", { flat: true }));
  return new Map(nodes.map((node) => [node["node-name"], node["dirty-bitmaps"].map(({ name }) => name)]));
}

function daemonCommand(disk: string, spanBytes: number): readonly string[] {
  // Without the first rule, a failed local read would return the data of the link, or of no disk at all.
  // Without the second, each read would query the secondary.
  const rules = ["read", "block-status"].flatMap((type, index) =>
    ["event=none", `iotype=${type}`, "errno=5"].map((option) => `inject-error.${index}.${option}`),
  );
  const nodes = [
    disk,
    // The file grows with the reserved space, but the children must keep equal lengths.
    `raw,node-name=local,file=disk,size=${spanBytes}`,
    `null-co,node-name=none,size=${spanBytes}`,
    "raw,node-name=remote,file=none",
    `blkdebug,node-name=noread,image=remote,${rules.join(",")}`,
    "quorum,node-name=top,vote-threshold=2,read-pattern=fifo,children.0=local,children.1=noread",
  ];
  return [
    "qemu-storage-daemon",
    ...nodes.flatMap((node) => ["--blockdev", node]),
    ...eventArguments,
    ...["--nbd-server", "addr.type=unix,addr.path=top"],
    ...["--export", "nbd,id=export,node-name=top,name=copy,writable=on"],
  ];
}
