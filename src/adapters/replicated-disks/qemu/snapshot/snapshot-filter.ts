/**
 * The nodes that a snapshot adds to the primary's daemon. Before the first write to a block, `filter` sends the
 * block's content to `saved`. If that fails or is late, the write proceeds, and all later reads of `snapshot` fail.
 *
 *     local ------------------------------------------+> filter (copy-before-write) -> disk
 *     snapshot (quorum) -> blkdebug -> snapshot-access +                            -> saved (nbd)
 *
 * The bitmaps and the links are above `local`, and are not affected. The marker `filtered` exists while a node may.
 */
import { symlinkSync } from "node:fs";
import * as v from "valibot";
import type { Qmp } from "../../../../linux/qmp.ts";
import type { PrimaryMount } from "../primary/primary-mount.ts";
import { blockNodes } from "../primary/storage-daemon.ts";

/** Below `timing.stallMs`, so that the link stays. Older releases of QEMU overflow above 4. */
const saveTimeoutSeconds = 2;
/** The unit in which QEMU saves blocks to an NBD target. */
const filterBlockBytes = 65_536;
const exportPollMs = 10;
const versionSchema = v.object({ qemu: v.object({ major: v.number(), minor: v.number() }) });
const exportsSchema = v.array(v.object({ id: v.string(), "shutting-down": v.boolean() }));

/**
 * `blkdebug` avoids two bugs of QEMU:
 * - In 7.2, a read that covers a saved block and then an unsaved one returns the live image's data, because of a
 *   wrong result of `hbitmap_status`. Each read is therefore exactly one block.
 * - An error in a query of a saved block's allocation can fail an assertion. No query passes, and `quorum` then
 *   reports the block as data.
 */
const snapshotNode = {
  driver: "quorum",
  "node-name": "snapshot",
  "read-only": true,
  "vote-threshold": 1,
  "read-pattern": "fifo",
  children: [
    {
      driver: "blkdebug",
      align: filterBlockBytes,
      "max-transfer": filterBlockBytes,
      "inject-error": [{ event: "none", iotype: "block-status", errno: 5 }],
      image: { driver: "snapshot-access", file: "filter" },
    },
  ],
};

export class SnapshotFilter {
  readonly #mount: PrimaryMount;

  constructor(mount: PrimaryMount) {
    this.#mount = mount;
  }

  /** Exports the image's present state as `snapshot`. The server at `socket` must have the export `saved`. */
  attach(socket: string, signal: AbortSignal): Promise<void> {
    const { run, daemon } = this.#mount;
    signal.throwIfAborted();
    run.write("filtered");
    run.delete("saved");
    symlinkSync(socket, run.at("saved"));
    return daemon.monitorLinks(async (qmp) => {
      signal.throwIfAborted();
      await addFilter(qmp);
      await this.#writeTo(qmp, "filter");
      await qmp.execute("blockdev-add", snapshotNode);
      await qmp.execute("block-export-add", { type: "nbd", id: "snapshot", "node-name": "snapshot" });
    });
  }

  /** The connection to `saved` must have ended. Every step can be repeated. */
  async detach(): Promise<void> {
    const { run, daemon } = this.#mount;
    const isNeeded = (): boolean =>
      run.has("filtered") && run.has("running") && !run.has("aborted") && run.isRunning("daemon");
    try {
      while (isNeeded() && (await daemon.monitorLinks(removeExport))) await Bun.sleep(exportPollMs);
      if (isNeeded()) await daemon.monitorLinks((qmp) => this.#removeNodes(qmp));
    } catch (error) {
      if (isNeeded()) throw error;
    }
    run.delete("saved", "filtered");
  }

  async #removeNodes(qmp: Qmp): Promise<void> {
    const nodes = await blockNodes(qmp);
    for (const name of ["snapshot", "filter", "saved"].filter((one) => nodes.has(one))) {
      if (name === "filter") await this.#writeTo(qmp, "disk");
      await qmp.execute("blockdev-del", { "node-name": name });
    }
  }

  /** QEMU completes the requests in flight first. */
  async #writeTo(qmp: Qmp, file: string): Promise<void> {
    const size = this.#mount.daemon.spanBytes;
    await qmp.execute("blockdev-reopen", { options: [{ driver: "raw", "node-name": "local", file, size }] });
  }
}

async function addFilter(qmp: Qmp): Promise<void> {
  const { major, minor } = v.parse(versionSchema, await qmp.execute("query-version")).qemu;
  if (major === 7 && minor === 0)
    throw new Error(
      "a mounted volume needs qemu-storage-daemon 7.1 or later; upgrade it, and restart the replica",
    );
  const server = { type: "unix", path: "saved" };
  await qmp.execute("blockdev-add", { driver: "nbd", "node-name": "saved", server, export: "saved" });
  await qmp.execute("blockdev-add", {
    driver: "copy-before-write",
    "node-name": "filter",
    file: "disk",
    target: "saved",
    "on-cbw-error": "break-snapshot",
    "cbw-timeout": saveTimeoutSeconds,
  });
}

/** Returns whether the export still existed. QEMU removes it in the background. */
async function removeExport(qmp: Qmp): Promise<boolean> {
  const exports = v.parse(exportsSchema, await qmp.execute("query-block-exports"));
  const found = exports.find(({ id }) => id === "snapshot");
  if (found?.["shutting-down"] === false)
    await qmp.execute("block-export-del", { id: "snapshot", mode: "hard" });
  return found !== undefined;
}
