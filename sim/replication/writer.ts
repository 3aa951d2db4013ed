/** The simulated database process, which writes to whatever directories its container has mounted. */
import type { MemoryContainer } from "../../src/adapters/runtimes/memory-machine.ts";
import type { Rng } from "../../src/core/rng.ts";
import { pause } from "../../src/ports/clock.ts";
import type { SimulatedNode } from "../world/world.ts";
import type { DataChecker } from "./data-checker.ts";
import type { Volume } from "./transactions.ts";

const pages = 12;

/** A plain or replicated volume. `write` and `flush` return false for an I/O error. */
interface Directory {
  read(file: string): string;
  write(file: string, content: string): Promise<boolean>;
  flush(): Promise<boolean>;
}

function pathOf({ spec }: MemoryContainer, volume: Volume): string {
  const mount = spec.mounts?.find(({ target }) => target === `/${volume}`);
  return mount?.kind === "bind" ? mount.source : "";
}

function open(node: SimulatedNode, path: string): Directory {
  const replicated = node.disks.volumeAt(path);
  if (replicated !== undefined) {
    const { mount, volume } = replicated;
    return {
      read: (file) => mount.image.read(`${volume}/${file}`),
      write: (file, content) => mount.write(`${volume}/${file}`, content),
      flush: () => mount.flush(),
    };
  }
  // A mount point without a mount is an empty directory.
  const files = node.volumes.filesAt(path) ?? new Map<string, string>();
  return {
    read: (file) => files.get(file) ?? "",
    write: async (file, content) => files.set(file, content).has(file),
    flush: async () => true,
  };
}

/** Commits transactions until the container ends. After an I/O error, the process stays but writes no more. */
export async function runWriter(
  node: SimulatedNode,
  container: MemoryContainer,
  checker: DataChecker,
  rng: Rng,
): Promise<void> {
  const data = open(node, pathOf(container, "data"));
  const wal = open(node, pathOf(container, "wal"));
  const copy = node.disks.volumeAt(pathOf(container, "data"))?.mount.id;
  const replica = Number(container.spec.labels["muster.replica"]);
  const isRunning = (): boolean => container.status.phase === "running";
  const syscall = async (request: () => Promise<boolean>): Promise<boolean> =>
    isRunning() && (await node.machine.uninterruptible(container, request())) && isRunning();
  const think = (): Promise<void> => pause(node.clock, rng.next() * (rng.int(25) === 0 ? 3_000 : 200));

  if (!(await syscall(() => wal.flush()))) return;
  const session = checker.started({ node, replica, copy }, (volume, file) =>
    ({ data, wal })[volume].read(file),
  );
  if (session === undefined) return;
  for (let { head } = session; ;) {
    const { transaction, file } = checker.transactions.begin(head, rng.int(1 + rng.int(pages)));
    const id = String(transaction.id);
    if (!(await syscall(() => data.write(file, id)))) return;
    await think();
    if (!(await syscall(() => data.flush()))) return;
    const acknowledge = session.committing(transaction);
    if (!(await syscall(() => wal.write("head", id))) || !(await syscall(() => wal.flush()))) return;
    acknowledge();
    head = transaction;
    if (rng.int(2) === 0) await think();
  }
}
