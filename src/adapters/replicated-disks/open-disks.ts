/** The agent's replicated disks. The adapter is loaded only when the node has a copy, or gets its first. */
import { existsSync } from "node:fs";
import { dirname } from "node:path";
import type { ReplicatedDisks } from "../../ports/replicated-disks.ts";
import { capacityAt } from "./qemu/requirements.ts";

export function openDisks(root: string): ReplicatedDisks {
  let loaded: Promise<ReplicatedDisks> | undefined;
  const load = (): Promise<ReplicatedDisks> =>
    (loaded ??= import("./qemu/qemu-disks.ts").then(
      ({ QemuDisks }) =>
        new QemuDisks({
          root,
          isBuffered: process.env["MUSTER_LAB_BUFFERED_COPIES"] === "1",
          dropsFlushes: process.env["MUSTER_LAB_DROP_FLUSHES"] === "1",
        }),
    ));
  return {
    capacity: async () => (existsSync(root) ? (await load()).capacity() : capacityAt(dirname(root))),
    list: async (prefix) => (existsSync(root) ? (await load()).list(prefix) : []),
    check: async (...args) => (await load()).check(...args),
    probe: async (...args) => (await load()).probe(...args),
    acceptImage: async (...args) => (await load()).acceptImage(...args),
    undoResync: async (...args) => (await load()).undoResync(...args),
    create: async (...args) => (await load()).create(...args),
    writeMetadata: async (...args) => (await load()).writeMetadata(...args),
    reserve: async (...args) => (await load()).reserve(...args),
    extract: async (...args) => (await load()).extract(...args),
    dataBytes: async (...args) => (await load()).dataBytes(...args),
    snapshot: async (...args) => (await load()).snapshot(...args),
    setAside: async (...args) => (await load()).setAside(...args),
    remove: async (...args) => (await load()).remove(...args),
    listOverwritten: async () => (existsSync(root) ? (await load()).listOverwritten() : []),
    removeOverwritten: async (...args) => (await load()).removeOverwritten(...args),
    mount: async (...args) => (await load()).mount(...args),
    directory: async (...args) => (await load()).directory(...args),
    status: async (...args) => (await load()).status(...args),
    usage: async (...args) => (await load()).usage(...args),
    syncFileSystem: async (...args) => (await load()).syncFileSystem(...args),
    grow: async (...args) => (await load()).grow(...args),
    addCheckpoint: async (...args) => (await load()).addCheckpoint(...args),
    dropCheckpointsBefore: async (...args) => (await load()).dropCheckpointsBefore(...args),
    mismatches: async (...args) => (await load()).mismatches(...args),
    filesAt: async (...args) => (await load()).filesAt(...args),
    drain: async (...args) => (await load()).drain(...args),
    link: async (...args) => (await load()).link(...args),
    resync: async (...args) => (await load()).resync(...args),
    unlink: async (...args) => (await load()).unlink(...args),
    abort: async (...args) => (await load()).abort(...args),
    unmount: async (...args) => (await load()).unmount(...args),
    digests: async (...args) => (await load()).digests(...args),
    patch: async (...args) => (await load()).patch(...args),
    serve: async (...args) => (await load()).serve(...args),
    isServing: async (...args) => (await load()).isServing(...args),
    stopServing: async (...args) => (await load()).stopServing(...args),
    async *differences(...args) {
      yield* (await load()).differences(...args);
    },
    close: async () => (await loaded)?.close(),
  };
}
